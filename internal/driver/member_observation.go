package driver

import (
	"fmt"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/quorum"
)

// A leader watches a member for a short while, for a caller that has to decide something about it.

// ObservationRequested waits until the leader has found something out about a member.
type ObservationRequested struct {
	ID   proto.NodeID
	Goal ObservationGoal
	Done

	// Entry is 0, or a committed change of the caller. A member that has stored it needs no further round for
	// IncarnationKnown. There may be none, because the change can make that member the next leader.
	Entry proto.Index
}

// ObservationGoal is what the leader is to find out.
type ObservationGoal uint8

const (
	IncarnationKnown  ObservationGoal = iota // the leader knows whether the member counts, and that it still leads
	IncarnationSilent                        // the incarnation that counts has been silent for two election timeouts
	QuorumWithout                            // a majority without it follows this leader, and has the log
)

type observation struct {
	ObservationRequested
	since time.Duration
	round uint64      // the last round of heartbeats before it began
	last  proto.Index // of the log when it began
}

func (d *Driver) handleObservationRequested(now time.Duration, e ObservationRequested) {
	switch r := &d.reconfiguration; {
	case !d.serves():
		d.endWait(e.Done, 0, d.notLeader())
	case len(r.observations) == MaxQueuedChanges:
		d.endWait(e.Done, 0, fmt.Errorf("%w: %d other calls are already waiting for members", proto.ErrChangeInProgress, MaxQueuedChanges))
	default:
		o := observation{ObservationRequested: e, since: now, round: d.core.Round(), last: d.core.Log().Last()}
		if !d.finishObservation(now, o) {
			r.observations = append(r.observations, o)
		}
		if e.ID == d.core.ID() {
			d.step(now, core.HeartbeatsRequested{})
		}
	}
}

// finishObservation ends the wait once the result is known, and reports whether it did.
func (d *Driver) finishObservation(now time.Duration, o observation) bool {
	isKnown, err := d.observe(now, o)
	if isKnown {
		d.endWait(o.Done, 0, err)
	}
	return isKnown
}

func (d *Driver) observe(now time.Duration, o observation) (isKnown bool, err error) {
	c, timeout := d.core, d.core.ElectionTimeout()
	stillLeads := c.ConfirmedRound() > o.round // otherwise another leader may have changed what the caller has seen
	switch p := d.follower(o.ID); {
	case c.Configuration().Vacancy(o.ID).ID != "":
		return true, fmt.Errorf("%w: %s is being replaced", proto.ErrChangeInProgress, o.ID)
	case o.Goal == IncarnationKnown && o.ID == c.ID():
		return stillLeads, nil
	case p == nil || p.IsRemoved():
		return true, RemovedError(o.ID)
	case o.Goal == IncarnationKnown && p.HasOtherIncarnation():
		return true, d.otherIncarnationError(p)
	case o.Goal == IncarnationKnown && o.Entry > 0 && p.Match() >= o.Entry:
		return true, nil
	case o.Goal == IncarnationKnown:
		isSilent := now >= o.since+timeout && !p.IsNewAt(now-timeout, timeout) // the refusals of a new one do not count
		return stillLeads && (p.Contact() > o.since || isSilent || p.Incarnation() == proto.AwaitedIncarnation), nil
	case o.Goal == IncarnationSilent && p.Contact() > o.since:
		return true, fmt.Errorf("%w: %s still answers with its old data directory", proto.ErrMemberExists, o.ID)
	case o.Goal == IncarnationSilent:
		return now >= o.since+2*timeout, nil
	case d.isDispensable(now, o):
		return true, nil
	case now >= o.since+2*timeout:
		return true, fmt.Errorf("%w: without %s, no working majority has the log up to entry %d", proto.ErrInvalidChange, o.ID, o.last)
	default:
		return false, nil
	}
}

// isDispensable reports whether a majority without a member has the log, and has answered heartbeats that left
// after the observation began.
//
// If the member votes, members that are learners only for a repair count against that majority. Vacancies do not,
// because one may never be filled. A member without a vote takes nothing more away. While the member still votes,
// a diverged voter cannot replace it, because that voter may stop at any moment.
func (d *Driver) isDispensable(now time.Duration, o observation) bool {
	c := d.core
	works := c.Configuration().Votes(o.ID) && now < d.follower(o.ID).Contact()+c.ElectionTimeout()
	last := max(o.last, c.Configuration().Index) // a crash must not bring back voters that need the member
	votes, staying := 0, 0
	for _, m := range c.Configuration().Members {
		votes += int(proto.BoolToUint(proto.Votes(m.Role) || c.Configuration().Votes(o.ID) && c.Configuration().Slot(m.ID).HoldsVote()))
		switch p := d.follower(m.ID); {
		case !proto.Votes(m.Role) || !c.Configuration().StoresEntries(m.ID) || m.ID == o.ID, works && p != nil && d.knownPenalty(p) == fitness.Diverged:
		case p == nil && c.Log().Durable() >= last, p != nil && p.Answered() > o.round && p.Match() >= last:
			staying++
		}
	}
	return !c.Configuration().IsJoint() && staying >= quorum.Majority(votes)
}

// RemovedError reports that another call has removed a member.
func RemovedError(id proto.NodeID) error {
	return fmt.Errorf("%w: %q was removed meanwhile", proto.ErrUnknownMember, id)
}

func (d *Driver) otherIncarnationError(p *follower) error {
	return fmt.Errorf("%w: %s does not count: %s", proto.ErrOtherDisk, p.ID(), proto.OrUnknown(d.lastErrorOf(p)))
}
