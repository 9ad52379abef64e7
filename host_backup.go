package raft

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raft/raft/internal/engine"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
	"github.com/raft/raft/internal/recovery"
)

// GroupBackup is one file in a set of backups. A set is a directory with a backup of each group, listed in manifest.json.
type GroupBackup struct {
	Group GroupID    `json:"group"`
	File  string     `json:"file"`            // its path
	Info  BackupInfo `json:"backup,omitzero"` // as the manifest has it; zero without a manifest
}

// Backup writes a set of backups to dir, with one for each group that has this host as a member. Each has all writes that were
// acknowledged before the call. They are not of one moment. If groups are spread over more hosts, back up each host, or use
// "raftctl backup", which takes each group once. The set lacks the groups in which this host is the witness.
//
// dir is created if needed. A set that it has is replaced only once the new one is complete and checked, so after an error or
// a crash the call may be repeated.
//
// The error matches [fs.ErrExist], and the earlier set stays, if that is newer, is of another cluster, is from before a recovery,
// or has a group that this host has lost. To insist, remove its manifest.json. It matches too if dir lies in a data directory.
// An earlier backup is removed only if the new one is proven to continue it. Otherwise it moves into a directory such as
// dir/kept-1. Those of groups that the host has deleted or left stay in dir, unlisted.
//
// Backup waits for a group without a leader. It waits for 10 s by default (20 election timeouts) while the host may lack a replica,
// as after its start or the loss of its disk, and then fails with [ErrNotAccepted]. It fails with [ErrStopped] if a replica has
// stopped, and with [ErrDiverged] if one has diverged, or the states of its group differ and no majority agrees.
// The error matches [ErrNoData] if there is no group, and [ErrDataDirInUse] while another backup writes to dir. If the host
// has only witnesses, it matches both ErrNoData and [ErrWitness].
func (h *Host) Backup(ctx context.Context, dir string) ([]GroupBackup, error) {
	groups, isLeftOut, err := h.groupsToBackUp(ctx)
	if err != nil {
		return nil, err
	}
	w := recovery.SetWriter{Groups: groups, IsLeftOut: isLeftOut}
	w.Take = func(ctx context.Context, group GroupID, file *recovery.Draft) error {
		n, ok := h.Node(group)
		if !ok {
			return fmt.Errorf("%w: its replica could not be opened", ErrStopped)
		}
		return n.replica.BackupCurrent(ctx, file)
	}
	backups, _, err := w.Write(ctx, dir)
	if errors.As(err, new(recovery.RefusedError)) {
		err = fmt.Errorf("%w; if that is intended, name another directory, or remove its %s, which loses no backup", err, recovery.ManifestName)
	}
	return convertAll(backups, publicBackup), err
}

// completeTimeouts is for how many election timeouts a call on all groups waits until the host has them all.
const completeTimeouts = 20

// groupsToBackUp waits until the host knows that it lacks no group.
func (h *Host) groupsToBackUp(ctx context.Context) (groups []GroupID, isLeftOut func(GroupID) bool, err error) {
	o := h.engine.Overview(proto.ReadyOptions{})
	for end := time.Now().Add(completeTimeouts * h.config.ElectionTimeout); o.Findings.Bars(finding.Backups) && time.Now().Before(end); {
		if err := h.engine.Pause(ctx); err != nil {
			return nil, nil, fmt.Errorf("%w: host %s may lack groups: %v", err, h.config.ID, o.Findings.Check(finding.Backups))
		}
		o = h.engine.Overview(proto.ReadyOptions{})
	}
	return o.GroupsToBackUp(h.config.ID, h.engine.Shared())
}

// ReadBackupSet lists the backups of the set in dir, sorted by group. It reads only the manifest. If dir has none, it lists the
// files that are named after a group, such as 7 or 7.backup, so backups that were taken one by one can be restored together.
//
// The error matches [ErrCorrupt] if the set was interrupted or its manifest is damaged, and [ErrNoData] if there is no backup.
func ReadBackupSet(dir string) ([]GroupBackup, error) {
	backups, err := recovery.ReadSet(dir)
	return convertAll(backups, publicBackup), err
}

// VerifyBackupSet is [ReadBackupSet], and also reads and checks each backup. If one is missing, damaged, or not the one that
// the manifest lists, the error matches [ErrCorrupt].
func VerifyBackupSet(ctx context.Context, dir string) ([]GroupBackup, error) {
	backups, err := recovery.ReadSet(dir)
	if err != nil {
		return nil, err
	}
	err = recovery.Each(ctx, len(backups), 1, nil, func(_ context.Context, i int) (err error) {
		backups[i].Info, err = recovery.CheckGroupBackup(backups[i])
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("raft: cannot verify the set of backups in %s: %w", dir, err)
	}
	return convertAll(backups, publicBackup), nil
}

// RestoreHost makes each backup a new group in the directory of a host that is not running, as [RestoreBackup] does for a
// node. member is that host, and the only member of these groups. Restore each group on one host only, and add the other hosts
// to it afterwards. backups are those of [ReadBackupSet], or some of them.
//
// hostDir is created if needed. It may have replicas of other groups. If a [DurableStateMachine] has a state of a restored
// group, the next start has HostConfig.Open discard that. If it is newer than the backup, that needs the earlier deletion of the
// host's replica. Otherwise the state stays, and the restored replica stops with [ErrOtherDisk].
//
// After an error or a crash, repeat the call. It also succeeds if the restore was complete, unless the host has run since. A host
// that starts during an unfinished restore counts these groups as stopped, and bootstraps none of them.
//
// The error matches
//   - [ErrCorrupt] if a backup is missing or damaged, is of another group, or is not the one that the manifest lists;
//   - [fs.ErrExist] if the host has a replica of one of the groups, or hostDir is the directory of a plain node;
//   - [ErrInvalidChange] if hostDir belongs to another host, two backups are of one group, or their cluster names differ;
//   - [ErrDataDirInUse] if the host is running, and [ErrDiskFull] if the groups do not fit.
func RestoreHost(ctx context.Context, hostDir string, member Member, backups []GroupBackup) error {
	r := recovery.HostRestore{Member: proto.Member(member), Backups: convertAll(backups, GroupBackup.internal), Draw: engine.RandomOdd}
	return r.Into(ctx, hostDir)
}
