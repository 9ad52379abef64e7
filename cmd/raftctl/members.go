package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/health"
)

// otherClusterTimeout is how long to wait for a slow address if all members serve and -timeout is not given.
// That address cannot be a frozen member, but it may belong to another cluster.
const otherClusterTimeout = 3 * time.Second

// overview is each cluster among the addresses, as its best informed node sees it.
type overview struct {
	clusters [][]node
	members  []raft.MemberStatus
	rows     []row
	report   health.Report // of the last cluster
}

func (t *tool) members(ctx context.Context) error {
	if err := t.findNodes(ctx); err != nil {
		return err
	}
	defer t.warnOfSkipped()
	o, err := t.overview(ctx)
	for t.awaitSlowIfRelevant(ctx, o, err) {
		o, err = t.overview(ctx)
	}
	if err != nil {
		return err
	}
	if err := t.print(o.members, o.rows[1:]...); err != nil {
		return err
	}
	switch nodes := t.usable(); {
	case len(o.clusters) > 1:
		return failf(exitUnhealthy, "%s. %s", describeClusters(o.clusters), health.KeepOneCluster)
	case len(nodes) > 1 && health.HasStopped(nodes[len(nodes)-1].status):
		return failf(exitUnhealthy, `all these nodes have stopped: start them or, if a majority is lost for good, see "raftctl help recover"`)
	case !o.report.AllServe, o.report.State == health.Down:
		return failf(exitUnhealthy, "%s: %s. %s", o.report.State, o.report.Headline, o.report.Advice)
	default:
		return nil
	}
}

func (t *tool) overview(ctx context.Context) (overview, error) {
	o := overview{clusters: byCluster(t.usable()), members: []raft.MemberStatus{}}
	if len(o.clusters) == 0 {
		o.clusters = [][]node{t.usable()}
	}
	for _, cluster := range o.clusters {
		n := bestInformed(cluster)
		members, err := t.clusterStatus(ctx, n)
		if err != nil {
			return o, err
		}
		o.report = health.Of(n.status, members, n.options, t.chosenGroup())
		table := memberTable(members, o.report)
		if len(members) == 0 {
			table = waitingTable(cluster)
		}
		o.members, o.rows = append(o.members, members...), slices.Concat(o.rows, []row{{}}, table)
	}
	return o, nil
}

// chosenGroup returns nil without -group.
func (t *tool) chosenGroup() *raft.GroupID {
	if !t.given["group"] {
		return nil
	}
	return new(raft.GroupID(t.group))
}

// waitingTable lists nodes that know no members. Together their reasons show which of them differs from the others.
func waitingTable(nodes []node) []row {
	rows, details := []row{{"ID", "HANDLER", "STATE"}}, []row{{}}
	for _, n := range nodes {
		state := "in no cluster"
		if n.err != nil {
			continue
		} else if health.HasStopped(n.status) {
			state = "stopped"
		}
		rows, details = append(rows, row{n.status.ID, n.host(), state}), append(details, detailRows(n.status.ID, n.status.Reason)...)
	}
	return append(rows, details...)
}

// clusterStatus returns the statuses of all members, as n collects them.
func (t *tool) clusterStatus(ctx context.Context, n node) (members []raft.MemberStatus, err error) {
	err = t.call(ctx, []node{n}, get("/cluster"), &members)
	return members, err
}

// awaitSlowIfRelevant calls awaitSlow if a slow address could change the verdict.
func (t *tool) awaitSlowIfRelevant(ctx context.Context, o overview, err error) bool {
	switch {
	case len(o.clusters) > 1:
		return false
	case err != nil, o.report.State == health.Down, o.report.AllServe && t.given["timeout"]:
		return t.awaitSlow(ctx)
	default:
		ctx, cancel := context.WithTimeout(ctx, otherClusterTimeout)
		defer cancel()
		return o.report.AllServe && t.awaitSlow(ctx)
	}
}

// memberTable returns a short row for each member, followed by lines with their reasons, transfers and damage.
func memberTable(members []raft.MemberStatus, report health.Report) []row {
	leader := health.Leader(members)
	rows := []row{{"ID", "ADDRESS", "ROLE", "STATE", "TERM", "COMMIT", "APPLIED", "TRAILS BY", "NOTE"}}
	var details []row
	for _, m := range members {
		s, unready := m.Status, report.Unready[m.Member.ID]
		r, trails, notes := row{m.Member.ID, m.Member.Address, describeRole(m.Member)}, "", copyNotes(s)
		if leader.ID != "" {
			trails = fmt.Sprint(leader.CommitIndex - min(s.CommitIndex, leader.CommitIndex))
		}
		if unready != "" {
			notes = slices.Insert(notes, 0, "not ready")
		}
		switch {
		case health.IsEmpty(m):
			r = append(r, "no data", "", "", "", "")
		case errors.Is(m.Err, raft.ErrStopped):
			r = append(r, "stopped", "", "", "", "")
		case m.Err != nil:
			r = append(r, "no answer", "", "", "", "")
		case health.HasStopped(s):
			r = append(r, "stopped", s.Term, s.CommitIndex, s.AppliedIndex, trails)
		default:
			r = append(r, s.Role, s.Term, s.CommitIndex, s.AppliedIndex, trails)
		}
		rows = append(rows, append(r, strings.Join(notes, ", ")))
		details = append(details, detailRows(m.Member.ID, cmp.Or(unready, s.Reason))...)
		for _, line := range transfersTo(m.Member.ID, members) {
			details = append(details, detailRows(m.Member.ID, line)...)
		}
		if s.Scrub != nil {
			details = append(details, detailRows(m.Member.ID, s.Scrub.Found)...)
		}
	}
	if len(details) > 0 {
		rows = append(rows, row{})
	}
	return append(rows, details...)
}

// detailRows returns a line for each part of a reason.
func detailRows(id raft.NodeID, reason string) (rows []row) {
	for part := range strings.SplitSeq(reason, "; ") {
		if part != "" {
			rows = append(rows, row{string(id) + ": " + part})
		}
	}
	return rows
}
