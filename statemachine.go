package raft

import (
	"context"
	"fmt"
	"io"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// StateMachine is the state that the cluster replicates. Only commands change it. All three methods
// are called from one goroutine of the node, or on a [Host] from one of its workers at a time.
// They must be deterministic, because every member executes the same commands and must reach the
// same state (thesis §2.1). They must not call a method of the Node that waits. A panic in any of
// them stops the node, with the panic as the cause. The exception is the trial of a backup, see
// [Node.Restore].
type StateMachine interface {
	// Apply executes one committed command. Commands come in log order. command is valid only
	// during the call and must not be changed, because the log may still write or send it. Copy
	// what you keep.
	//
	// The response belongs to the library after the return. err is part of the result: it reaches
	// the proposer as an [*ApplyError] and does not stop the node. See Config.ApplyErrors.
	Apply(command []byte) (response []byte, err error)

	// Snapshot returns the whole state. It is called between two commands, and the next one waits
	// for it. The returned bytes are written while later commands are applied, so they must not
	// change: copy what Apply changes in place. An error means that no snapshot is taken this time,
	// and does not stop the node.
	Snapshot() ([]byte, error)

	// Restore replaces the whole state by that of a snapshot, which may be another member's. It is
	// called when the node starts, or later. The state machine may keep snapshot. An error stops
	// the node.
	//
	// While [Node.Restore] tries a backup, an error or a panic only refuses that backup. The next call
	// then brings the node's own state back, so it must be able to replace a half-restored state.
	Restore(snapshot []byte) error
}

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
	Value    any   `json:"-" msgpack:"-"` // reaches a proposer on this node as Result.Value
}

// BatchStateMachine is an optional extension of [StateMachine], found by type assertion. The node
// then calls ApplyBatch in place of Apply, with as many commands as are ready.
type BatchStateMachine interface {
	// ApplyBatch executes the commands in order and writes the result of commands[i] to results[i].
	// Both slices are reused after the return.
	ApplyBatch(commands []Command, results []ApplyResult)
}

// TransactionalStateMachine is an optional extension of [StateMachine], found by type assertion, for one
// whose disk can fail. The node calls ApplyTransaction in place of Apply and ApplyBatch.
type TransactionalStateMachine interface {
	// ApplyTransaction is [BatchStateMachine.ApplyBatch] for all commands or none. An error stops the
	// node, which gives it as the cause. It says that none of the commands may be taken for applied:
	// the node applies them again after its next start.
	ApplyTransaction(commands []Command, results []ApplyResult) error
}

// Unimplemented has the methods of [StateMachine] for types that implement extensions in their place.
// A type that embeds it must be a [StreamingStateMachine], and a [BatchStateMachine] or a
// [TransactionalStateMachine].
type Unimplemented struct{}

// Apply is never called.
func (Unimplemented) Apply([]byte) ([]byte, error) { panic("raft: Apply is not implemented") }

// Snapshot is never called.
func (Unimplemented) Snapshot() ([]byte, error) { panic("raft: Snapshot is not implemented") }

// Restore is never called.
func (Unimplemented) Restore([]byte) error { panic("raft: Restore is not implemented") }

func (Unimplemented) unimplemented() {}

// checkMachine returns an error for a state machine that lacks an extension which it needs.
func checkMachine(id NodeID, sm StateMachine) error {
	_, isDurable := sm.(DurableStateMachine)
	_, isBare := sm.(interface{ unimplemented() })
	_, streams := sm.(StreamingStateMachine)
	switch {
	case isDurable && batchOf(sm) == nil:
		return fmt.Errorf("%w of node %q: the state machine implements DurableStateMachine without BatchStateMachine or TransactionalStateMachine: want one of them, because it gets the indexes of commands", ErrConfig, id)
	case isBare && (batchOf(sm) == nil || !streams):
		return fmt.Errorf("%w of node %q: the state machine embeds Unimplemented: want StreamingStateMachine, and BatchStateMachine or TransactionalStateMachine", ErrConfig, id)
	default:
		return nil
	}
}

// batchOf returns the function that applies several commands at once, or nil if there is none.
func batchOf(sm StateMachine) func([]Command, []ApplyResult) error {
	switch m := sm.(type) {
	case TransactionalStateMachine:
		return m.ApplyTransaction
	case BatchStateMachine:
		return func(commands []Command, results []ApplyResult) error {
			m.ApplyBatch(commands, results)
			return nil
		}
	default:
		return nil
	}
}

// batchApplier passes the batches of a replica to a state machine, in slices that it reuses.
type batchApplier struct {
	apply    func([]Command, []ApplyResult) error
	commands []Command
	results  []ApplyResult
}

func (b *batchApplier) applyBatch(commands []replica.Command, results []replica.ApplyResult) error {
	b.commands, b.results = b.commands[:0], b.results[:0]
	for _, command := range commands {
		b.commands, b.results = append(b.commands, Command(command)), append(b.results, ApplyResult{})
	}
	err := b.apply(b.commands, b.results)
	for i, result := range b.results {
		results[i] = replica.ApplyResult(result)
	}
	clear(b.commands) // they must not keep entries and responses in memory
	clear(b.results)
	return err
}

