package membership

import (
	"fmt"
	"time"

	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/quorum"
)

// A leader watches a member for a short while, for a caller that has to decide something about it.

// ObservationRequested waits until the leader has found something out about a member.
type ObservationRequested struct {
	ID   proto.NodeID
	Goal ObservationGoal
	part.Done

	// Entry is 0, or a committed change of the caller. A member that has stored it needs no further round for
	// IncarnationKnown. There may be none, because the change can make that member the next leader.
	Entry proto.Index
}

func (ObservationRequested) IsEvent() {}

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

// Observe begins to watch.
func (m *Members) Observe(f Facts, e ObservationRequested) {
	switch {
	case !f.Serves():
		f.End(e.Done, 0, f.NotLeader())
	case len(m.observations) == MaxQueuedChanges:
		f.End(e.Done, 0, fmt.Errorf("%w: %d other calls are already waiting for members", proto.ErrChangeInProgress, MaxQueuedChanges))
	default:
		o := observation{ObservationRequested: e, since: f.Now, round: f.Round(), last: f.Log().Last()}
		if !m.finishObservation(f, o) {
			m.observations = append(m.observations, o)
		}
		m.decided.Heartbeats = e.ID == f.ID()
	}
}

// finishObservation ends the wait once the result is known, and reports whether it did. It waits for a change that is about to be made.
func (m *Members) finishObservation(f Facts, o observation) bool {
	if m.decided.Next != nil {
		return false
	}
	isKnown, err := m.resultOf(f, o)
	if isKnown {
		f.End(o.Done, 0, err)
	}
	return isKnown
}

func (m *Members) resultOf(f Facts, o observation) (isKnown bool, err error) {
	now, timeout := f.Now, f.ElectionTimeout()
	stillLeads := f.ConfirmedRound() > o.round // otherwise another leader may have changed what the caller has seen
	switch p := f.Follower(o.ID); {
	case f.Configuration().Vacancy(o.ID).ID != "":
		return true, fmt.Errorf("%w: %s is being replaced", proto.ErrChangeInProgress, o.ID)
	case o.Goal == IncarnationKnown && o.ID == f.ID():
		return stillLeads, nil
	case p == nil || p.IsRemoved():
		return true, RemovedError(o.ID)
	case o.Goal == IncarnationKnown && p.HasOtherIncarnation():
		return true, m.otherIncarnationError(f, p)
	case o.Goal == IncarnationKnown && o.Entry > 0 && p.Match() >= o.Entry:
		return true, nil
	case o.Goal == IncarnationKnown:
		isSilent := now >= o.since+timeout && !p.IsNewAt(now-timeout, timeout) // the refusals of a new one do not count
		return stillLeads && (p.Contact() > o.since || isSilent || p.Incarnation() == proto.AwaitedIncarnation), nil
	case o.Goal == IncarnationSilent && p.Contact() > o.since:
		return true, fmt.Errorf("%w: %s still answers with its old data directory", proto.ErrMemberExists, o.ID)
	case o.Goal == IncarnationSilent:
		return now >= o.since+2*timeout, nil
	case isDispensable(f.Turn, o):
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
func isDispensable(t *part.Turn, o observation) bool {
	c := t.Configuration()
	works := c.Votes(o.ID) && t.IsInContact(t.Follower(o.ID))
	last := max(o.last, c.Index) // a crash must not bring back voters that need the member
	votes, staying := 0, 0
	for _, m := range c.Members {
		votes += int(proto.BoolToUint(proto.Votes(m.Role) || c.Votes(o.ID) && t.HoldsVote(m.ID)))
		switch p := t.Follower(m.ID); {
		case !proto.Votes(m.Role) || !c.StoresEntries(m.ID) || m.ID == o.ID, works && p != nil && t.KnownPenalty(p) == fitness.Diverged:
		case p == nil && t.Log().Durable() >= last, p != nil && p.Answered() > o.round && p.Match() >= last:
			staying++
		}
	}
	return !c.IsJoint() && staying >= quorum.Majority(votes)
}

func (m *Members) otherIncarnationError(f Facts, p *part.Follower) error {
	return fmt.Errorf("%w: %s does not count: %s", proto.ErrOtherDisk, p.ID(), proto.OrUnknown(m.TroubleOf(f, p)))
}
