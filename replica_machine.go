package raft

import (
	"context"
	"io"
)

// Command is a committed command with its place in the log.
type Command struct {
	Index Index
	Term  Term
	Data  []byte // valid only during the call; must not be changed
}

// ApplyResult is the result of a command.
type ApplyResult struct {
	Response []byte
	Err      error // reaches the proposer as [*ApplyError]
}

// machineFuncs is a state machine with its extensions. The function of an extension that it lacks is nil.
type machineFuncs struct {
	apply      func(command []byte) ([]byte, error)
	applyBatch func([]Command, []ApplyResult) error // in place of apply
	capture    func() (SnapshotView, error)
	restore    func(ctx context.Context, state io.Reader, size int64) error

	checksum  func() (uint64, error)
	checksums checksumSource

	appliedIndex, sync func() (Index, error) // of a DurableStateMachine
}

func (m machineFuncs) isDurable() bool { return m.sync != nil }
