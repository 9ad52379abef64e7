package replica

import (
	"cmp"
	"context"
	"io"

	"github.com/raft/raft/internal/driver/compare"
	"github.com/raft/raft/internal/guard"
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

	CheckBackup func(ctx context.Context, state io.Reader) (proto.Index, error)

	Checksum func() (uint64, error)
	HasViews bool // which may have checksums

	AppliedIndex, Sync func() (proto.Index, error) // of a DurableStateMachine

	Errors proto.ApplyErrors

	// See [MachineFuncs.Concealed].
	holdsOldState bool
	oldState      proto.Index
	discard       func() (MachineFuncs, error)
}

// theMachine is the callee in the errors of package guard.
const theMachine = "the state machine"

func (m MachineFuncs) isDurable() bool { return m.Sync != nil }

// guarded returns the functions with errors that do not panic, and with a Restore that fails if its reader has. The callers
// handle the panics of the functions themselves, because these mean more than an error does.
func (m MachineFuncs) guarded() MachineFuncs {
	g := m
	g.Capture, g.Checksum, g.AppliedIndex, g.Sync = guardError(m.Capture), guardError(m.Checksum), guardError(m.AppliedIndex), guardError(m.Sync)
	if sync := g.Sync; sync != nil {
		g.Sync = func() (proto.Index, error) {
			index, err := sync()
			if index == proto.PartialState { // one that lags may have got only into the middle of a restore
				index = 0
			}
			return index, err
		}
	}
	g.Restore = func(ctx context.Context, state io.Reader, size int64) error {
		r := guard.NewReader(ctx, state)
		err := guard.Error(m.Restore(ctx, r, size))
		return cmp.Or(r.Err(), err)
	}
	if m.ApplyBatch != nil {
		g.ApplyBatch = func(commands []Command, results []ApplyResult) error {
			return guard.Error(m.ApplyBatch(commands, results))
		}
	}
	return g
}

func guardError[T any](f func() (T, error)) func() (T, error) {
	if f == nil {
		return nil
	}
	return func() (T, error) {
		value, err := f()
		return value, guard.Error(err)
	}
}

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
func (m MachineFuncs) ChecksumSource() compare.Source {
	switch {
	case m.Checksum != nil:
		return compare.MachineChecksum
	case m.HasViews:
		return compare.UnknownChecksum
	default:
		return compare.NoChecksums
	}
}
