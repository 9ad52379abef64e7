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

// Backup writes a set of backups to dir, one for each group in which this host is a member and no witness. Each has all
// writes that were acknowledged before the call, but they are not of one moment. If groups are spread over more hosts,
// back up each host, or use "raftctl backup". Backup waits for groups without a leader.
//
// An earlier set in dir is replaced only once the new one is complete, so the call may be repeated after an error or a
// crash. An earlier backup that the new one is not proven to continue moves to a directory such as dir/kept-1. The
// error matches
//   - [fs.ErrExist] if dir lies in a data directory, or if its set is newer, of another cluster, from before a
//     recovery, or has a group that this host has lost (to insist, remove manifest.json);
//   - [ErrNotAccepted] if the host may still lack a replica after 10 s by default (20 election timeouts);
//   - [ErrStopped] if a replica has stopped, and [ErrDiverged] if one has diverged or its group has no agreed state;
//   - [ErrNoData] if there is no group, together with [ErrWitness] if there are only witnesses;
//   - [ErrDataDirInUse] while another backup writes to dir.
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

// ReadBackupSet lists the backups in the manifest of dir, sorted by group. Without a manifest it lists the files that
// are named after a group, such as 7 or 7.backup. The error matches [ErrCorrupt] if the set was interrupted or its
// manifest is damaged, and [ErrNoData] if there is no backup.
func ReadBackupSet(dir string) ([]GroupBackup, error) {
	backups, err := recovery.ReadSet(dir)
	return convertAll(backups, publicBackup), err
}

// VerifyBackupSet is [ReadBackupSet], and also reads each backup. If one is missing, damaged or not the listed one, the
// error matches [ErrCorrupt].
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

// RestoreHost is [RestoreBackup] for a stopped host: each backup from [ReadBackupSet] becomes a new group in hostDir,
// with member as its only member. Restore each group on one host only, and add the other hosts afterwards. hostDir may
// be missing, or have other groups. After an error or a crash, repeat the call before you start the host.
//
// HostConfig.Open is told to discard the old state of a [DurableStateMachine]. If that state is newer than the backup,
// delete its replica first. Otherwise the state stays, and the restored replica stops with [ErrOtherDisk].
//
// The error matches
//   - [ErrCorrupt] if a backup is missing, damaged, of another group or not the listed one;
//   - [fs.ErrExist] if the host has one of the groups, or hostDir belongs to a plain node;
//   - [ErrInvalidChange] if hostDir belongs to another host, two backups are of one group, or their cluster names
//     differ;
//   - [ErrDataDirInUse] if the host is running, and [ErrDiskFull] if the groups do not fit.
func RestoreHost(ctx context.Context, hostDir string, member Member, backups []GroupBackup) error {
	r := recovery.HostRestore{Member: proto.Member(member), Backups: convertAll(backups, GroupBackup.internal), Draw: engine.RandomOdd}
	return r.Into(ctx, hostDir)
}
