package membership

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// checkedChange returns the configuration that a change leads to, if the leader may append it now. It names these incarnations.
func (m *Members) checkedChange(f Facts, e ChangeRequested, incarnations map[proto.NodeID]incarnation) (proto.Configuration, error) {
	if m.decided.Next != nil {
		return proto.Configuration{}, core.ErrTooEarly
	}
	next, err := f.PlannedChange(e.Expected, e.Changes, e.Intents, m.deadMembers(f.Turn)...)
	if err == nil {
		next = withIncarnations(next, incarnations)
		if err = f.CheckWitnesses(next); err != nil {
			err = proto.WithSentinel(err, proto.ErrWitnessRule)
		}
	}
	if err == nil && e.Expected == 0 && e.Intents == nil {
		err = core.CheckAmbiguousUpdates(f.Configuration(), e.Changes)
	}
	if err == nil && f.ContradictsState() && len(e.newcomers()) > 0 {
		err = core.ErrTooEarly
	}
	if err == nil && !slices.ContainsFunc(e.Changes, func(change proto.MemberChange) bool { return change.Force }) {
		err = cmp.Or(unlessForced(f.CheckWorking(f.Now, next)), f.CheckSnapshotsAvailable(f.Now, next), unlessForced(checkReplacement(f, next, e.command)))
	}
	if err == nil && (incarnations != nil || len(e.newcomers()) == 0) { // otherwise it is not known yet which of them is a witness
		err = m.checkDataQuorum(f, next)
	}
	return next, err
}

// unlessForced marks a refusal as one that the caller may want to override. A delay stays as it is.
func unlessForced(err error) error {
	if errors.Is(err, proto.ErrInvalidChange) {
		return &proto.NeedsForceError{Reason: err}
	}
	return err
}

func withIncarnations(next proto.Configuration, incarnations map[proto.NodeID]incarnation) proto.Configuration {
	next.Origins, next.Members = maps.Clone(next.Origins), slices.Clone(next.Members)
	for i, m := range next.Members {
		if named, ok := incarnations[m.ID]; ok {
			next.Origins[m.ID], next.Members[i].Witness = proto.Origin{Incarnation: named.number}, named.isWitness
		}
	}
	return next
}

// A follower that restores a snapshot, or has a backlog, cannot serve. So it takes no voter's place.

// isBehind reports whether a follower has said that it cannot serve, or that its entries wait long for its state machine.
// A leader asks for no more than it does itself.
func isBehind(f Facts, p *part.Follower) bool {
	return f.IsWorse(p.ID()) || p.Handicap != fitness.None && p.ApplyWait.Took > max(f.ElectionTimeout(), 2*f.ApplyWait)
}

// hasBacklog reports whether a data member is behind, or has yet to show that it has applied a command that this leader has.
// Reports cannot tell yet how long the latest commands will take.
func hasBacklog(f Facts, p *part.Follower, command proto.Index) bool {
	return !p.IsWitness() && (isBehind(f, p) || max(p.Machine.Applied.Index, core.BootstrapIndex) < min(command, f.Applied))
}

// differs reports whether the state of a member may differ from the majority's. No wait for a backlog changes that.
func differs(t *part.Turn, id proto.NodeID) bool {
	p := t.Follower(id)
	return id == t.ID() && t.Penalty == fitness.Diverged || p != nil && t.KnownPenalty(p) == fitness.Diverged
}

// awaitsBacklog reports whether a change to next must wait for the backlog of a follower. It waits for each new voter, and
// for a data quorum of all voters, so that the failures which the cluster can bear leave one that serves.
func awaitsBacklog(f Facts, next proto.Configuration, command proto.Index) bool {
	hasQuorum := core.HasDataQuorum(next, func(id proto.NodeID) bool {
		return !differs(f.Turn, id) && (id == f.ID() || f.MayCatchUp(id) && !hasBacklog(f, f.Follower(id), command))
	})
	return slices.ContainsFunc(f.Followers, func(p *part.Follower) bool {
		isNeeded := slices.Contains(next.Incoming, p.ID()) && (!hasQuorum || !f.KeepsVote(p.ID()))
		return isNeeded && f.MayCatchUp(p.ID()) && hasBacklog(f, p, command) && !differs(f.Turn, p.ID())
	})
}

// mayReportState reports whether a follower has not told this leader about its state machine, and still has time to. Until then
// it counts as a member that works if it would lose its vote, and as one without a state if it would keep it.
func mayReportState(t *part.Turn, p *part.Follower) bool {
	return !p.Machine.IsKnown && !p.HasOtherIncarnation() && t.IsInContact(p)
}

