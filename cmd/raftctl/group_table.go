package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/health"
)

// defaultRows is how many groups a table has without -n.
const defaultRows = 40

// usualVoters is the fewest with which a group outlasts a failure.
const usualVoters = 3

func (t *tool) printGroups(look groupsLook) error {
	reports, limit := look.reports, t.limit
	if !t.given["n"] && t.output == "table" {
		limit = defaultRows
	}
	counts := map[raft.GroupState]int{}
	for _, r := range reports {
		counts[r.State]++
	}
	summary := describeStates(counts)
	if limit > 0 && limit < uint64(len(reports)) {
		reports, summary = reports[:limit], fmt.Sprintf("%s. These are the first %d: -n 0 shows all", summary, limit)
	}
	rows := []row{{"GROUP", "STATE", "HOST", "LEADER", "VOTERS", "TERM", "APPLIED", "SIZE", "ENTRIES/S", "READS/S", "ASLEEP", "REASON"}}
	firstWith := map[string]raft.GroupID{}
	for _, r := range reports {
		reason := health.FirstLine(r.Reason)
		if first, isRepeated := firstWith[reason]; isRepeated {
			reason = fmt.Sprint("as for group ", first)
		} else if reason != "" {
			firstWith[reason] = r.Group
		}
		rows = append(rows, row{r.Group, r.State, r.Host, r.Leader, r.describeVoters(), r.Term, r.AppliedIndex, r.describeSize(),
			r.EntriesPerSecond, r.ReadsPerSecond, r.Asleep, reason})
	}
	for _, line := range groupTransferLines(look.transfers, limit) {
		rows = append(rows, row{"Transfer: " + line})
	}
	if len(look.spares) > 0 {
		rows = append(rows, row{fmt.Sprintf(`Without replicas: %s. "raftctl rebalance" gives a new host its share.`, joinIDs(look.spares))})
	}
	return t.print(append([]groupReport{}, reports...), append(rows, row{"Groups: " + summary + "." + remarksOn(look.reports)})...)
}

// remarksOn says what the states of the replicas do not tell about their groups.
func remarksOn(reports []groupReport) (text string) {
	var serving, down, few int
	for _, r := range reports {
		switch {
		case r.Serves && (r.State == raft.GroupLeaderless || r.State == raft.GroupStopped):
			serving++
		case !r.Serves && health.IsTroubled(r.GroupStatus):
			down++
		}
		if len(r.Voters) > 0 && len(r.Voters) < usualVoters {
			few++
		}
	}
	if serving > 0 {
		text += fmt.Sprintf(" Other hosts have a leader for %d of the stopped and leaderless ones.", serving)
	}
	if down > 0 {
		text += fmt.Sprintf(` No host has a leader for %d: if hosts are lost for good, see "raftctl help recover".`, down)
	}
	if few > 0 {
		text += fmt.Sprintf(" %d have fewer than %d voters: -sort voters lists them first.", few, usualVoters)
	}
	return text + remarksOnCopies(reports)
}

func joinIDs(ids []raft.NodeID) string {
	words := make([]string, len(ids))
	for i, id := range ids {
		words[i] = string(id)
	}
	return strings.Join(words, ",")
}

func describeStates(counts map[raft.GroupState]int) string {
	var parts []string
	byUrgency := func(a, b raft.GroupState) int { return cmp.Compare(health.Urgency(a), health.Urgency(b)) }
	for _, state := range slices.SortedFunc(maps.Keys(counts), byUrgency) {
		parts = append(parts, fmt.Sprint(counts[state], " ", state))
	}
	return cmp.Or(strings.Join(parts, ", "), "none")
}
