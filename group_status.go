package raft

import (
	"errors"
	"slices"
	"time"

	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// GroupStatus is one replica in a [HostOverview]. [Node.Status] explains the fields that both have.
type GroupStatus struct {
	Group  GroupID    `json:"group"`
	State  GroupState `json:"state"`
	Reason string     `json:"reason,omitempty"` // why it is not healthy; the words may change between releases
	Causes []Cause    `json:"causes,omitempty"`

	Leader           NodeID  `json:"leader"`
	Term             Term    `json:"term"`
	AppliedIndex     Index   `json:"applied_index"`
	Asleep           bool    `json:"asleep,omitempty"`
	EntriesPerSecond float64 `json:"entries_per_second"` // see [GroupLoad]

	Damaged    bool      `json:"damaged,omitempty"` // the last pass over its files has found something
	LastRepair time.Time `json:"last_repair,omitzero"`
}

// GroupState is the health of a replica and its group in one word. Later releases may add states.
type GroupState string

// The states, the most urgent first.
const (
	GroupStopped    GroupState = "stopped"    // the replica does not run, and its group may count on it
	GroupUnready    GroupState = "unready"    // it starts, or knows a leader and fails a check of Status.Readiness
	GroupLeaderless GroupState = "leaderless" // it knows no leader
	GroupDegraded   GroupState = "degraded"   // it is ready, but it or another member needs attention
	GroupJoining    GroupState = "joining"    // it is new to its group, replaces no other, and has not caught up yet
	GroupRemoved    GroupState = "removed"    // its group has removed it, so it can be deleted
	GroupHealthy    GroupState = "healthy"
)

// urgency sorts the groups. What concerns one replica comes before what a lost host does to thousands.
type urgency uint8

const (
	urgencyStopped urgency = iota
	urgencyUnready
	urgencyLeaderless
	urgencyOwnTrouble
	urgencyPeerTrouble
	urgencyJoining
	urgencyRemoved
	urgencyNone
)

var stateByUrgency = [...]GroupState{GroupStopped, GroupUnready, GroupLeaderless, GroupDegraded, GroupDegraded, GroupJoining, GroupRemoved, GroupHealthy}

// groupView is a GroupStatus with what the host needs to sum it up.
type groupView struct {
	GroupStatus
	urgency urgency
	failed  Readiness // nil if all checks pass
	members []NodeID
	node    *Node // nil unless it runs

	risk string // why the group may not outlast the loss of a host, although the replica is ready
}

// counts reports whether a group may count on the replica.
func (v groupView) counts() bool { return v.urgency != urgencyJoining && v.urgency != urgencyRemoved }

func (v *groupView) set(u urgency, reason string) {
	v.urgency, v.State, v.Reason = u, stateByUrgency[u], reason
}

// worsen records a finding about a replica that counts, unless it has a more urgent one.
func (v *groupView) worsen(u urgency, reason string) {
	if v.counts() && u <= v.urgency {
		v.set(u, reason)
	}
}

// addRisk is worsen for a finding that must hold up a rolling update.
func (v *groupView) addRisk(u urgency, reason string) {
	v.risk = reason
	if u < v.urgency { // an earlier reason tells more
		v.worsen(u, reason)
	}
}

// lastingCauses fail no check of readiness, and do not pass by themselves.
var lastingCauses = []Cause{CauseDiskFull, CauseSnapshotFailed, CauseStatesDiffer, CauseOtherCluster, CauseNotAdmitted}

// viewOf judges the status of a replica. n is nil unless that runs.
func viewOf(t *host.Tenant, n *Node, s Status, options ReadyOptions) groupView {
	v := groupView{node: n, GroupStatus: GroupStatus{
		Group: t.Group, Causes: s.Causes, Leader: s.Leader, Term: s.Term, AppliedIndex: s.AppliedIndex, Asleep: s.Asleep, LastRepair: s.LastRepair,
	}}
	status := (*proto.Status)(&s)
	readiness := s.Readiness(options)
	unready := readiness.Err()
	if unready != nil {
		v.failed = readiness
	}
	switch {
	case status.Has(CauseStopped):
		v.set(urgencyStopped, s.Reason)
	case t.IsJoining(status):
		v.set(urgencyJoining, s.Reason)
	case status.Has(CauseNoLeader):
		v.set(urgencyLeaderless, s.Reason)
	case unready != nil:
		v.set(urgencyUnready, unready.Error())
	case slices.ContainsFunc(lastingCauses, status.Has):
		v.set(urgencyOwnTrouble, s.Reason)
	default:
		v.set(urgencyNone, "")
	}
	for _, m := range s.Members {
		v.members = append(v.members, m.ID)
	}
	for _, p := range s.Peers {
		if p.Trouble != "" && slices.Contains(v.members, p.ID) {
			v.worsen(urgencyPeerTrouble, string(p.ID)+": "+p.Trouble)
		}
	}
	if n != nil && s.Role == Leader {
		v.addShortfall()
	}
	return v
}

// addShortfall adds what only a leader knows of the other members.
func (v *groupView) addShortfall() {
	s := v.node.replica.Shortfall()
	if s.Vacant != "" {
		v.worsen(urgencyPeerTrouble, string(s.Vacant)+" has not returned with the disk that was admitted")
	}
	if s.NewVoter != "" {
		v.addRisk(urgencyPeerTrouble, "voter "+string(s.NewVoter)+" is not known to have caught up")
	} else if s.Missing != "" {
		v.addRisk(urgencyPeerTrouble, "voter "+string(s.Missing)+" does not take part, although its host answers")
	}
}

// viewOfEnded is viewOf for a replica that has stopped with err, or could not start.
func viewOfEnded(t *host.Tenant, err error, options ReadyOptions) groupView {
	reason := "it was stopped"
	if err != nil {
		reason = "it has stopped: " + proto.ErrorText(err)
	}
	v := viewOf(t, nil, Status(proto.Status{}.Inactive(CauseStopped, reason)), options)
	if errors.Is(err, ErrRemoved) {
		v.Causes = nil
		v.set(urgencyRemoved, "its group has removed it, so it can be deleted")
	}
	return v
}

// addHostFindings adds what may change while a replica sleeps.
func (v *groupView) addHostFindings(t *host.Tenant, links *proto.Links, now time.Duration) {
	if v.node == nil {
		return
	}
	v.EntriesPerSecond = v.node.replica.Meters.EntriesPerSecond(now)
	if i := slices.IndexFunc(v.members, func(id NodeID) bool { return links.To(id).IsAbsent }); i >= 0 {
		v.worsen(urgencyPeerTrouble, string(v.members[i])+" does not answer")
	}
	if t.HasUsedLogShare() {
		v.worsen(urgencyOwnTrouble, longLogReason)
	}
	if pass, _ := v.node.scrubber.Last(); pass.Err != nil {
		v.Damaged = true
		v.worsen(urgencyOwnTrouble, proto.ErrorText(pass.Err))
		if store.IsDamage(pass.Err) && !pass.Ended.Before(v.LastRepair) {
			v.addRisk(urgencyOwnTrouble, "its replica here is damaged")
		}
	}
}
