package main

import (
	"context"
	"strconv"

	"github.com/raft/raft"
)

func (t *tool) adopt(context.Context) error {
	dir, hostDir := t.args[0], t.args[1]
	group, err := strconv.ParseUint(t.args[2], 10, 64)
	if err != nil {
		return failf(exitUsage, "the group is %q: want a number", t.args[2])
	}
	if err := raft.AdoptDataDir(hostDir, dir, raft.GroupID(group)); err != nil {
		return err
	}
	return t.printf(object{"group": group}, "Adopted. Group %d starts with the host in %s, and no node starts on %s.", group, hostDir, dir)
}
