package main

import (
	"context"

	"github.com/raft/raft"
)

// write executes a command at most once, and returns its response. It retries until ctx ends.
func (s *server) write(ctx context.Context, group raft.GroupID, c command) ([]byte, error) {
	node, ok := s.host.Node(group)
	if !ok {
		return nil, errNoReplica
	}
	result, err := node.Execute(ctx, c.encode())
	return result.Response, err
}
