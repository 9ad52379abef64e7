package raft

import (
	"context"
	"errors"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// ReadLevel says what a read may miss and what it relies on.
type ReadLevel = proto.ReadLevel

// The levels of reads. docs/guide/reads.md has a table of what each guarantees and costs.
const (
	ReadLinearizable ReadLevel = proto.ReadLinearizable // sees everything committed when it began; relies on the leader's clock if the leader has Config.LeaseReads
	ReadConfirmed    ReadLevel = proto.ReadConfirmed    // the same, without relying on any clock
	ReadLocal        ReadLevel = proto.ReadLocal        // sees what this member has applied, without a message
)

// ReadOptions are the options of [Node.Read]. With the zero value it does the same as
// [Node.ReadIndex].
type ReadOptions struct {
	Level ReadLevel

	// MinIndex makes the read wait until this member has applied the entry at this index. A client that passes the
	// Index of its last Result reads its own writes at any level.
	MinIndex Index

	// MaxStaleness lets the read miss what was committed less than this long before it began. If
	// this member has confirmed a read within that time, it asks no other member. That relies on this
	// member's clock, and with Config.LeaseReads on the leader's too. ReadLocal ignores MaxStaleness.
	MaxStaleness time.Duration

	// Retry makes the read try again if there is no leader, or if the leader changes or does not answer. The read
	// then fails only once its context has ended or the node has stopped, or with ErrWitness or ErrDiverged.
	Retry bool
}

// ReadIndex returns once this node has applied everything that was committed when the call began. A
// read of the local state machine after it is linearizable. ReadIndex works on any member, and
// returns an index up to which the state machine has applied the log. It writes nothing.
//
// The leader confirms that it still leads with a round of heartbeats (thesis §6.4). All reads that arrived before
// a round began share that round. The leader first asks only a majority, the members that answer soonest, and asks
// the others if these are slow. With Config.LeaseReads it may rely on its lease instead.
//
// Any other member asks the leader, with one request for all reads that arrived before the request was sent. If
// that member and the leader form a majority, no round of heartbeats is needed.
//
// All errors except that of ctx match [ErrNotAccepted], and ReadOptions.Retry repeats the read after them. The
// error is a [*NotLeaderError] if no leader is known or the leader changes meanwhile, and [ErrOverloaded] if
// 65,536 reads are already waiting. It is [ErrDiverged] on a member whose state has diverged.
// ReadIndex may notice the end of ctx up to 10 ms late.
func (n *Node) ReadIndex(ctx context.Context) (Index, error) {
	return n.Read(ctx, ReadOptions{})
}

// Read is [Node.ReadIndex] with options, for reads that may be stale or must not rely on a clock. At every level,
// Read waits while the state machine restores a snapshot or tries a backup for [Node.Restore]. On a [Host] it also
// waits until the durable state of an earlier replica is discarded. A restore may begin as soon as Read has returned,
// which [Node.View] rules out.
func (n *Node) Read(ctx context.Context, options ReadOptions) (Index, error) {
	return n.replica.Read(ctx, proto.ReadOptions(options))
}

// View is [Node.Read], and then calls read while no restore or deletion replaces the state. Commands are applied
// meanwhile, so read still locks against Apply. A restore that waits ends read's context, and View then fails.
//
// View calls read at most once, on the caller's goroutine, and returns its error or that of Read. If a restore or the
// stop of the node has ended read's context, View fails even if read returns nil: drop what it has found. That error
// matches [ErrNotAccepted], and after a stop also [ErrStopped]. A node has not stopped, and so cannot be deleted, until
// each read has returned.
//
// Any number of Views may run at once. read should return soon after its context has ended, because the node applies
// nothing until then. It may call methods of the node, even View, if it passes them that context.
func (n *Node) View(ctx context.Context, options ReadOptions, read func(context.Context) error) error {
	if read == nil {
		return errors.New("raft: View was given no function")
	}
	_, err := n.replica.ViewState(ctx, proto.ReadOptions(options), read)
	return err
}
