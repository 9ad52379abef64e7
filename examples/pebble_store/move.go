package main

import (
	"context"

	"github.com/raft/raft"
)

// move replaces one voter of a group by another. Call it on a host that keeps its replica, and repeat it after an
// error. Once it has succeeded, call deleteReplica on the old host.
func (s *server) move(ctx context.Context, group raft.GroupID, from raft.NodeID, to raft.Member) error {
	node, ok := s.host.Node(group)
	if !ok {
		return errNoReplica
	}
	return node.ReplaceMember(ctx, from, to)
}
