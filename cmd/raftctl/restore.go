package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/raft/raft"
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

func (t *tool) inspectBackup(context.Context) error {
	file, err := t.openInput(t.args[0])
	if err != nil {
		return err
	}
	defer file.Close()
	last, size, err := raft.InspectBackup(backup.Entire{Reader: file})
	if err != nil {
		return t.reportDamage(err)
	}
	return t.printBackup(last, size)
}

func (t *tool) restore(context.Context) error {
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
	return t.printf(object{"id": member.ID}, "Restored. Start %s on %s. Without Config.Join, its Peers must list only itself. %s", member.ID, dir, addTheOthers)
}
