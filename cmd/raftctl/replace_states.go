package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/recovery"
)

// replaceStates restores each backup of a set into its group.
func (t *tool) replaceStates(ctx context.Context) error {
	if group := raft.GroupID(t.group); t.given["group"] {
		t.only = groupList{{group, group}}
		delete(t.given, "group")
	}
	backups, err := t.readSet(t.args[0])
	if err == nil {
		err = t.checkBackups(ctx, backups, recovery.CheckGroupBackup)
	}
	if err != nil {
		return notRestored(err)
	}
	f, err := t.findHosts(ctx)
	if err != nil {
		return err
	}
	defer t.warnOfSkipped()
	running := f.groups()
	if missing := slices.DeleteFunc(groupsOf(backups), func(group raft.GroupID) bool { _, runs := slices.BinarySearch(running, group); return runs }); len(missing) > 0 {
		return notRestored(fmt.Errorf(`no host has %s: leave that out with -except, and see "raftctl help restore"`, describeGroups(missing)))
	}
	plan := []row{{"The backups are intact: " + describeSet(backups) + "."},
		{"The states of these groups are replaced on all members, and their sessions end. Acknowledged commands that are not in the backups are lost."}}
	if err := t.confirm(plan, "replace the states"); err != nil {
		return err
	}
	ctx, stop := t.untilSignal(ctx)
	defer stop()
	err = recovery.Each(ctx, len(backups), int(t.parallel), t.progress("groups restored"), func(ctx context.Context, i int) error {
		if err := t.replaceStateOf(ctx, f, backups[i]); err != nil {
			return fmt.Errorf("group %d: %w", backups[i].Group, err)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("%w. Other groups may have the states of their backups: keep the clients away, and repeat the command", err)
	}
	return t.printf(object{"groups": groupsOf(backups)}, "The states of the backups are in %s.", describeGroups(groupsOf(backups)))
}

func (t *tool) replaceStateOf(ctx context.Context, f fleet, b raft.GroupBackup) error {
	file, err := recovery.OpenGroupBackup(b)
	if err != nil {
		return err
	}
	defer file.Close()
	one, err := t.forGroup(ctx, f, b.Group)
	if err == nil {
		one.nodes, err = one.changeTargets(ctx)
	}
	if err != nil {
		return err
	}
	return one.restoreOnLeader(ctx, file)
}
