package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/raft/raft"
)

// tally counts the voters, and groups all members by their problem.
type tally struct {
	leader                 raft.Status // zero if no member that answers leads
	voters, running, ready int
	unable                 int // voters that are known not to store new entries

	unreachable, empty, waiting, diverged, damaged, foreign []raft.NodeID
	byCause                                                 map[raft.Cause][]raft.NodeID
	isSplit                                                 bool
	reasons                                                 map[raft.NodeID]string // for the unreachable, the empty and the waiting members
}

func newTally(members []raft.MemberStatus, options raft.ReadyOptions) tally {
	t := tally{leader: Leader(members), byCause: map[raft.Cause][]raft.NodeID{}, reasons: map[raft.NodeID]string{}}
	for _, m := range members {
		id, s, votes := m.Member.ID, m.Status, 0
		if m.Member.Role == raft.Voter || m.Member.Role == raft.Leaving {
			votes = 1
		}
		t.voters += votes
		switch err := s.Readiness(options).Err(); {
		case IsEmpty(m):
			t.empty, t.reasons[id] = append(t.empty, id), string(id)+" has no data, and waits to be added"
		case m.Err != nil:
			t.unreachable, t.reasons[id] = append(t.unreachable, id), strings.TrimPrefix(m.Err.Error(), "raft: ")
		case HasStopped(s):
			t.unreachable, t.reasons[id] = append(t.unreachable, id), s.Reason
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

// cannotStore reports whether a member is known not to store new entries. One that does not answer the
// asking node may still answer the leader.
func (t tally) cannotStore(m raft.MemberStatus) bool {
	if m.Err != nil {
		return IsEmpty(m) || slices.ContainsFunc(t.leader.Peers, func(p raft.PeerStatus) bool { return p.ID == m.Member.ID && p.Trouble != "" })
	}
	obstacles := []raft.Cause{raft.CauseStarting, raft.CauseStopped, raft.CauseRepairing, raft.CauseDiskStalled}
	return m.Status.Receiving != nil || slices.ContainsFunc(m.Status.Causes, func(c raft.Cause) bool { return slices.Contains(obstacles, c) })
}

func (t tally) ofVoters(n int, singular, plural string) string {
	if n == 1 {
		plural = singular
	}
	return fmt.Sprintf("%d of %d voters %s", n, t.voters, plural)
}
