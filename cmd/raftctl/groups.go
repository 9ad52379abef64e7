package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/health"
)

// defaultRows is how many groups a table has without -n.
const defaultRows = 40

// groupReport is the replica of a group that is worst off.
type groupReport struct {
	raft.GroupStatus
	Host raft.NodeID `json:"host"`

	Transfers []health.Transfer `json:"transfers,omitempty"` // of all hosts, in place of those of this replica

	place int // in the overview of that host, which begins with the most urgent
}

func (r groupReport) compare(other groupReport) int {
	return cmp.Or(cmp.Compare(health.Urgency(r.State), health.Urgency(other.State)), cmp.Compare(r.place, other.place), cmp.Compare(r.Group, other.Group))
}

func (t *tool) groups(ctx context.Context) error {
	if err := t.findNodes(ctx); err != nil {
		return err
	}
	defer t.warnOfSkipped()
	hosts, problems, err := t.gatherHosts(ctx)
	if err != nil {
		return err
	}
	transfers := health.Distinct(health.TransfersOfHosts(hosts...))
	reports := groupReports(hosts, transfers)
	counts := map[raft.GroupState]int{}
	for _, r := range reports {
		counts[r.State]++
	}
	if len(reports) > 0 && health.IsTroubled(reports[0].GroupStatus) {
		problems = append(problems, "not all groups are healthy")
	}
	if err := t.printGroups(reports, transfers, describeStates(counts)); err != nil || len(problems) == 0 {
		return err
	}
	return failf(exitUnhealthy, "%s", strings.Join(problems, "; "))
}

// gatherHosts returns the overview of each host, and what is wrong with the hosts.
func (t *tool) gatherHosts(ctx context.Context) (hosts []raft.HostOverview, problems []string, err error) {
	if len(t.usable()) < len(t.all) {
		problems = append(problems, "not all addresses answer")
	}
	for _, host := range t.usable() {
		o, err := t.overviewOf(ctx, host)
		if err != nil {
			return nil, nil, err
		}
		if o.Readiness.Err() != nil {
			problems = append(problems, fmt.Sprintf("%s is not ready", o.Status.ID))
		}
		hosts = append(hosts, o)
	}
	return hosts, problems, nil
}

// groupReports returns a report for each group, the most urgent first.
func groupReports(hosts []raft.HostOverview, transfers []health.Transfer) []groupReport {
	worst, byGroup := map[raft.GroupID]groupReport{}, map[raft.GroupID][]health.Transfer{}
	for _, t := range transfers {
		byGroup[t.Group] = append(byGroup[t.Group], t)
	}
	for _, o := range hosts {
		for place, g := range o.Groups {
			r := groupReport{GroupStatus: g, Host: o.Status.ID, Transfers: byGroup[g.Group]}
			if health.IsTroubled(g) {
				r.place = place
			}
			if known, ok := worst[g.Group]; !ok || r.compare(known) < 0 {
				worst[g.Group] = r
			}
		}
	}
	return slices.SortedFunc(maps.Values(worst), groupReport.compare)
}

func (t *tool) printGroups(reports []groupReport, transfers []health.Transfer, summary string) error {
	limit := t.limit
	if !t.given["n"] && t.output == "table" {
		limit = defaultRows
	}
	if limit > 0 && limit < uint64(len(reports)) {
		reports, summary = reports[:limit], fmt.Sprintf("%s. These are the first %d: -n 0 shows all", summary, limit)
	}
	rows := []row{{"GROUP", "STATE", "HOST", "LEADER", "TERM", "APPLIED", "ENTRIES/S", "ASLEEP", "REASON"}}
	for _, r := range reports {
		rows = append(rows, row{r.Group, r.State, r.Host, r.Leader, r.Term, r.AppliedIndex, r.EntriesPerSecond, r.Asleep, r.Reason})
	}
	for _, line := range groupTransferLines(transfers, limit) {
		rows = append(rows, row{"Transfer: " + line})
	}
	return t.print(append([]groupReport{}, reports...), append(rows, row{"Groups: " + summary + "."})...)
}

func describeStates(counts map[raft.GroupState]int) string {
	var parts []string
	byUrgency := func(a, b raft.GroupState) int { return cmp.Compare(health.Urgency(a), health.Urgency(b)) }
	for _, state := range slices.SortedFunc(maps.Keys(counts), byUrgency) {
		parts = append(parts, fmt.Sprint(counts[state], " ", state))
	}
	return cmp.Or(strings.Join(parts, ", "), "none")
}
