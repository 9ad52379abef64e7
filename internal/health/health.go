// Package health sums up the readiness of all members for the live page and for raftctl.
package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/quorum"
)

// State is the health of a cluster in one word.
type State string

const (
	Healthy  State = "healthy"
	Degraded State = "degraded" // it takes writes, and something needs attention
	Down     State = "down"     // it takes no writes, as far as the asking node can tell
)

// Report is the health of a cluster, as one node sees it.
type Report struct {
	State    State                  `json:"state"`
	Headline string                 `json:"headline"`
	Advice   string                 `json:"advice"`
	Unready  map[raft.NodeID]string `json:"unready"` // why each cannot serve

	// AllServe says that all members serve one state. Some may have damaged files.
	AllServe bool `json:"-"`
}

// Of judges what the node with the status own has learned from ClusterStatus.
func Of(own raft.Status, members []raft.MemberStatus, options raft.ReadyOptions) Report {
	t := count(members, options)
	r := Report{State: Degraded, Unready: t.reasons, Headline: t.ofVoters(t.ready, "is ready", "are ready")}
	switch needed := quorum.Majority(t.voters); {
	case HasStopped(own):
		r.State, r.Headline = Down, fmt.Sprintf("%s has stopped", own.ID)
		r.Advice = "The cluster may be fine: ask another member. The log of this node says why it stopped."
	case len(members) == 0:
		r.State, r.Headline = Down, fmt.Sprintf("%s knows no members yet", own.ID)
		r.Advice = "Ask another member, or add this node to the cluster."
	case Leader(members).ID == "":
		r.State, r.Advice = Down, t.adviceWithoutLeader(own)
		r.Headline = t.ofVoters(t.running, "runs", "run") + ", and none leads"
		if t.running < needed {
			r.Headline = fmt.Sprintf("%s, %d are needed", t.ofVoters(t.running, "runs", "run"), needed)
		}
	case len(t.foreign) > 0:
		r.Headline += ", and there is a second cluster"
		r.Advice = "Another cluster answers for " + list(t.foreign) + ". Keep one cluster and let the other nodes join it with empty directories, or correct Peers."
	case t.isSplit:
		r.Headline += ", and their states differ"
		r.Advice = "No majority agrees. Find out why the state machine is not deterministic."
	case len(t.diverged) > 0:
		r.Advice = "The state of " + list(t.diverged) + " differs from the majority's. Find the cause, then replace its data with an empty directory."
	case len(t.silent) > 0:
		r.Advice = "Start or reconnect " + list(t.silent) + ". Stop no other member meanwhile."
	case len(t.waiting) > 0:
		r.Advice = "Wait for " + list(t.waiting) + ", and stop no other member meanwhile. If it lasts, read the reason."
	case len(t.damaged) > 0:
		r.AllServe, r.Advice = true, "Files of "+list(t.damaged)+" are damaged. Repair them, and check the hardware."
	default:
		r.AllServe, r.State = true, Healthy
	}
	if t.voters > 0 && t.ready == 0 {
		r.State = Down
	}
	return r
}

// tally counts the voters, and sorts all members by what is wrong with them.
type tally struct {
	voters, running, ready                      int
	silent, waiting, diverged, damaged, foreign []raft.NodeID
	isSplit, isMajorityLost                     bool
	reasons                                     map[raft.NodeID]string
}

func count(members []raft.MemberStatus, options raft.ReadyOptions) tally {
	t := tally{reasons: map[raft.NodeID]string{}}
	for _, m := range members {
		id, s, votes := m.Member.ID, m.Status, 0
		if m.Member.Role == raft.Voter || m.Member.Role == raft.Leaving {
			votes = 1
		}
		t.voters += votes
		switch err := s.Readiness(options).Err(); {
		case IsEmpty(m):
			t.waiting, t.reasons[id] = append(t.waiting, id), string(id)+" has no data, and waits to be added"
		case m.Err != nil:
			t.silent, t.reasons[id] = append(t.silent, id), strings.TrimPrefix(m.Err.Error(), "raft: ")
		case HasStopped(s):
			t.silent, t.reasons[id] = append(t.silent, id), s.Reason
		case err != nil:
			t.waiting, t.reasons[id] = append(t.waiting, id), err.Error()
			t.running += votes
		default:
			t.running, t.ready = t.running+votes, t.ready+votes
		}
		if HasDiverged(s) {
			t.diverged = append(t.diverged, id)
		}
		if s.Scrub != nil && s.Scrub.Found != "" {
			t.damaged = append(t.damaged, id)
		}
		t.foreign = append(t.foreign, s.OtherCluster...)
		t.isSplit = t.isSplit || s.Comparison != nil && s.Comparison.Split
		t.isMajorityLost = t.isMajorityLost || slices.Contains(s.Causes, raft.CauseMajorityLost)
	}
	return t
}

func (t tally) ofVoters(n int, singular, plural string) string {
	if n == 1 {
		plural = singular
	}
	return fmt.Sprintf("%d of %d voters %s", n, t.voters, plural)
}

func (t tally) adviceWithoutLeader(own raft.Status) string {
	switch {
	case t.isMajorityLost:
		return `A majority of the voters has lost its data. Bring those disks back, or see "raftctl help recover".`
	case t.running >= quorum.Majority(t.voters) || len(t.silent) == 0:
		return "Wait for the election. If it lasts, read the reasons of the voters."
	default:
		return fmt.Sprintf(`Start %s. If they run, %s is cut off: ask one of them. If they are lost for good, see "raftctl help recover".`, list(t.silent), own.ID)
	}
}

func list(ids []raft.NodeID) string {
	var names []string
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		names = append(names, string(id))
	}
	return strings.Join(names, ", ")
}

// Leader returns the status of the leader of the latest term, or the zero value.
func Leader(members []raft.MemberStatus) (leader raft.Status) {
	for _, m := range members {
		if m.Status.Role == raft.Leader && m.Status.Term > leader.Term {
			leader = m.Status
		}
	}
	return leader
}

// HasStopped reports whether the status is that of a stopped node.
func HasStopped(s raft.Status) bool { return slices.Contains(s.Causes, raft.CauseStopped) }

// HasDiverged reports whether the node's state is known to differ from the majority's.
func HasDiverged(s raft.Status) bool {
	return s.Comparison != nil && slices.Contains(s.Comparison.Differing, s.ID)
}

// IsEmpty reports whether a member runs without data. JSON keeps only the text of its answer.
func IsEmpty(m raft.MemberStatus) bool {
	return m.Err != nil && strings.Contains(m.Err.Error(), string(m.Member.ID)+" has no data")
}
