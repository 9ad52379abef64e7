package overview

import (
	"errors"
	"slices"
	"time"

	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/reach"
	"github.com/raft/raft/internal/store"
)

// GroupStatus is raft.GroupStatus.
type GroupStatus struct {
	Group  proto.GroupID
	State  string
	Reason string
	Causes []proto.Cause

	Leader           proto.NodeID
	Term             proto.Term
	AppliedIndex     proto.Index
	Asleep           bool
	EntriesPerSecond float64
	ReadsPerSecond   float64

	Fingerprint, Founding string
	OtherCluster          []proto.NodeID
	Voters, Learners      []proto.NodeID
	Changing              bool
	Promoting             proto.NodeID
	SnapshotBytes         uint64
	LogBytes              int64

	Witness      proto.NodeID
	WitnessBytes uint64
	OneCopySince time.Time

	RetainedFrom  proto.Index
	RetentionLost bool

	Damaged    bool
	LastRepair time.Time

	Transfers []proto.GroupTransfer
}

// LongLogReason is the trouble of a replica for which [host.Tenant.HasUsedLogShare] holds.
const LongLogReason = "its log exceeds its share of LogBytes, and is not compacted yet"

// poisonedReason precedes the trouble of a replica for which [host.Tenant.IsPoisoned] holds.
const poisonedReason = "the application has failed on a majority of the group, which holds up no update; "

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

var stateByUrgency = [...]string{"stopped", "unready", "leaderless", "degraded", "degraded", "joining", "removed", "healthy"}

// groupView is a GroupStatus with what the host needs to sum it up.
type groupView struct {
	GroupStatus
	urgency urgency
	failed  proto.Readiness // nil if all checks pass
	members []proto.NodeID
	node    *Replica // nil unless it runs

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
var lastingCauses = []proto.Cause{proto.CauseDiskFull, proto.CauseSnapshotFailed, proto.CauseStatesDiffer, proto.CauseOtherCluster, proto.CauseNotAdmitted}

// viewOf judges the status of a replica. n is nil unless that runs.
func viewOf(t *host.Tenant, n *Replica, s proto.Status, options proto.ReadyOptions) groupView {
	v := groupView{node: n, GroupStatus: GroupStatus{
		Group: t.Group, Causes: s.Causes, Leader: s.Leader, Term: s.Term, AppliedIndex: s.AppliedIndex, Asleep: s.Asleep, LastRepair: s.LastRepair,
		Transfers: s.Transfers(), Fingerprint: s.Fingerprint, Founding: s.Founding, OtherCluster: s.OtherCluster, SnapshotBytes: s.SnapshotBytes,
		Changing:     s.Joint || s.ConfigurationIndex > s.CommitIndex,
		WitnessBytes: s.WitnessBytes, OneCopySince: s.OneCopySince, RetainedFrom: s.RetainedFrom, RetentionLost: s.RetentionLost,
	}}
	readiness := s.Readiness(options)
	unready := readiness.Err()
	if unready != nil {
		v.failed = readiness
	}
	switch {
	case s.Has(proto.CauseStopped):
		v.set(urgencyStopped, s.Reason)
	case t.IsJoining(&s):
		v.set(urgencyJoining, s.Reason)
	case s.Has(proto.CauseNoLeader):
		v.set(urgencyLeaderless, s.Reason)
	case unready != nil:
		v.set(urgencyUnready, unready.Error())
	case slices.ContainsFunc(lastingCauses, s.Has):
		v.set(urgencyOwnTrouble, s.Reason)
	case s.Has(proto.CauseOneCopy):
		v.set(urgencyPeerTrouble, s.Reason)
	default:
		v.set(urgencyNone, "")
	}
	v.setMembers(s.Members)
	for _, p := range s.Peers {
		if p.Trouble != "" && slices.Contains(v.members, p.ID) {
			v.worsen(urgencyPeerTrouble, string(p.ID)+": "+p.Trouble)
		}
	}
	if n != nil && s.Role == proto.Leader {
		v.addShortfall()
	}
	return v
}

func (v *groupView) setMembers(members []proto.Member) {
	v.Witness = proto.Configuration{Members: members}.Witness()
	for _, m := range members {
		if v.members = append(v.members, m.ID); m.Role == proto.Learner {
			v.Learners = append(v.Learners, m.ID)
		} else {
			v.Voters = append(v.Voters, m.ID)
		}
	}
}

// addShortfall adds what only a leader knows of the other members.
func (v *groupView) addShortfall() {
	s := v.node.Replica.Shortfall()
	v.Promoting = s.Awaited
	if s.Vacant != "" {
		v.worsen(urgencyPeerTrouble, string(s.Vacant)+" has not returned with the data directory that was admitted")
	}
	if s.NewVoter != "" {
		v.addRisk(urgencyPeerTrouble, "voter "+string(s.NewVoter)+" is not known to have caught up")
	} else if s.Missing != "" {
		v.addRisk(urgencyPeerTrouble, "voter "+string(s.Missing)+" does not take part, although its host answers")
	}
}

// viewOfEnded is viewOf for a replica that has stopped with err, or could not start.
func viewOfEnded(t *host.Tenant, err error, options proto.ReadyOptions) groupView {
	reason := "it was stopped"
	if err != nil {
		reason = "it has stopped: " + proto.ErrorText(err)
	}
	v := viewOf(t, nil, proto.Status{}.Inactive(proto.CauseStopped, reason), options)
	v.setMembers(t.Configuration().Members)
	if errors.Is(err, proto.ErrRemoved) {
		v.Causes = nil
		v.set(urgencyRemoved, "its group has removed it, so it can be deleted")
	}
	return v
}

// addHostFindings adds what may change while a replica sleeps.
func (v *groupView) addHostFindings(t *host.Tenant, links *proto.Links, table reach.Table, now time.Duration) {
	v.LogBytes = t.LogBytes()
	if v.urgency < urgencyJoining && t.IsPoisoned() {
		v.risk, v.failed, v.Reason = "", nil, poisonedReason+v.Reason
	}
	if v.node == nil {
		return
	}
	v.EntriesPerSecond, v.ReadsPerSecond = v.node.Replica.Meters.EntriesPerSecond(now), v.node.Replica.Meters.ReadsPerSecond(now)
	if i := slices.IndexFunc(v.members, func(id proto.NodeID) bool { return links.To(id).IsAbsent }); i >= 0 {
		v.worsen(urgencyPeerTrouble, string(v.members[i])+" does not answer")
	}
	if i := slices.IndexFunc(v.members, func(id proto.NodeID) bool { return table.To(id).Finding() != "" }); i >= 0 {
		v.worsen(urgencyPeerTrouble, string(v.members[i])+": "+table.To(v.members[i]).Finding())
	}
	if t.HasUsedLogShare() {
		v.worsen(urgencyOwnTrouble, LongLogReason)
	}
	if pass, _ := v.node.Scrubber.Last(); pass.Err != nil {
		v.Damaged = true
		v.worsen(urgencyOwnTrouble, proto.ErrorText(pass.Err))
		if store.IsDamage(pass.Err) && !pass.Ended.Before(v.LastRepair) {
			v.addRisk(urgencyOwnTrouble, "its replica here is damaged")
		}
	}
}
