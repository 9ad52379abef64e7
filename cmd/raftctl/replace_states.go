package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/recovery"
)

// replaceStates restores each backup of a set into its group.
func (t *tool) replaceStates(ctx context.Context) error {
	if group := raft.GroupID(t.group); t.given["group"] {
		if t.only != nil {
			return failf(exitUsage, "both -group and -only choose groups: give one of them")
		}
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
	s, err := t.findHosts(ctx)
	if err != nil {
		return err
	}
	defer t.warnOfSkipped()
	if s.hasFleet {
		return notRestored(errors.New(`these hosts are a fleet, whose catalog must not be replaced: see "raftctl help restore"`))
	}
	if missing := without(groupsOf(backups), s.groups()); len(missing) > 0 {
		return notRestored(fmt.Errorf(`no host has %s: leave that out with -except, and see "raftctl help restore"`, describeGroups(missing)))
	}
	if foreign := s.foreignGroups(backups); len(foreign) > 0 && !t.force {
		return notRestored(fmt.Errorf("the backups of %s are from other clusters, or from before a restore or a recovery: accept that with -force", describeGroups(foreign)))
	}
	if witnessed := slices.DeleteFunc(groupsOf(backups), func(group raft.GroupID) bool { return !s.hasWitness(group) }); len(witnessed) > 0 {
		return notRestored(fmt.Errorf("there is a witness in %s: leave that out with -except, or %s", describeGroups(witnessed), restoreWithoutWitness))
	}
	plan := []row{{"The backups are intact: " + describeSet(backups) + "."}, s.describe(),
		{"The states of these groups are replaced on all members, and their sessions end. Acknowledged commands that are not in the backups are lost."}}
	if err := t.confirm(plan, "replace the states"); err != nil {
		return err
	}
	ctx, stop := t.untilSignal(ctx)
	defer stop()
	err = recovery.Each(ctx, len(backups), int(t.parallel), t.progress("groups restored"), func(ctx context.Context, i int) error {
		err := t.replaceStateOf(ctx, s, backups[i])
		for end := time.Now().Add(t.timeout); mayPass(err) && time.Now().Before(end) && pause(ctx, roundPause); {
			err = t.replaceStateOf(ctx, s, backups[i])
		}
		if err != nil {
			return fmt.Errorf("group %d: %w", backups[i].Group, err)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("%w. Some groups may have the states of their backups: keep the clients away, and repeat the command", err)
	}
	return t.printf(object{"groups": groupsOf(backups)}, "The states of the backups are in %s.", describeGroups(groupsOf(backups)))
}

// mayPass reports whether a restore has changed nothing, only because the leader or the members were changing.
func mayPass(err error) bool {
	return isUnavailable(err) || errors.Is(err, raft.ErrChangeInProgress)
}

// hasWitness reports whether the leader of a group has a witness among its members. A removed replica may not know better.
func (s survey) hasWitness(group raft.GroupID) bool {
	return slices.ContainsFunc(s.replicas[group], func(r replica) bool { return r.Leader == r.host && r.Witness != "" })
}

// foreignGroups returns those whose backups have another fingerprint than their members.
func (s survey) foreignGroups(backups []recovery.GroupBackup) (groups []raft.GroupID) {
	for _, b := range backups {
		if slices.ContainsFunc(s.replicas[b.Group], func(r replica) bool { return r.isMember() && differ(r.Fingerprint, b.Info.Fingerprint) }) {
			groups = append(groups, b.Group)
		}
	}
	return groups
}

func (t *tool) replaceStateOf(ctx context.Context, s survey, b recovery.GroupBackup) error {
	file, err := recovery.OpenGroupBackup(b)
	if err != nil {
		return err
	}
	defer file.Close()
	one, err := t.forGroup(ctx, s, b.Group)
	if err == nil {
		one.nodes, err = one.changeTargets(ctx)
	}
	if err != nil {
		return err
	}
	return one.restoreOnLeader(ctx, file)
}
