package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raft/raft"
)

// deleteReplica deletes the log and the keys of a replica that its group has removed. After an error, repeat the call.
// After a crash, the next start does.
func (s *server) deleteReplica(ctx context.Context, group raft.GroupID) error {
	s.deleting.Lock()
	defer s.deleting.Unlock()
	if s.stopped {
		return raft.ErrStopped
	}
	if err := s.store.beginDeletion(group); err != nil {
		return err
	}
	if err := s.deleteLog(ctx, group); err != nil {
		return err
	}
	return s.store.endDeletion(group)
}

// deleteLog stops a replica, and deletes what the host has stored for it.
func (s *server) deleteLog(ctx context.Context, group raft.GroupID) error {
	for {
		if node, ok := s.host.Node(group); ok {
			if err := node.Stop(ctx); err != nil {
				return err
			}
		}
		if err := s.host.Delete(ctx, group); !errors.Is(err, raft.ErrDataDirInUse) {
			return err
		}
		select { // the host is opening the replica, because a leader has asked for it
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// resumeDeletions goes by the marks. Keys without a replica are no proof of a deletion, because the host may have
// been started without its directory, and the group then still counts on them.
func (s *server) resumeDeletions(ctx context.Context) error {
	groups, err := s.store.deletions()
	if err != nil {
		return err
	}
	for _, group := range groups {
		if err := s.deleteReplica(ctx, group); err != nil {
			return fmt.Errorf("resume the deletion of group %d: %w", group, err)
		}
	}
	return nil
}
