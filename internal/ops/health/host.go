package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/raft/raft"
)

// GroupStates lists the states of a replica, the most urgent first.
var GroupStates = []raft.GroupState{
	raft.GroupStopped, raft.GroupUnready, raft.GroupLeaderless, raft.GroupDegraded, raft.GroupJoining, raft.GroupRemoved, raft.GroupHealthy,
}

// Urgency returns the place of a state in GroupStates. A state of a later release comes first.
func Urgency(state raft.GroupState) int { return slices.Index(GroupStates, state) }

// IsTroubled reports whether a replica needs an operator, or will if its state lasts.
func IsTroubled(g raft.GroupStatus) bool { return Urgency(g.State) <= Urgency(raft.GroupDegraded) }

// Load returns the entries and the reads of a replica in a second.
func Load(g raft.GroupStatus) float64 { return g.EntriesPerSecond + g.ReadsPerSecond }

// FirstLine cuts a reason before its stack trace.
func FirstLine(reason string) string {
	if line, _, hasMore := strings.Cut(reason, "\n"); hasMore {
		return line + " ..."
	}
	return reason
}

// CountStates counts the replicas in each state.
func CountStates(groups []raft.GroupStatus) map[raft.GroupState]int {
	counts := map[raft.GroupState]int{}
	for _, g := range groups {
		counts[g.State]++
	}
	return counts
}

// OfHost returns the report of a host. It is down if none of its groups has a leader.
func OfHost(o raft.HostOverview) Report {
	s, counts := o.Status, CountStates(o.Groups)
	var absent []raft.NodeID
	for _, p := range s.Peers {
		if p.Absent {
			absent = append(absent, p.ID)
		}
	}
	share := func(state raft.GroupState, singular, plural string) string {
		if counts[state] == 1 {
			plural = singular
		}
		return fmt.Sprintf("%d of %d groups %s", counts[state], len(o.Groups), plural)
	}
	r := Report{State: Degraded, Advice: "If it lasts, read the reasons of the first groups."}
	switch unready := o.Readiness.Err(); {
	case o.Readiness[0].Failure != "":
		return Report{State: Down, Headline: fmt.Sprintf("%s does not run", s.ID), Advice: "The groups may be fine: ask another host. Here " + o.Readiness[0].Failure + "."}
	case len(o.Groups) == 0:
		r.Headline, r.Advice = fmt.Sprintf("%s has no replicas", s.ID), "Create groups, or add it to some. If it has lost its data, check that the other hosts reach it."
	case counts[raft.GroupLeaderless] > 0:
		r.Headline = share(raft.GroupLeaderless, "has", "have") + " no leader"
	case counts[raft.GroupStopped] > 0:
		stopped := groupsWhere(o, func(g raft.GroupStatus) bool { return g.State == raft.GroupStopped })
		r.Headline = fmt.Sprintf("the replica has stopped on %s, in %s", s.ID, nameGroups(stopped))
		r.Advice = "Read why each has stopped. Remove and delete it, or start it again with " + command("replica start", s.ID, fmt.Sprint(stopped[0]))
	case counts[raft.GroupUnready] > 0:
		r.Headline = share(raft.GroupUnready, "is", "are") + " not ready on " + string(s.ID)
	case counts[raft.GroupDegraded] > 0:
		r.Headline = share(raft.GroupDegraded, "needs", "need") + " attention"
	case unready != nil:
		r.Headline, r.Advice = fmt.Sprintf("%s is not ready", s.ID), "This check fails: "+FirstLine(unready.Error())+"."
	default:
		return Report{State: Healthy, Headline: share(raft.GroupHealthy, "is", "are") + " ready", AllServe: true}
	}
	if n := CountCopies(o).OneCopy; n > 0 {
		r.Headline += fmt.Sprintf(", and the state of %d has one copy", n)
	}
	if own := adviceForGroups(o); len(absent) > 0 {
		r.Advice = strings.TrimSpace(own + " " + fmt.Sprintf(silenceAdvice, list(absent)))
	} else {
		r.Advice = cmp.Or(own, r.Advice)
	}
	if len(absent) > 0 && counts[raft.GroupLeaderless] > 0 {
		r.Advice += ` If they are lost for good, see "raftctl help recover".`
	}
	r.Advice += " Stop no other host meanwhile."
	if len(o.Groups) > 0 && !slices.ContainsFunc(o.Groups, func(g raft.GroupStatus) bool { return g.Leader != "" }) {
		r.State = Down
	}
	return r
}
