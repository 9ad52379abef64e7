package raft

import (
	"context"
	"errors"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// ReadLevel says what a read may miss and what it relies on.
type ReadLevel = proto.ReadLevel

// The levels of reads.
const (
	ReadLinearizable ReadLevel = proto.ReadLinearizable // sees everything committed when it began; relies on the leader's clock if the leader has Config.LeaseReads
	ReadConfirmed    ReadLevel = proto.ReadConfirmed    // the same, without relying on any clock
	ReadLocal        ReadLevel = proto.ReadLocal        // sees what this member has applied, without a message
)

// ReadOptions are the options of [Node.View] and [Node.Read]. The zero value is a linearizable read.
type ReadOptions struct {
	Level ReadLevel

	// MinIndex makes the read wait until this index is applied. Pass the Index of your last Result to read your own
	// writes at any level.
	MinIndex Index

	// MaxStaleness lets the read miss what was committed less than this long ago, which can save its messages. That
	// relies on this member's clock, and with Config.LeaseReads on the leader's. ReadLocal ignores it.
	MaxStaleness time.Duration

	// Retry makes the read try again until its context ends. It still fails with ErrStopped, ErrWitness or ErrDiverged.
	Retry bool
}

// ReadIndex is [Node.Read] with zero options. It returns once this node has applied everything that was committed
// before the call (thesis §6.4).
func (n *Node) ReadIndex(ctx context.Context) (Index, error) {
	return n.Read(ctx, ReadOptions{})
}

// Read waits and fails like [Node.View], and then returns an index up to which the state machine has applied the log.
// Prefer View, because a restore may replace the state as soon as Read has returned.
func (n *Node) Read(ctx context.Context, options ReadOptions) (Index, error) {
	return n.replica.Read(ctx, proto.ReadOptions(options))
}

// View waits until this node's state is as current as options ask, and then calls read once, on the caller's goroutine.
// It works on any member, and writes nothing. No restore or deletion replaces the state during read. Commands are still
// applied, so read must lock against Apply.
//
// A restore or a stop ends the context of read, and the node waits for read to return. View then fails with
// [ErrNotAccepted] even if read returns nil: drop what it has found. Otherwise View returns the error of read. read may
// call the node, even View, if it passes on its context.
//
// If the wait fails, read is not called. The error is that of ctx, up to 10 ms late, or matches [ErrNotAccepted]: a
// [*NotLeaderError] if no leader is known or the leader changes, [ErrOverloaded] beyond 65,536 waiting reads,
// [ErrDiverged], [ErrDiskFull], [ErrWitness] or [ErrStopped]. At every level, View waits while the state is being
// restored or discarded.
func (n *Node) View(ctx context.Context, options ReadOptions, read func(context.Context) error) error {
	if read == nil {
		return errors.New("raft: View was given no function")
	}
	_, err := n.replica.ViewState(ctx, proto.ReadOptions(options), read)
	return err
}
