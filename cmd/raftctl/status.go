package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/raft/raft"
)

func (t *tool) status(ctx context.Context) error {
	if err := t.findNodes(ctx); err != nil {
		return err
	}
	defer t.warnOfSkipped()
	if t.usable()[0].isHost {
		return t.hostStatus(ctx)
	}
	s, err := t.chooseStatus(ctx)
	if err != nil {
		return err
	}
	unready := s.Readiness(t.usable()[0].options).Err()
	rows := []row{
		{"Node", s.ID}, {"State", s.Role}, {"Term", s.Term}, {"Leader", s.Leader}, {"Ready", unready == nil}, {"Cluster", s.Fingerprint},
		{"First index", s.FirstIndex}, {"Last index", s.LastIndex}, {"Durable index", s.DurableIndex},
		{"Commit index", s.CommitIndex}, {"Applied index", s.AppliedIndex}, {"Snapshot index", s.SnapshotIndex},
	}
	if s.ApplicationVersion != "" {
		rows = append(rows, row{"Application", s.ApplicationVersion})
	}
	rows = slices.Concat(rows, memberRows(s.Members), copyRows(s), nodeTransferRows(s))
	for _, p := range s.Peers {
		if p.Trouble != "" {
			rows = append(rows, row{"Trouble", string(p.ID) + ": " + p.Trouble})
		}
	}
	if s.Scrub != nil && s.Scrub.Found != "" {
		rows = append(rows, row{"Damage", s.Scrub.Found})
	}
	if len(s.Causes) > 0 {
		rows = append(rows, row{"Causes", s.Causes}, row{"Reason", s.Reason})
	}
	switch err := t.print(s, rows...); {
	case err != nil:
		return err
	case slices.Contains(s.Causes, raft.CauseNoLeader):
		return failf(exitUnhealthy, "%s knows no leader", s.ID)
	case unready != nil:
		return failf(exitUnhealthy, "%s is not ready: %w", s.ID, unready)
	case len(s.OtherCluster) > 0:
		return failf(exitUnhealthy, "%v of the Peers of %s belong to another cluster", s.OtherCluster, s.ID)
	default:
		return nil
	}
}

// chooseStatus returns the status of the member that the argument names, or else of the first running node.
// A node without a leader is not chosen while an earlier address is still slow.
func (t *tool) chooseStatus(ctx context.Context) (s raft.Status, err error) {
	if len(t.args) > 0 {
		for {
			if s, err = t.statusOf(ctx, t.usable(), raft.NodeID(t.args[0])); err == nil || !t.awaitSlow(ctx) {
				return s, err
			}
		}
	}
	isSlowFirst := func() bool {
		i := slices.IndexFunc(t.all, func(n node) bool { return n.isRunning() || n.isSlow() })
		return i >= 0 && t.all[i].isSlow()
	}
	for !t.usable()[0].hasLeader() && isSlowFirst() && t.awaitSlow(ctx) {
	}
	err = t.call(ctx, t.usable(), get("/status"), &s)
	return s, err
}

// statusOf returns the status of a member, whose own handler need not be among the addresses.
func (t *tool) statusOf(ctx context.Context, nodes []node, id raft.NodeID) (s raft.Status, err error) {
	if i := slices.IndexFunc(nodes, func(n node) bool { return n.status.ID == id }); i >= 0 {
		return nodes[i].status, nil
	}
	members, err := t.clusterStatus(ctx, bestInformed(nodes))
	switch i := slices.IndexFunc(members, func(m raft.MemberStatus) bool { return m.Member.ID == id }); {
	case err != nil:
		return s, err
	case i < 0:
		return s, fmt.Errorf(`there is no member %q: see "raftctl members", and give addresses with -addr`, id)
	case members[i].Err != nil:
		return s, failf(exitUnhealthy, "no answer from %s: %w", id, members[i].Err)
	default:
		return members[i].Status, nil
	}
}

func memberRows(members []raft.Member) (rows []row) {
	for _, m := range members {
		text := fmt.Sprintf("%s at %s, %s", m.ID, m.Address, describeRole(m))
		if m.Priority > 0 {
			text += fmt.Sprint(", priority ", m.Priority)
		}
		if len(m.Metadata) > 0 {
			text += fmt.Sprintf(", metadata %q", m.Metadata)
		}
		rows = append(rows, row{"Member", text})
	}
	return rows
}
