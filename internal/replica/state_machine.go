package replica

import (
	"context"
	"io"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// Command mirrors the type of that name in package raft, which documents it.
type Command struct {
	Index proto.Index
	Term  proto.Term
	Data  []byte
}

// ApplyResult mirrors the type of that name in package raft, which documents it.
type ApplyResult struct {
	Response []byte
	Err      error
	Value    any
}

// MachineFuncs is a state machine with its extensions. The function of an extension that it lacks is nil.
type MachineFuncs struct {
	Apply      func(command []byte) ([]byte, error)
	ApplyBatch func([]Command, []ApplyResult) error // in place of Apply
	Capture    func() (proto.SnapshotView, error)
	Restore    func(ctx context.Context, state io.Reader, size int64) error

	Checksum func() (uint64, error)
	HasViews bool // which may have checksums

	AppliedIndex, Sync func() (proto.Index, error) // of a DurableStateMachine

	Errors proto.ApplyErrors
}

func (m MachineFuncs) isDurable() bool { return m.Sync != nil }

// NewMachineFuncs returns a state machine without extensions, whose whole state is a slice of bytes.
func NewMachineFuncs(apply func([]byte) ([]byte, error), snapshot func() ([]byte, error), restore func([]byte) error) MachineFuncs {
	m := MachineFuncs{Apply: apply}
	m.Capture = func() (proto.SnapshotView, error) {
		state, err := snapshot()
		return store.StateView(state), err
	}
	m.Restore = func(_ context.Context, r io.Reader, size int64) error {
		state := make([]byte, size)
		if _, err := io.ReadFull(r, state); err != nil {
			return err
		}
		return restore(state)
	}
	return m
}

// ChecksumSource returns where the checksums of the state come from.
func (m MachineFuncs) ChecksumSource() core.ChecksumSource {
	switch {
	case m.Checksum != nil:
		return core.MachineChecksum
	case m.HasViews:
		return core.UnknownChecksum
	default:
		return core.NoChecksums
	}
}
