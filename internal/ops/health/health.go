// Package health sums up the readiness of all members for the live page and for raftctl.
package health

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/hooks"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
	"github.com/raft/raft/internal/proto/quorum"
)

// State is the health of a cluster in one word.
type State string

const (
	Healthy  State = "healthy"
	Degraded State = "degraded" // it accepts writes, but something needs attention
	Down     State = "down"     // it accepts no writes, as far as the reporting node can tell
)

// Report is the health of a cluster, as one node sees it.
type Report struct {
	State    State                  `json:"state"`
	Headline string                 `json:"headline"`
	Advice   string                 `json:"advice"`
	Unready  map[raft.NodeID]string `json:"unready"` // by member, why it cannot serve

	// AllServe is true if all members serve the same state. Some may have damaged files or a full disk, or fail to take snapshots.
	AllServe bool `json:"-"`
}

// Of returns the report of the node with the status own, given the result of its ClusterStatus. group is nil unless the node is a
// replica on a host.
func Of(own raft.Status, members []raft.MemberStatus, options raft.ReadyOptions, group *raft.GroupID) Report {
	t := newTally(members, options, group)
	r := Report{State: Down, Unready: t.reasons}
	switch needed := quorum.Majority(t.voters); {
	case HasStopped(own) && group != nil:
		r.Headline = fmt.Sprintf("the replica on %s has stopped", own.ID)
		r.Advice = "The group may be fine: ask another host. " + t.adviceToStart(own.ID)
	case HasStopped(own):
		r.Headline = fmt.Sprintf("%s has stopped", own.ID)
		r.Advice = "The cluster may be fine: ask another member. Here " + FirstLine(own.Reason) + "."
	case slices.Contains(own.Causes, raft.CauseRepairing): // it calls nobody meanwhile
		r.Headline, r.Unready = fmt.Sprintf("%s awaits its repair", own.ID), map[raft.NodeID]string{own.ID: own.Reason}
		r.Advice = "The others may be fine: ask another member. If it lasts, read the reason of this one." + stopNoOther
	case len(members) == 0:
		r.Headline = fmt.Sprintf("%s knows no members yet", own.ID)
		r.Advice, r.Unready = adviceWithoutMembers(own), map[raft.NodeID]string{own.ID: own.Reason}
	case t.leader.ID == "":
		r.Headline, r.Advice = t.ofVoters(t.running, "runs", "run")+", and none leads", t.adviceWithoutLeader(own)
		if t.running < needed {
			r.Headline = fmt.Sprintf("%s, %d are needed", t.ofVoters(t.running, "runs", "run"), needed)
		}
		if follower := followerOfUnreachedLeader(own, members); follower.ID != "" && t.voters-t.unable >= needed {
			r.State, r.Headline = Degraded, fmt.Sprintf("%s does not reach the leader %s, which %s follows", own.ID, follower.Leader, follower.ID)
			r.Advice = fmt.Sprintf("If it lasts, repair the link between %s and %s.", own.ID, follower.Leader) + stopNoOther
		}
	case t.unable > 0 && t.voters-t.unable < needed:
		r.Headline = fmt.Sprintf("%s, %d are needed", t.ofVoters(t.voters-t.unable, "can store entries", "can store entries"), needed)
		r.Advice = t.adviceForUnready()
	default:
		r = t.withQuorum()
	}
	if len(t.byCause[raft.CauseCommandHangs]) > 0 {
		r.Headline += ", and a command hangs"
	}
	if group != nil {
		r.Headline = fmt.Sprintf("group %d: %s", *group, r.Headline)
	}
	return r
}

