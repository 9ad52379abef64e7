package store

import (
	"cmp"
	"context"
	"fmt"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/snapshot"
)

// WriteCheckpoint durably replaces the checkpoint.
func (s *Snapshots) WriteCheckpoint(p proto.Checkpoint) error {
	metadata, err := proto.AppendCheckpoint(&p, nil)
	if err != nil {
		return err
	}
	return s.Files.WriteCheckpoint(FileID(p.EntryID), metadata)
}

// Checkpoint returns the checkpoint, or the zero value if there is none.
func (s *Snapshots) Checkpoint() (proto.Checkpoint, error) {
	id, metadata, err := s.Files.ReadCheckpoint()
	if id.Index == 0 {
		return proto.Checkpoint{}, DiskError(err)
	}
	p := proto.Checkpoint{EntryID: entryOf(id)}
	if err := proto.UnmarshalCheckpoint(&p, metadata); err != nil {
		return proto.Checkpoint{}, &proto.CorruptError{File: s.Dir, Reason: fmt.Sprintf("the checkpoint of %v cannot be read: %v", id, err)}
	}
	return p, nil
}

// RemoveUseless removes the snapshots that end before one entry, and a checkpoint from before another.
func (s *Snapshots) RemoveUseless(ctx context.Context, snapshotsBefore, checkpointBefore proto.Index) error {
	return cmp.Or(s.Files.RemoveOlder(ctx, snapshot.ID{Index: uint64(snapshotsBefore)}), s.Files.RemoveCheckpointBefore(uint64(checkpointBefore)))
}
