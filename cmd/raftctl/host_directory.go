package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/recovery"
)

// readHost describes the directory of a stopped host.
func (t *tool) readHost(ctx context.Context, dir string, more ...recovery.Inspection) (recovery.HostSurvivor, error) {
	s, err := recovery.InspectHost(ctx, dir, t.progress("groups read"), more...)
	if errors.Is(err, raft.ErrCorrupt) {
		err = fmt.Errorf(`%w. With Config.Repair the host starts, and other members repair it. If no other has a group, `+
			`"%s" makes a backup from its newest good snapshot`, err, suggest("salvage", []string{filepath.Join(dir, "groups", "N"), "FILE"}))
	}
	return s, err
}

// inspectHosts lists the replicas of each directory. Its JSON is what "recover" takes for a host on another machine.
func (t *tool) inspectHosts(ctx context.Context) (damage error) {
	for _, dir := range t.args {
		s, err := t.readHost(ctx, dir)
		if err != nil {
			return err
		}
		rows := []row{{"HOST", "GROUP", "CLUSTER", "LAST TERM", "LAST INDEX", "COMMIT INDEX", "SNAPSHOT", "MEMBERS", "NOTE"}}
		for _, r := range s.Replicas {
			var ids []raft.NodeID
			for _, m := range r.Members {
				ids = append(ids, m.ID)
			}
			rows = append(rows, row{s.Host, r.Group, fmt.Sprintf("%.8s", r.Cluster), r.LastTerm, r.LastIndex, r.CommitIndex, r.SnapshotIndex, joinIDs(ids), noteOn(r)})
		}
		if err := t.print(s, append(rows, row{fmt.Sprintf("%s has %d replicas.", s.Host, len(s.Replicas))})...); err != nil {
			return err
		}
		damage = errors.Join(damage, damagedReplicas(s))
	}
	return damage
}

func noteOn(r recovery.ReplicaSurvivor) string {
	switch found := recovery.FindingsOf(r.Survivor); {
	case r.Problem != "":
		return r.Problem
	case found.Set != 0:
		return found.String()
	case recovery.LacksSnapshot(r.Survivor):
		return fmt.Sprintf("no snapshot has the entries before %d", r.FirstIndex)
	default:
		return ""
	}
}

func damagedReplicas(s recovery.HostSurvivor) error {
	var groups []raft.GroupID
	for _, r := range s.Replicas {
		if r.Damaged {
			groups = append(groups, r.Group)
		}
	}
	if len(groups) == 0 {
		return nil
	}
	return failf(exitDamaged, `%s has damage in %s. "raftctl help verify" says what to do`, s.Host, describeGroups(groups))
}

func (t *tool) verifyHost(ctx context.Context) error {
	s, err := t.readHost(ctx, t.args[0], recovery.Thorough...)
	if err != nil {
		return err
	}
	var rows []row
	for _, r := range s.Replicas {
		if r.Problem != "" {
			rows = append(rows, row{fmt.Sprint("group ", r.Group), r.Problem})
		}
	}
	summary := fmt.Sprintf("Verified: %d of the %d replicas of %s have an intact log and intact snapshots.", len(s.Replicas)-len(rows), len(s.Replicas), s.Host)
	if err = damagedReplicas(s); err == nil && len(rows) > 0 {
		err = fmt.Errorf("not all replicas of %s could be verified", s.Host)
	}
	return errors.Join(err, t.print(s, append(rows, row{summary})...))
}