// funcsOf finds the extensions of a state machine.
func funcsOf(sm StateMachine, known []error) replica.MachineFuncs {
	m := replica.NewMachineFuncs(sm.Apply, sm.Snapshot, sm.Restore)
	m.Errors = known
	if apply := batchOf(sm); apply != nil {
		m.ApplyBatch = (&batchApplier{apply: apply}).applyBatch
	}
	if streaming, ok := sm.(StreamingStateMachine); ok {
		m.HasViews = true
		m.Capture = func() (proto.SnapshotView, error) { return streaming.CaptureSnapshot() }
		m.Restore = func(ctx context.Context, r io.Reader, _ int64) error { return streaming.RestoreFrom(ctx, r) }
	}
	if summing, ok := sm.(ChecksumStateMachine); ok {
		m.Checksum = summing.Checksum
	}
	if durable, ok := sm.(DurableStateMachine); ok {
		m.AppliedIndex, m.Sync = durable.AppliedIndex, durable.Sync
	}
	return m
}

// StreamingStateMachine is an optional extension of [StateMachine] for large states, found by type
// assertion. Snapshots are written while commands are applied, and are neither written nor read as
// one piece of memory. The node then does not call Snapshot and Restore.
type StreamingStateMachine interface {
	// CaptureSnapshot returns a view of the present state, which later commands do not change. It
	// is called between two calls of Apply, and the next one waits for it, so it should be fast:
	// use copy on write, a tree that shares its nodes, or a transaction of a database. The previous
	// view has been closed.
	CaptureSnapshot() (SnapshotView, error)

	// RestoreFrom replaces the whole state by what a view has written. It must read up to io.EOF.
	// An earlier error, such as that of ctx when the node stops, means that the state is
	// incomplete, and must be returned. The node then restores again, if need be after its next start,
	// so RestoreFrom must also replace an incomplete state.
	//
	// It may wait until a view that is being written is closed, because the ctx of that view has
	// ended. It must not wait for the node, which applies nothing meanwhile.
	//
	// An error has the same effect as one of [StateMachine.Restore], also in the trial of a backup.
	RestoreFrom(ctx context.Context, r io.Reader) error
}

// SnapshotView is the state of a state machine at one moment.
type SnapshotView interface {
	// WriteTo writes the state. It is called at most once, on a separate goroutine, while commands
	// are applied. It should return soon after ctx has ended, which it does when the node stops or
	// restores a newer snapshot, and must return the error of a failed write.
	WriteTo(ctx context.Context, w io.Writer) error

	// Close releases the view. It is always called, once.
	Close() error
}

// ChecksumStateMachine is an optional extension of [StateMachine], found by type assertion. Members
// then compare their states every Config.CompareInterval, and Status.Comparison names one that differs.
type ChecksumStateMachine interface {
	// Checksum returns a sum that is equal for equal states, also after a restore. It is called
	// between two commands, and the next one waits for it, so keep the sum up to date as commands
	// are applied. After an error this node misses one comparison.
	Checksum() (uint64, error)
}

// ChecksumView is an optional extension of [SnapshotView], found by type assertion, for a state
// whose checksum takes long. It has the effect of [ChecksumStateMachine], which is preferred if both
// exist. A leader that has seen no view yet captures one to find out.
type ChecksumView interface {
	// Checksum is called in place of WriteTo, under the same rules, while commands are applied. No
	// snapshot is taken meanwhile.
	Checksum(ctx context.Context) (uint64, error)
}

// DurableStateMachine is an optional extension of [StateMachine] for one that keeps its state on a
// disk, found by type assertion. Commands that it applied before a restart are not applied again.
// It must make the effect of a command durable together with the index of the command, which it
// learns by implementing [BatchStateMachine] or [TransactionalStateMachine]. The index is part of its
// snapshots. A restore need not be atomic: the node repeats one that it has not seen become durable.
//
// Snapshots are taken only when a follower needs one, and by [Node.TakeSnapshot], until clients
// open sessions. Sessions are kept in snapshots, so from then on these are taken as for any other
// state machine. The replies to commands in sessions that were applied before a restart are not
// known.
type DurableStateMachine interface {
	// AppliedIndex returns the index of the last command whose effect is present, or 0 if there is
	// none. Run calls it once, and again after each repair, see Config.Repair. [Node.Restore] calls it
	// while it tries a backup, for the index in that state, and a [Host] to see that a new state is empty.
	// Its result is ignored after a restore that was interrupted.
	AppliedIndex() (Index, error)

	// Sync makes durable what was applied or restored, and returns the index up to which everything is
	// durable. The log is compacted up to that index.
	Sync() (Index, error)
}

// Result is what [Node.Propose] returns for a command that was committed and applied.
type Result struct {
	Index    Index  // its place in the log
	Term     Term   // of its entry
	Response []byte // what the state machine returned, also together with an [*ApplyError]

	// Value is ApplyResult.Value from the state machine of this node, also for a forwarded command. It is never
	// encoded. It is nil unless this node executed the command during the call. So it is nil for a command that
	// an earlier call executed in its session, and for one that reached this node inside a snapshot. A call that
	// is forwarded without a session also loses it if 65,536 later commands with the same bytes have had values by the time it ends.
	Value any `json:"-" msgpack:"-"`
}