// hasNoState reports whether a follower was last known to restore a snapshot, or to need its first one. A failure
// does not change that. One that has not said yet what it has counts too, while it is likely to.
func hasNoState(t *part.Turn, p *part.Follower) bool {
	switch {
	case p.HasOtherIncarnation() || p.IsWitness():
		return false
	case p.Machine.IsLacking || p.Attempts.Present != nil && p.Transfer() == nil: // the driver has yet to see the arrival
		return true
	case t.Log().Compacted().Index == 0: // the state is no larger than one log, so a restore is not worth the wait for a report
		return false
	case mayReportState(t, p):
		return true
	case t.LacksCompacted(p):
		return p.Next() <= t.Configuration().Slot(p.ID()).Generation && !t.WithholdsState()
	default:
		return p.Match() == 0 && p.LastError() == "" && t.IsInContact(p)
	}
}

// losesWorkingVoter reports whether a voter that is in contact and can serve is not among the next ones.
func losesWorkingVoter(f Facts, voters, next []proto.NodeID) bool {
	silent := f.SilentVoters(f.Now, f.ElectionTimeout(), f.Configuration())
	return slices.ContainsFunc(voters, func(id proto.NodeID) bool {
		switch p := f.Follower(id); {
		case slices.Contains(next, id) || differs(f.Turn, id):
			return false
		case p == nil || mayReportState(f.Turn, p):
			return true
		default:
			return !slices.Contains(silent, id) && !f.LacksCompacted(p) && !p.Machine.IsLacking && !isBehind(f, p)
		}
	})
}

// checkReplacement delays a change that takes the vote of a member that works, while one that keeps or gets a vote has no
// state, or has yet to apply a command. It refuses the change once the one without a state has been silent for long.
func checkReplacement(f Facts, next proto.Configuration, command proto.Index) error {
	i := slices.IndexFunc(f.Followers, func(p *part.Follower) bool { return slices.Contains(next.Incoming, p.ID()) && hasNoState(f.Turn, p) })
	switch {
	case !losesWorkingVoter(f, f.Configuration().Incoming, next.Incoming):
		return nil
	case !slices.ContainsFunc(next.DataVoters(), func(id proto.NodeID) bool { return !differs(f.Turn, id) }):
		return fmt.Errorf("%w: it gives up a working voter, and leaves only %v, whose state may differ; replace that first",
			proto.ErrInvalidChange, next.DataVoters())
	case i < 0 && !awaitsBacklog(f, next, command):
		return nil
	case i < 0, f.Now < f.Followers[i].Contact()+f.StallTime():
		return core.ErrTooEarly
	default:
		return fmt.Errorf("%w: it gives up a working voter, and %s has no state and does not answer; remove that one first",
			proto.ErrInvalidChange, f.Followers[i].ID())
	}
}

// HoldsJointPhase is checkReplacement for a change that adds the new voter too, which gets its snapshot and its entries only in the joint phase.
// That phase must end if the voter stays silent, because no other change can remove it meanwhile.
func HoldsJointPhase(f Facts) bool {
	old, next := f.Configuration().Outgoing, f.Configuration().Incoming
	lacks := func(p *part.Follower) bool {
		mayAnswer := !p.HasOtherIncarnation() && (p.Machine.IsKnown || f.Now < p.Contact()+10*f.ElectionTimeout()) // as any new member must
		cannotServe := hasNoState(f.Turn, p) || mayAnswer && !differs(f.Turn, p.ID()) && hasBacklog(f, p, min(f.LastCommand, f.Configuration().Index))
		return slices.Contains(next, p.ID()) && !slices.Contains(old, p.ID()) && cannotServe && f.Now < p.Contact()+f.StallTime()
	}
	return slices.ContainsFunc(f.Followers, lacks) && losesWorkingVoter(f, old, next)
}

// hold keeps commands back for a change beside a witness.
type hold struct {
	at        time.Duration // when they were last held; 0: not since the last change
	isHolding bool          // a change has asked for that in this batch of steps
}

// holdPause is for how many election timeouts commands flow again after a hold that was in vain.
const holdPause = 4

// HoldsCommands reports whether they wait.
func (m *Members) HoldsCommands() bool { return m.hold.isHolding }

// checkDataQuorum delays a change until its data quorum has all that is committed. Under load that never happens by itself, so commands
// are held meanwhile, for at most an election timeout.
func (m *Members) checkDataQuorum(f Facts, next proto.Configuration) error {
	if !f.AwaitsDataQuorum(next) {
		return nil
	}
	if !core.HasDataQuorum(next, f.MayCatchUp) {
		return fmt.Errorf("%w: beside a witness the data voters need all committed entries first, and %v do not follow: "+
			"remove or demote dead ones, and let new ones catch up as learners", proto.ErrInvalidChange, slices.DeleteFunc(next.DataVoters(), f.MayCatchUp))
	}
	if h, timeout := &m.hold, f.ElectionTimeout(); core.HasDataQuorum(next, func(id proto.NodeID) bool { return f.KeepsUp(id, f.RecentCommit) }) {
		if h.at == 0 || f.Now >= h.at+(1+holdPause)*timeout {
			h.at = f.Now
		}
		h.isHolding = f.Now < h.at+timeout
	}
	return core.ErrTooEarly
}