// withQuorum returns the report for a cluster whose leader can commit.
func (t tally) withQuorum() Report {
	r := Report{State: Degraded, Unready: t.reasons, Headline: t.ofVoters(t.ready, "is ready", "are ready")}
	hasOneCopy := slices.Contains(t.leader.Causes, raft.CauseOneCopy)
	switch full, failing := t.byCause[raft.CauseDiskFull], t.byCause[raft.CauseSnapshotFailed]; {
	case len(t.foreign) > 0:
		r.Headline += ", and there is a second cluster"
		r.Advice = "Another cluster answers for " + list(t.foreign) + ". " + KeepOneCluster + ". Or correct Peers."
	case t.isSplit:
		r.Headline += ", and their states differ"
		r.Advice = "No majority agrees. Find out why the state machine is not deterministic."
	case len(t.reasons) > 0:
		r.Advice = t.adviceForUnready()
		if t.ready == t.voters {
			r.Headline += ", but not " + list(slices.Collect(maps.Keys(t.reasons)))
		}
		if t.ready < t.voters || len(t.byCause[raft.CauseNotVoting]) > 0 {
			r.Advice += stopNoOther
		}
	case len(t.damaged) > 0:
		r.Headline += ", and files are damaged"
		r.AllServe, r.Advice = true, "Files of "+list(t.damaged)+" are damaged. Repair them, and check the hardware."
	case len(full) > 0:
		r.Headline += ", and disks are full"
		r.AllServe, r.Advice = true, fmt.Sprintf(spaceAdvice, list(full))
	case len(failing) > 0:
		r.Headline += ", and snapshots fail"
		r.AllServe, r.Advice = true, fmt.Sprintf(snapshotAdvice, list(failing))
	case slices.Contains(t.leader.Causes, raft.CausePeerRefused):
		// Only the leader's counts, because a follower keeps this cause until that member contacts it.
		r.Headline += ", and the leader refuses a node"
		r.AllServe, r.Advice = true, fmt.Sprintf("A second process may use the ID of a member. Read the reason of %s, and stop that process.", t.leader.ID)
	case hasOneCopy:
		r.AllServe, r.Advice = true, "The witness has no state. Add a second data member, or make one a voter."
	default:
		r.AllServe, r.State = true, Healthy
	}
	if hasOneCopy {
		r.Headline += ", and the state has one copy"
	}
	if t.ready == 0 || hasAny(t.leader.Causes, raft.CauseApplyStalled, raft.CauseCommandHangs, raft.CauseDiskFull) {
		r.State = Down
	}
	return r
}

// followerOfUnreachedLeader returns the status of another member that follows a leader in the latest term,
// if that leader has not answered. Otherwise it returns the zero value.
func followerOfUnreachedLeader(own raft.Status, members []raft.MemberStatus) raft.Status {
	for _, m := range members {
		s := m.Status
		refutes := func(other raft.MemberStatus) bool { return other.Status.Term > s.Term || other.Status.ID == s.Leader }
		if s.Leader != "" && s.ID != own.ID && !slices.ContainsFunc(members, refutes) {
			return s
		}
	}
	return raft.Status{}
}

func hasAny(causes []raft.Cause, wanted ...raft.Cause) bool {
	return slices.ContainsFunc(causes, func(c raft.Cause) bool { return slices.Contains(wanted, c) })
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

// Findings returns what a status shows about its node.
func Findings(s raft.Status) finding.Record {
	return hooks.InternalStatus(s).Findings(proto.ReadyOptions{})
}

// GroupFindings returns what the overview of a host shows about a replica, as far as that bars a move.
func GroupFindings(g raft.GroupStatus) (r finding.Record) {
	if g.State == raft.GroupStopped {
		r.Add(finding.Stopped, "does not run")
	}
	mayBeNamed := g.State == raft.GroupUnready && slices.Contains(g.Causes, raft.CauseStatesDiffer) // all that version 0.4.0 shows
	if slices.Contains(g.Causes, raft.CauseDiverged) || mayBeNamed {
		r.Add(finding.Diverged, "has diverged")
	}
	return r
}

// HasDiverged reports whether the node's state differs from the majority's, or may.
func HasDiverged(s raft.Status) bool { return Findings(s).Has(finding.Diverged) }

// Witness returns the member that a node knows to be a witness, or "".
func Witness(s raft.Status) raft.NodeID {
	return proto.Configuration{Members: hooks.InternalStatus(s).Members}.Witness()
}

// IsWitness reports whether the status is that of a witness. A node that waits to be added does not show that.
func IsWitness(s raft.Status) bool { return s.ID != "" && Witness(s) == s.ID }

// IsEmpty reports whether a member runs without data.
func IsEmpty(m raft.MemberStatus) bool { return errors.Is(m.Err, raft.ErrNoData) }
