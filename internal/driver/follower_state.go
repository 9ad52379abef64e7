package driver

import (
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	proto "github.com/raft/raft/internal/proto"
)

// A follower acknowledges a snapshot or entries once they are on its disk, and may then need long to restore or apply them.
// It cannot serve meanwhile, so it takes no voter's place.

// followerState is what a leader knows about the state machine of a follower.
type followerState struct {
	isKnown   bool   // it has told this leader, or has got a snapshot from it
	isLacking bool   // it has yet to restore a snapshot
	round     uint64 // answers to heartbeats up to this round may be from before the last one arrived

	applied fitness.Applied
}

// noteSnapshotArrived assumes that a follower lacks its state, until it says otherwise.
func (d *Driver) noteSnapshotArrived(p *follower) {
	p.state = followerState{isKnown: true, isLacking: true, round: d.core.Round()}
}

func (s *followerState) read(now time.Duration, beat *proto.Heartbeat, answer *proto.HeartbeatResponse) {
	if answer.Round > s.round {
		s.isKnown, s.isLacking = true, answer.LacksState
		s.applied.Read(now, fitness.Report{
			Commit: beat.LeaderCommit, Penalty: fitness.Penalty(answer.Handicap), Wait: durationOf(answer.ApplyWait), Timeout: durationOf(answer.Timeout),
		})
	}
}

// lastCommand returns the last committed entry that may be a command.
func (d *Driver) lastCommand() proto.Index {
	return min(d.core.Commit(), max(d.proposed, d.core.Log().LastTermStart()-1))
}

// isBehind reports whether a follower has said that it cannot serve, or that its entries wait long for its state machine.
// A leader asks for no more than it does itself.
func (d *Driver) isBehind(now time.Duration, p *follower) bool {
	return d.isWorse(p.ID()) || p.penalty != fitness.None && p.pace.apply.Took > max(d.core.ElectionTimeout(), 2*d.applies.Worst(now))
}

// hasBacklog reports whether a data member is behind, or has yet to show that it has applied a command that this leader has.
// Reports cannot tell yet how long the latest commands will take.
func (d *Driver) hasBacklog(now time.Duration, p *follower, command proto.Index) bool {
	return !p.IsWitness() && (d.isBehind(now, p) || max(p.state.applied.Index, core.BootstrapIndex) < min(command, d.applied))
}

// differs reports whether the state of a member may differ from the majority's. No wait for a backlog changes that.
func (d *Driver) differs(id proto.NodeID) bool {
	p := d.follower(id)
	return id == d.core.ID() && d.penalty == fitness.Diverged || p != nil && d.knownPenalty(p) == fitness.Diverged
}

// awaitsBacklog reports whether a change to next must wait for the backlog of a follower. It waits for each new voter, and
// for a data quorum of all voters, so that the failures which the cluster can bear leave one that serves.
func (d *Driver) awaitsBacklog(now time.Duration, next proto.Configuration, command proto.Index) bool {
	hasQuorum := core.HasDataQuorum(next, func(id proto.NodeID) bool {
		return !d.differs(id) && (id == d.core.ID() || d.mayCatchUp(now, id) && !d.hasBacklog(now, d.follower(id), command))
	})
	return slices.ContainsFunc(d.followers, func(p *follower) bool {
		isNeeded := slices.Contains(next.Incoming, p.ID()) && (!hasQuorum || !d.keepsVote(p.ID()))
		return isNeeded && d.mayCatchUp(now, p.ID()) && d.hasBacklog(now, p, command) && !d.differs(p.ID())
	})
}

// mayReportState reports whether a follower has not told this leader about its state machine, and still has time to. Until then
// it counts as a member that works if it would lose its vote, and as one without a state if it would keep it.
func (d *Driver) mayReportState(now time.Duration, p *follower) bool {
	return !p.state.isKnown && !p.HasOtherIncarnation() && now < p.Contact()+d.core.ElectionTimeout()
}

// isGettingState reports whether a follower is in contact, and is receiving or restoring a snapshot, or is about to.
func (d *Driver) isGettingState(now time.Duration, p *follower) bool {
	isReceiving := (d.lacksCompacted(p) || p.attempts.present != nil) && !p.attempts.hasFailed && p.LastError() == "" && !d.core.WithholdsState()
	return (isReceiving || p.state.isLacking) && now < p.Contact()+d.core.ElectionTimeout() && !p.HasOtherIncarnation()
}

