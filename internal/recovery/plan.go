package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
)

// The plan of a recovery is a function of the survivors, in any order. So machines that are given the same descriptions agree on
// it, and each can do its part alone.

// RecoveryPlan says what a recovery does. The root package documents its fields.
type RecoveryPlan struct {
	Lost   []proto.NodeID  `json:"lost"`
	Groups []GroupRecovery `json:"groups"`
}

// GroupRecovery is the part of a plan that concerns one group.
type GroupRecovery struct {
	Group       proto.GroupID  `json:"group"`
	HasMajority bool           `json:"has_majority,omitempty"`
	Survivor    proto.NodeID   `json:"survivor,omitempty"`
	Discards    []proto.NodeID `json:"discards,omitempty"`
	Warning     string         `json:"warning,omitempty"`

	LacksSnapshot bool `json:"lacks_snapshot,omitempty"`
}

// candidate is a replica that may count in its group.
type candidate struct {
	*ReplicaSurvivor
	members proto.Configuration
}

func (c candidate) compareLog(other candidate) int {
	return cmp.Or(cmp.Compare(c.LastTerm, other.LastTerm), cmp.Compare(c.LastIndex, other.LastIndex))
}

// LacksSnapshot reports whether some entries are in no log, snapshot or checkpoint. That is normal for a
// DurableStateMachine without sessions, and a directory does not tell whether it belongs to one. A witness needs none.
func LacksSnapshot(s Survivor) bool {
	return !s.Witness && max(s.SnapshotIndex, s.CheckpointIndex)+1 < s.FirstIndex
}

// Plan decides about each group that has a replica among the survivors.
func Plan(survivors []HostSurvivor) (plan RecoveryPlan, err error) {
	groups, isPresent, isLost := map[proto.GroupID][]candidate{}, map[proto.NodeID]bool{}, map[proto.NodeID]bool{}
	for _, s := range slices.SortedFunc(slices.Values(survivors), func(a, b HostSurvivor) int { return cmp.Compare(a.Host, b.Host) }) {
		if !proto.IsValidID(s.Host) || isPresent[s.Host] {
			return plan, proto.WithSentinel(fmt.Errorf("raft: the host %q is invalid, or is given twice", s.Host), proto.ErrInvalidChange)
		}
		isPresent[s.Host] = true
		for i := range s.Replicas {
			c, err := candidateOf(s.Host, &s.Replicas[i])
			if err != nil {
				return plan, proto.WithSentinel(fmt.Errorf("raft: the description of group %d on %s is invalid: %w", c.Group, s.Host, err), proto.ErrInvalidChange)
			}
			groups[c.Group] = append(groups[c.Group], c)
		}
	}
	for _, group := range proto.SortedKeys(groups) {
		if g, members := planGroup(groups[group]); g.Warning != "" || members != nil {
			g.Group = group
			plan.Groups = append(plan.Groups, g)
			for _, m := range members {
				isLost[m.ID] = !isPresent[m.ID]
			}
		}
	}
	plan.Lost = slices.DeleteFunc(proto.SortedKeys(isLost), func(id proto.NodeID) bool { return !isLost[id] })
	return plan, nil
}

func candidateOf(host proto.NodeID, r *ReplicaSurvivor) (c candidate, err error) {
	c.ReplicaSurvivor = r
	switch {
	case r.ID != host:
		err = errors.New("it names another host")
	case r.ConfigurationIndex > 0:
		c.members, err = proto.DecodeConfiguration(r.ConfigurationIndex, r.Configuration)
	}
	return c, err
}

// findings returns what the description shows.
func (c candidate) findings() (r finding.Record) {
	if r.Add(finding.Unreadable, c.Problem); c.Problem == "" {
		r = FindingsOf(c.Survivor)
	}
	return r
}

func (c candidate) cannotVote() bool { return c.findings().Bars(finding.Votes) }

func (c candidate) cannotSurvive() bool { return c.findings().Bars(finding.Recovery) }

