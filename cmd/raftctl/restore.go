package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"

	"github.com/raft/raft"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/store/backup"
)

func (t *tool) openInput(name string) (io.ReadCloser, error) {
	if name == "-" {
		return io.NopCloser(t.stdin), nil
	}
	if info, err := os.Stat(name); err == nil && info.IsDir() {
		return nil, fmt.Errorf(`%s is a directory: want a backup. "raftctl salvage" makes one from the snapshot in a data directory`, name)
	}
	return os.Open(name)
}

// describeFile reads and checks a backup.
func (t *tool) describeFile(name string) (recovery.BackupInfo, error) {
	file, err := t.openInput(name)
	if err != nil {
		return recovery.BackupInfo{}, err
	}
	defer file.Close()
	return recovery.CheckBackup(backup.Entire{Reader: file})
}

func (t *tool) inspectBackup(ctx context.Context) error {
	if isSetArgument(t.args[0]) {
		return t.inspectSet(ctx, true)
	}
	info, err := t.describeFile(t.args[0])
	if err != nil {
		return t.reportDamage(err)
	}
	return t.print(info, row{describeBackup(info)})
}

// restoreSet makes each backup of a set a group of one host.
func (t *tool) restoreSet(ctx context.Context) error {
	ctx, stop := t.untilSignal(ctx)
	defer stop()
	backups, err := t.readSet(t.args[0])
	if err != nil {
		return err
	}
	dir, member := t.args[1], t.member(t.args[2], t.args[3])
	if hasManifest(dir) {
		return fmt.Errorf("%s has a set of backups, and nothing is restored: name the data directory of the host", dir)
	}
	t.warnOfAddress(member.Address)
	r := recovery.HostRestore{Member: proto.Member(member), Backups: backups, Draw: rand.Uint64, Progress: t.progress("groups restored")}
	if err := r.Into(ctx, dir); err != nil {
		return err
	}
	return t.printf(object{"id": member.ID, "groups": groupsOf(backups)}, "Restored %s. Start %s on %s, and restore these groups on no other host. "+
		`Then start the others without replicas of them, and run "raftctl rebalance -voters 3".`, describeSet(backups), member.ID, dir)
}

func (t *tool) restore(ctx context.Context) error {
	if id, address := t.args[2], t.args[3]; isHostPort(id) && !isHostPort(address) {
		return failf(exitUsage, "the ID is %q, and the address is %q: want the ID first", id, address)
	}
	if isSetArgument(t.args[0]) {
		return t.restoreSet(ctx)
	}
	if t.only != nil || t.except != nil {
		return failf(exitUsage, "-only and -except are for a set of backups, and %s is none", t.args[0])
	}
	file, err := t.openInput(t.args[0])
	if err != nil {
		return err
	}
	defer file.Close()
	dir := t.args[1]
	member := t.member(t.args[2], t.args[3])
	t.warnOfAddress(member.Address)
	if err := raft.RestoreBackup(backup.Entire{Reader: file}, dir, member); errors.Is(err, raft.ErrDataDirInUse) {
		return fmt.Errorf("another restore is under way in %s: wait for it to end", dir) // a node's directory is refused as not empty
	} else if err != nil {
		return err
	}
	return t.printf(object{"id": member.ID}, "Restored. Start %s on %s. %s", member.ID, dir, addTheOthers)
}

func isHostPort(text string) bool {
	_, _, err := net.SplitHostPort(text)
	return err == nil
}
