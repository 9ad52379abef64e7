package health

import (
	"errors"
	"fmt"
	"slices"

	"github.com/raft/raft"
	proto "github.com/raft/raft/internal/proto"
)

// tally counts the voters, and groups all members by their problem.
type tally struct {
	group                  *raft.GroupID // nil unless the members are replicas on hosts
	leader                 raft.Status   // zero if no member that answers leads
	voters, running, ready int
	unable                 int // voters that are known not to store new entries

	empty                                                           []raft.Member
	silent, stopped, misplaced, waiting, diverged, damaged, foreign []raft.NodeID
	byCause                                                         map[raft.Cause][]raft.NodeID
	isSplit                                                         bool
	reasons                                                         map[raft.NodeID]string // for the members that are not ready
}

func newTally(members []raft.MemberStatus, options raft.ReadyOptions, group *raft.GroupID) tally {
	t := tally{group: group, leader: Leader(members), byCause: map[raft.Cause][]raft.NodeID{}, reasons: map[raft.NodeID]string{}}
	for _, m := range members {
		id, s, votes := m.Member.ID, m.Status, 0
		if m.Member.Role == raft.Voter || m.Member.Role == raft.Leaving {
			votes = 1
		}
		t.voters += votes
		switch err := s.Readiness(options).Err(); {
		case IsEmpty(m):
			t.empty, t.reasons[id] = append(t.empty, m.Member), string(id)+" has no data, and waits to be added"
		case m.Err != nil:
			kind := t.kindOf(m.Err)
			*kind, t.reasons[id] = append(*kind, id), proto.ErrorText(m.Err)
		case HasStopped(s):
			t.stopped, t.reasons[id] = append(t.stopped, id), s.Reason
		case err != nil:
			t.waiting, t.reasons[id] = append(t.waiting, id), err.Error()
			t.running += votes
		default:
			t.running, t.ready = t.running+votes, t.ready+votes
		}
		if t.cannotStore(m) {
			t.unable += votes
		}
		if HasDiverged(s) {
			t.diverged = append(t.diverged, id)
		}
		if s.Scrub != nil && s.Scrub.Found != "" {
			t.damaged = append(t.damaged, id)
		}
		for _, cause := range s.Causes {
			t.byCause[cause] = append(t.byCause[cause], id)
		}
		t.foreign = append(t.foreign, s.OtherCluster...)
		t.isSplit = t.isSplit || s.Comparison != nil && s.Comparison.Split
	}
	return t
}

// kindOf returns the list for a member that gives no status.
func (t *tally) kindOf(err error) *[]raft.NodeID {
	switch {
	case errors.Is(err, raft.ErrUnreachable):
		return &t.silent
	case errors.Is(err, raft.ErrStopped):
		return &t.stopped
	case errors.Is(err, raft.ErrWrongCluster), errors.Is(err, raft.ErrWrongNode):
		return &t.misplaced
	case errors.Is(err, raft.ErrNotAccepted): // it starts, is being repaired or is overloaded
		return &t.waiting
	default:
		return &t.silent
	}
}

// cannotStore reports whether a member is known not to store new entries. One that does not answer the
// asking node may still answer the leader.
func (t tally) cannotStore(m raft.MemberStatus) bool {
	if m.Err != nil {
		return IsEmpty(m) || slices.ContainsFunc(t.leader.Peers, func(p raft.PeerStatus) bool { return p.ID == m.Member.ID && p.Trouble != "" })
	}
	return m.Status.Receiving != nil || hasAny(m.Status.Causes, raft.CauseStarting, raft.CauseStopped, raft.CauseRepairing, raft.CauseDiskStalled)
}

func (t tally) ofVoters(n int, singular, plural string) string {
	if n == 1 {
		plural = singular
	}
	return fmt.Sprintf("%d of %d voters %s", n, t.voters, plural)
}
