package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/health"
)

// members shows each cluster among the addresses, as its best informed node sees it.
func (t *tool) members(ctx context.Context) error {
	nodes, asked, err := t.findNodes(ctx)
	if err != nil {
		return err
	}
	clusters := byCluster(nodes)
	if len(clusters) == 0 {
		clusters = [][]node{nodes}
	}
	all := []raft.MemberStatus{}
	var rows []row
	var report health.Report
	for _, cluster := range clusters {
		n := bestInformed(cluster)
		var members []raft.MemberStatus
		if err := t.call(ctx, []node{n}, get("/cluster"), &members); err != nil {
			return err
		}
		report = health.Of(n.status, members, n.options)
		all, rows = append(all, members...), slices.Concat(rows, []row{{}}, memberTable(members, report))
	}
	if err := t.print(all, rows[1:]...); err != nil {
		return err
	}
	for _, n := range asked {
		if n.err != nil {
			t.warnf("%s does not answer as an admin handler, so its cluster is not known.", n.host())
		}
	}
	switch {
	case len(clusters) > 1:
		return failf(exitUnhealthy, "%s. Keep one, and let the other nodes join it with empty directories", describeClusters(clusters))
	case len(nodes) > 1 && !nodes[0].runs():
		return failf(exitUnhealthy, `all these nodes have stopped: start them or, if a majority is lost for good, see "raftctl help recover"`)
	case !report.AllServe:
		return failf(exitUnhealthy, "%s: %s. %s", report.State, report.Headline, report.Advice)
	default:
		return nil
	}
}

// memberTable has a short row for each member, and below them a line for each that has more to say.
func memberTable(members []raft.MemberStatus, report health.Report) []row {
	leader := health.Leader(members)
	rows := []row{{"ID", "ADDRESS", "ROLE", "STATE", "TERM", "COMMIT", "APPLIED", "TRAILS BY", "NOTE"}}
	var details []row
	for _, m := range members {
		s, unready := m.Status, report.Unready[m.Member.ID]
		r, trails, note := row{m.Member.ID, m.Member.Address, m.Member.Role}, "", ""
		if leader.ID != "" {
			trails = fmt.Sprint(leader.CommitIndex - min(s.CommitIndex, leader.CommitIndex))
		}
		if unready != "" {
			note = "not ready"
		}
		switch {
		case health.IsEmpty(m):
			r = append(r, "no data", "", "", "", "")
		case m.Err != nil:
			r = append(r, "no answer", "", "", "", "")
		case health.HasStopped(s):
			r = append(r, "stopped", s.Term, s.CommitIndex, s.AppliedIndex, trails)
		default:
			r = append(r, s.Role, s.Term, s.CommitIndex, s.AppliedIndex, trails)
		}
		rows = append(rows, append(r, note))
		details = append(details, detailRows(m.Member.ID, cmp.Or(unready, s.Reason))...)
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