// planGroup also returns the members that the newest replica knows. It returns nothing if no replica is a member.
func planGroup(replicas []candidate) (g GroupRecovery, members []proto.Member) {
	var usable []candidate
	for _, c := range replicas {
		if c.Problem != "" { // nothing is known of its log
			g.addWarning(fmt.Sprintf("the replica on %s is left as it is, and may have had more entries: %s", c.ID, c.Problem))
		} else if c.findings().Counts(finding.Recovery) {
			usable = append(usable, c)
		}
	}
	if len(usable) == 0 {
		return g, nil
	}
	newest := slices.MaxFunc(usable, compareCandidates)
	var own, others []candidate
	for _, c := range usable {
		if c.Cluster == newest.Cluster && core.IsSameBootstrap(c.members.Founding, newest.members.Founding) {
			own = append(own, c)
		} else {
			others = append(others, c)
		}
	}
	if hasMajority(others) || slices.ContainsFunc(others, func(c candidate) bool { return !newest.supersedes(c) }) {
		g.Warning = fmt.Sprintf("%s and %s belong to different clusters, whose logs cannot be compared: delete the replicas of one", newest.ID, others[0].ID)
		return g, newest.Members
	}
	survivor := newest
	sound := slices.DeleteFunc(slices.Clone(own), candidate.cannotSurvive)
	if g.HasMajority = hasMajority(own); len(sound) == 0 {
		g.addWarning(lackOfSurvivor(own))
		return g, newest.Members
	} else if !g.HasMajority {
		survivor = slices.MaxFunc(sound, compareCandidates)
		g.recoverFrom(survivor, replicas)
		others = slices.DeleteFunc(usable, func(c candidate) bool { return c.ID == survivor.ID })
	}
	g.discard(others, survivor)
	return g, newest.Members
}

// lackOfSurvivor says why none of these replicas can serve, and what an operator can do.
func lackOfSurvivor(replicas []candidate) string {
	var reasons []string
	for _, c := range replicas {
		reasons = append(reasons, fmt.Sprintf("on %s %v", c.ID, c.findings().Check(finding.Recovery)))
	}
	advice := "restore the group from a backup"
	if slices.ContainsFunc(replicas, func(c candidate) bool { return !c.Witness }) {
		advice += ", or accept such a state by recovering that replica alone"
	}
	return fmt.Sprintf("no intact replica has a sound state (%s): %s", strings.Join(reasons, "; "), advice)
}

// compareCandidates returns a positive number if a is the better survivor.
func compareCandidates(a, b candidate) int {
	return cmp.Or(a.compareLog(b), compareBool(b.cannotSurvive(), a.cannotSurvive()), compareBool(b.cannotVote(), a.cannotVote()),
		compareBool(!LacksSnapshot(a.Survivor), !LacksSnapshot(b.Survivor)), cmp.Compare(b.firstRetained(), a.firstRetained()),
		cmp.Compare(b.firstNeeded(), a.firstNeeded()), spread(a, b))
}

// firstRetained is above all entries if none is retained.
func (c candidate) firstRetained() proto.Index { return cmp.Or(c.RetainedFrom, math.MaxUint64) }

// firstNeeded returns up to where the replica relies on a state that no plan can see. If that state is lost, the longest log
// continues that of any other survivor.
func (c candidate) firstNeeded() proto.Index {
	if c.SnapshotIndex+1 >= c.FirstIndex {
		return 0
	}
	return c.FirstIndex
}