// hasNoState reports whether a follower was last known to restore a snapshot, or to need its first one. A failure
// does not change that. One that has not said yet what it has counts too, while it is likely to.
func (d *Driver) hasNoState(now time.Duration, p *follower) bool {
	c := d.core
	switch {
	case p.HasOtherIncarnation() || p.IsWitness():
		return false
	case p.state.isLacking || p.attempts.present != nil && p.Transfer() == nil: // followTransfer has yet to see the arrival
		return true
	case c.Log().Compacted().Index == 0: // the state is no larger than one log, so a restore is not worth the wait for a report
		return false
	case d.mayReportState(now, p):
		return true
	case d.lacksCompacted(p):
		return p.Next() <= c.Configuration().Slot(p.ID()).Generation && !c.WithholdsState()
	default:
		return p.Match() == 0 && p.LastError() == "" && now < p.Contact()+c.ElectionTimeout()
	}
}

// losesWorkingVoter reports whether a voter that is in contact and can serve is not among the next ones.
func (d *Driver) losesWorkingVoter(now time.Duration, voters, next []proto.NodeID) bool {
	c := d.core
	silent := c.SilentVoters(now, c.ElectionTimeout(), c.Configuration())
	return slices.ContainsFunc(voters, func(id proto.NodeID) bool {
		switch p := d.follower(id); {
		case slices.Contains(next, id) || d.differs(id):
			return false
		case p == nil || d.mayReportState(now, p):
			return true
		default:
			return !slices.Contains(silent, id) && !d.lacksCompacted(p) && !p.state.isLacking && !d.isBehind(now, p)
		}
	})
}

// checkReplacement delays a change that takes the vote of a member that works, while one that keeps or gets a vote has no
// state, or has yet to apply a command. It refuses the change once the one without a state has been silent for long.
func (d *Driver) checkReplacement(now time.Duration, next proto.Configuration, command proto.Index) error {
	i := slices.IndexFunc(d.followers, func(p *follower) bool { return slices.Contains(next.Incoming, p.ID()) && d.hasNoState(now, p) })
	switch {
	case !d.losesWorkingVoter(now, d.core.Configuration().Incoming, next.Incoming):
		return nil
	case !slices.ContainsFunc(next.DataVoters(), func(id proto.NodeID) bool { return !d.differs(id) }):
		return fmt.Errorf("%w: it gives up a working voter, and leaves only %v, whose state may differ; replace that first, or set Force",
			proto.ErrInvalidChange, next.DataVoters())
	case i < 0 && !d.awaitsBacklog(now, next, command):
		return nil
	case i < 0, now < d.followers[i].Contact()+d.stallTime():
		return core.ErrTooEarly
	default:
		return fmt.Errorf("%w: it gives up a working voter, and %s has no state and does not answer; remove that one first, or set Force",
			proto.ErrInvalidChange, d.followers[i].ID())
	}
}

// holdsJointPhase is checkReplacement for a change that adds the new voter too, which gets its snapshot and its entries only in the joint phase.
// That phase must end if the voter stays silent, because no other change can remove it meanwhile.
func (d *Driver) holdsJointPhase(now time.Duration) bool {
	c := d.core
	if len(d.followers) == 0 || !c.Configuration().IsJoint() {
		return false
	}
	old, next := c.Configuration().Outgoing, c.Configuration().Incoming
	lacks := func(p *follower) bool {
		mayAnswer := !p.HasOtherIncarnation() && (p.state.isKnown || now < p.Contact()+10*c.ElectionTimeout()) // as any new member must
		cannotServe := d.hasNoState(now, p) || mayAnswer && !d.differs(p.ID()) && d.hasBacklog(now, p, min(d.lastCommand(), c.Configuration().Index))
		return slices.Contains(next, p.ID()) && !slices.Contains(old, p.ID()) && cannotServe && now < p.Contact()+d.stallTime()
	}
	return slices.ContainsFunc(d.followers, lacks) && d.losesWorkingVoter(now, old, next)
}

// waitOf returns PeerStatus.WaitsFor.
func (d *Driver) waitOf(now time.Duration, p *follower) string {
	switch t := p.Transfer(); {
	case t != nil && d.core.IsRateLimited(now, p.Progress):
		return "rate_limit"
	case t != nil && t.ReadTime(now) >= t.Waited(now) && p.LastError() == "" && now < p.Contact()+d.core.ElectionTimeout():
		return "state"
	case t != nil:
		return "receiver"
	case p.state.isLacking && now < p.Contact()+d.core.ElectionTimeout():
		return "restore"
	case p.state.isLacking:
		return "receiver"
	case !d.core.NeedsSnapshot(p.Progress) || p.IsRemoved() || p.HasOtherIncarnation():
		return ""
	case now >= p.Contact()+d.core.ElectionTimeout() || p.LastError() != "" || now < p.attempts.retryAt:
		return "receiver"
	case p.AwaitsTransfer() && !d.isCapturingFor(p):
		return "turn"
	default:
		return "state"
	}
}
