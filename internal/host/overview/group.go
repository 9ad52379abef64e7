package overview

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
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

	Findings finding.Record // not in raft.GroupStatus
}

// LongLogReason is the trouble of a replica for which [host.Tenant.HasUsedLogShare] holds.
const LongLogReason = "its log exceeds its share of LogBytes, and is not compacted yet"

// poisonedReason precedes the trouble of a replica whose group is poisoned.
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
	members []proto.NodeID
	node    *Replica // nil unless it runs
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

// addRisk is worsen for a finding that the status of the replica does not show.
func (v *groupView) addRisk(f finding.Set, u urgency, reason string) {
	v.Findings.Add(f, reason)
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
	v.Findings = t.Findings(&s, options)
	if v.Findings.Has(finding.Diverged) && !s.Has(proto.CauseDiverged) { // it does not run
		v.Causes = append(slices.Clip(v.Causes), proto.CauseDiverged)
	}
	switch {
	case v.Findings.Has(finding.Removed):
		if v.Causes = slices.DeleteFunc(v.Causes, func(c proto.Cause) bool { return c == proto.CauseStopped }); len(v.Causes) == 0 {
			v.Causes = nil
		}
		v.set(urgencyRemoved, "its group has removed it, so it can be deleted")
	case v.Findings.Has(finding.Stopped):
		v.set(urgencyStopped, s.Reason)
	case v.Findings.Has(finding.Joining):
		v.set(urgencyJoining, s.Reason)
	case s.Has(proto.CauseNoLeader):
		v.set(urgencyLeaderless, s.Reason)
	case v.Findings.Bars(finding.Readiness) && options.Judge(v.Findings).Err() != nil:
		v.set(urgencyUnready, options.Judge(v.Findings).Err().Error())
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
		v.addShortfall(t)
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
func (v *groupView) addShortfall(t *host.Tenant) {
	s := v.node.Replica.Shortfall()
	v.Promoting = s.Awaited
	if s.Vacant != "" {
		v.worsen(urgencyPeerTrouble, string(s.Vacant)+" has not returned with the data directory that was admitted")
	}
	if s.NewVoter != "" && !t.AwaitsUpdate(s.NewVoter) {
		v.addRisk(finding.Shortfall, urgencyPeerTrouble, "voter "+string(s.NewVoter)+" is not known to have caught up")
	}
	for _, id := range s.Missing {
		if !t.AwaitsUpdate(id) {
			v.addRisk(finding.Shortfall, urgencyPeerTrouble, "voter "+string(id)+" does not take part, although its host answers")
		}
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
	return v
}

// addHostFindings adds what may change while a replica sleeps.
func (v *groupView) addHostFindings(t *host.Tenant, links *proto.Links, table reach.Table, now time.Duration) {
	v.LogBytes = t.LogBytes()
	if poison := t.Poison(); poison.Set != 0 && v.urgency < urgencyJoining {
		v.Findings.Merge(poison)
		v.Reason = poisonedReason + v.Reason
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
		if store.IsDamage(pass.Err) {
			v.addRisk(finding.Damaged, urgencyOwnTrouble, "its replica here is damaged")
		}
	}
}