// discard gives up the replicas that have nothing which the survivor lacks. One that could not be the survivor may have a later
// log. Once a survivor is recovered, its own log cannot show that.
func (g *GroupRecovery) discard(replicas []candidate, survivor candidate) {
	for _, c := range replicas {
		switch {
		case c.cannotSurvive() && (c.Cluster != survivor.Cluster || c.compareLog(survivor) > 0):
			g.addWarning(fmt.Sprintf("the replica on %s is left as it is: %v, but it may have acknowledged entries that %s lacks: "+
				"read its log, and then delete it", c.ID, c.findings().Check(finding.Recovery), survivor.ID))
		case c.findings().Bars(finding.Deletion):
			g.addWarning(fmt.Sprintf("the replica on %s is left as it is: %v, so its state may be better than that on %s: "+
				"save that state, and then delete the replica", c.ID, c.findings().Check(finding.Deletion), survivor.ID))
		case !c.Witness && LacksSnapshot(survivor.Survivor) && !LacksSnapshot(c.Survivor):
			g.addWarning(fmt.Sprintf("the replica on %s is left as it is, because %s has no snapshot to start from: delete it once the group serves", c.ID, survivor.ID))
		case !c.Witness && c.CommitIndex+1 < survivor.firstNeeded():
			g.addWarning(fmt.Sprintf("the replica on %s is left as it is, because its state could not replace that on %s, should that be lost: "+
				"delete it once the group serves", c.ID, survivor.ID))
		case c.firstRetained() < survivor.firstRetained():
			g.addWarning(fmt.Sprintf("the replica on %s is left as it is: it retains the entries from %d for a reader, and %s does not: "+
				"read its log, and then delete it", c.ID, c.RetainedFrom, survivor.ID))
		default:
			g.Discards = append(g.Discards, c.ID)
		}
	}
}

func (g *GroupRecovery) addWarning(text string) {
	g.Warning = strings.TrimPrefix(g.Warning+"; "+text, "; ")
}

func (g *GroupRecovery) recoverFrom(survivor candidate, replicas []candidate) {
	g.Survivor, g.LacksSnapshot = survivor.ID, LacksSnapshot(survivor.Survivor)
	isLater := func(c candidate) bool {
		return !c.findings().Counts(finding.Recovery) && c.Cluster == survivor.Cluster && c.compareLog(survivor) > 0
	}
	if i := slices.IndexFunc(replicas, isLater); i >= 0 {
		g.addWarning(fmt.Sprintf("the replica on %s has a later log, but is not a member, and is left as it is", replicas[i].ID))
	}
	if survivor.OlderCopy {
		g.addWarning(fmt.Sprintf("the directory of %s is an older copy, and may lack acknowledged entries", survivor.ID))
	}
}

func compareBool(a, b bool) int { return cmp.Compare(proto.BoolToUint(a), proto.BoolToUint(b)) }

// spread orders replicas with equal logs, in a way that differs from group to group.
func spread(a, b candidate) int { return cmp.Compare(a.Incarnation, b.Incarnation) }

// isRecoveredFrom reports whether c has a later history of the same bootstrap, and members that are later than
// the last entry of old, an earlier description of the same replica.
func (c candidate) isRecoveredFrom(old candidate) bool {
	return c.hasLaterHistory(old) && old.LastIndex < c.ConfigurationIndex
}

func (c candidate) hasLaterHistory(old candidate) bool {
	return c.members.Founding == old.members.Founding && proto.HistoryOf(c.LastTerm) > proto.HistoryOf(old.Term)
}

// supersedes reports whether c is the survivor of a recovery that has left old behind. Only a replica that could
// not be the survivor may have had a longer log.
func (c candidate) supersedes(old candidate) bool {
	kept := c.members.Gap.After // its index alone may be that of an entry which was never committed
	hasAll := old.LastIndex <= kept.Index && old.LastTerm <= kept.Term
	return c.IsJustRecovered && c.hasLaterHistory(old) && (hasAll || old.cannotSurvive())
}

// hasMajority reports whether one of the replicas can win an election with the votes of the others (thesis §3.6.1).
func hasMajority(replicas []candidate) bool {
	return slices.ContainsFunc(replicas, func(c candidate) bool {
		votes := func(id proto.NodeID) uint64 {
			return proto.BoolToUint(slices.ContainsFunc(replicas, func(voter candidate) bool {
				isCounted := !proto.IncarnationsDiffer(c.members.Incarnation(id), voter.Incarnation)
				return voter.ID == id && voter.Cluster == c.Cluster && isCounted && !voter.cannotVote() && voter.compareLog(c) <= 0
			}))
		}
		return !c.cannotVote() && c.members.Slot(c.ID).Role != proto.Learner && c.members.QuorumValue(votes) > 0
	})
}
