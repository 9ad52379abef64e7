package raft

import (
	"context"
	"fmt"
	"io"
	"reflect"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// StateMachine is the state that the cluster replicates. Only commands change it. All three methods are called
// from one goroutine of the node. On a [Host] they are called from the host's workers, one call at a time.
//
// The methods must be deterministic, because every member executes the same commands and must reach the same state
// (thesis §2.1). They must not call a method of the Node that waits. A panic in any of them stops the node, with
// the panic as the cause.
type StateMachine interface {
	// Apply executes one committed command. Commands come in log order. command is valid only
	// during the call and must not be changed, because the log may still write or send it. Copy
	// what you keep.
	//
	// After Apply returns, the response belongs to the library. err is part of the result: it reaches the proposer
	// as an [*ApplyError] and does not stop the node. See Config.ApplyErrors.
	Apply(command []byte) (response []byte, err error)

	// Snapshot returns the whole state. It is called between two commands, and the next command waits for it. The
	// returned bytes are written to storage while later commands are applied, so they must not change: copy
	// whatever Apply modifies in place. An error means that no snapshot is taken this time, and does not stop the
	// node.
	Snapshot() ([]byte, error)

	// Restore replaces the whole state with that of a snapshot, which may come from another member. It is called
	// when the node starts, or at any later time. The state machine may keep snapshot. An error stops the node.
	Restore(snapshot []byte) error
}

// Command is a committed command with its position in the log.
type Command struct {
	Index Index
	Term  Term
	Data  []byte // must not be changed; a state machine may use it only during the call
}

// ApplyResult is the result of a command.
type ApplyResult struct {
	Response []byte
	Err      error // reaches the proposer as [*ApplyError]
	Value    any   `json:"-" msgpack:"-"` // reaches a proposer on this node as Result.Value
}

// BatchStateMachine is an optional extension of [StateMachine], found by type assertion. The node
// then calls ApplyBatch instead of Apply, with as many commands as are ready.
type BatchStateMachine interface {
	// ApplyBatch executes the commands in order and writes the result of commands[i] to results[i].
	// Both slices are reused after the return.
	ApplyBatch(commands []Command, results []ApplyResult)
}

// TransactionalStateMachine is an optional extension of [StateMachine], found by type assertion, for a state
// machine whose own storage can fail. The node calls ApplyTransaction instead of Apply and ApplyBatch.
type TransactionalStateMachine interface {
	// ApplyTransaction is like [BatchStateMachine.ApplyBatch], but applies all commands or none. An error means
	// that none of the commands counts as applied. The node stops with that error as the cause, and applies the
	// commands again after its next start.
	ApplyTransaction(commands []Command, results []ApplyResult) error
}

// Unimplemented provides the methods of [StateMachine] for types that implement only the extensions. A type that
// embeds it must be a [StreamingStateMachine], and a [BatchStateMachine] or a [TransactionalStateMachine].
type Unimplemented struct{}

// Apply is never called.
func (Unimplemented) Apply([]byte) ([]byte, error) { panic("raft: Apply is not implemented") }

// Snapshot is never called.
func (Unimplemented) Snapshot() ([]byte, error) { panic("raft: Snapshot is not implemented") }

// Restore is never called.
func (Unimplemented) Restore([]byte) error { panic("raft: Restore is not implemented") }

func (Unimplemented) unimplemented() {}

// checkMachine returns an error for a state machine that lacks an extension which it needs, or that a witness is given.
func checkMachine(config *Config, sm StateMachine) error {
	id := config.ID
	_, isDurable := sm.(DurableStateMachine)
	_, isBare := sm.(interface{ unimplemented() })
	_, streams := sm.(StreamingStateMachine)
	switch {
	case config.Witness && sm != nil:
		return fmt.Errorf("%w of node %q: Witness is set: want nil as the state machine", ErrConfig, id)
	case isDurable && batchOf(sm) == nil:
		return fmt.Errorf("%w of node %q: the state machine implements DurableStateMachine without BatchStateMachine or TransactionalStateMachine: want one of them, because it gets the indexes of commands", ErrConfig, id)
	case !isDurable && hasDurableNames(sm):
		return fmt.Errorf("%w of node %q: the state machine has the methods AppliedIndex and Sync, and yet %T is no DurableStateMachine, so it would get "+
			"its commands twice: correct their signatures or receivers, or rename one", ErrConfig, id, sm)
	case isBare && (batchOf(sm) == nil || !streams):
		return fmt.Errorf("%w of node %q: the state machine embeds Unimplemented: want StreamingStateMachine, and BatchStateMachine or TransactionalStateMachine", ErrConfig, id)
	default:
		return nil
	}
}

// hasDurableNames reports whether a state machine, or a pointer to it, has methods that are named as those of a durable one.
func hasDurableNames(sm StateMachine) bool {
	t := reflect.TypeOf(sm)
	if t == nil {
		return false
	}
	if t.Kind() != reflect.Pointer {
		t = reflect.PointerTo(t)
	}
	_, hasIndex := t.MethodByName("AppliedIndex")
	_, hasSync := t.MethodByName("Sync")
	return hasIndex && hasSync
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
	if sm == nil { // of a witness
		return replica.MachineFuncs{Errors: known}
	}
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
	if checker, ok := sm.(BackupChecker); ok {
		m.CheckBackup = checker.CheckBackup
	}
	if summing, ok := sm.(ChecksumStateMachine); ok {
		m.Checksum = summing.Checksum
	}
	if durable, ok := sm.(DurableStateMachine); ok {
		m.AppliedIndex, m.Sync = durable.AppliedIndex, durable.Sync
	}
	return m
}

// StreamingStateMachine is an optional extension of [StateMachine] for large states, found by type assertion.
// Snapshots are written and read as streams, so they need not fit into memory. They are written while commands are
// applied. The node then calls neither Snapshot nor Restore.
type StreamingStateMachine interface {
	// CaptureSnapshot returns a view of the current state, which later commands do not change. It is called
	// between two calls of Apply, and the next Apply waits for it. So it should be fast: use copy on write, a tree
	// that shares its nodes, or a database transaction. The previous view has been closed before the call.
	CaptureSnapshot() (SnapshotView, error)

	// RestoreFrom replaces the whole state with what a view has written. It must read r up to io.EOF. If r returns
	// another error, such as that of ctx when the node stops, the state is incomplete, and RestoreFrom must return
	// the error. The node then restores again, if necessary after its next start. So RestoreFrom must also be able
	// to replace an incomplete state.
	//
	// RestoreFrom may wait until a view that is being written is closed, because the ctx of that view has already
	// ended. It must not wait for the node, which applies nothing meanwhile.
	//
	// An error has the same effect as an error of [StateMachine.Restore].
	RestoreFrom(ctx context.Context, r io.Reader) error
}

// SnapshotView is the state of a state machine at one moment.
type SnapshotView interface {
	// WriteTo writes the state. It is called at most once, on a separate goroutine, while commands are applied. It
	// must return the error of a failed write, and should return soon after ctx has ended. ctx ends when the node
	// stops, restores a newer snapshot or a backup, or gives up the transfer that the view is for.
	WriteTo(ctx context.Context, w io.Writer) error

	// Close releases the view. It is always called, once.
	Close() error
}

// ChecksumStateMachine is an optional extension of [StateMachine], found by type assertion. Members then compare
// their states every Config.CompareInterval, and Status.Comparison names any member whose state differs.
type ChecksumStateMachine interface {
	// Checksum returns a sum that is equal for equal states, also after a restore. It is called between two
	// commands, and the next command waits for it. So keep the sum up to date as commands are applied. After an
	// error this node misses one comparison.
	Checksum() (uint64, error)
}

// ChecksumView is an optional extension of [SnapshotView], found by type assertion, for a state whose checksum
// takes long to compute. It has the same effect as [ChecksumStateMachine]. If both are implemented, the node uses
// ChecksumStateMachine. A leader that has seen no view yet captures one, to find out whether views implement
// ChecksumView.
type ChecksumView interface {
	// Checksum is called instead of WriteTo, under the same rules, while commands are applied. No
	// snapshot is taken meanwhile.
	Checksum(ctx context.Context) (uint64, error)
}

// DurableStateMachine is an optional extension of [StateMachine], found by type assertion, for a state machine
// that keeps its state on disk. Commands that it applied before a restart are not applied again.
//
// The state machine must make the effect of a command durable together with the command's index. To learn the
// index, it must implement [BatchStateMachine] or [TransactionalStateMachine]. The index must be part of its
// snapshots. A restore need not be atomic, if the index is [PartialState] until it is complete. The node repeats
// any restore that it has not seen become durable.
//
// The node keeps no second copy of the state. A follower that needs the state gets it straight from a view, which
// stays open for the whole transfer, while commands are applied and Sync may be called. Only [Node.TakeSnapshot] writes
// a snapshot, which is removed once the log has left it behind. Sessions are saved after each Sync. After a restart,
// the replies to the session commands between that Sync and the restart are unknown.
type DurableStateMachine interface {
	// AppliedIndex returns the index of the last command whose effect the state contains, or 0 if it is empty.
	// Run calls it at its start, and again after each repair, see Config.Repair. A [Host] calls it to check that a new
	// state is empty. The result is ignored after an interrupted restore.
	AppliedIndex() (Index, error)

	// Sync makes durable what was applied or restored, and returns the index up to which everything is
	// durable. The log is compacted up to that index.
	Sync() (Index, error)
}

// PartialState is the AppliedIndex of a [DurableStateMachine] that holds a part of a snapshot. A restore that takes several
// writes stores it as the index with its first write, and the snapshot's index with its last.
//
// The node restores such a state again, or stops. It never applies a command to it, even if its data directory is older than the
// restore, or new. From a Sync that lags it means that nothing is durable.
const PartialState Index = proto.PartialState

// BackupChecker is an optional extension of [StateMachine], found by type assertion. [Node.Restore] needs it, and asks
// it about a backup before the cluster commits to that. Package rafttest tests it.
type BackupChecker interface {
	// CheckBackup returns an error unless the state machine would restore the state in r, for example by restoring it
	// into a temporary instance. It must leave its own state as it is. A state that it accepts and that then cannot be
	// restored stops every member. A DurableStateMachine returns the index in that state, and any other returns 0.
	//
	// It is called between two commands. An error or a panic only refuses the backup. ctx ends when the call of
	// Node.Restore does.
	CheckBackup(ctx context.Context, r io.Reader) (Index, error)
}

// Result is what [Node.Execute] and [Node.Propose] return for a command that was committed and applied.
type Result struct {
	Index    Index  // the index of its entry in the log
	Term     Term   // the term of its entry
	Response []byte // what the state machine returned, also together with an [*ApplyError]

	// Value is ApplyResult.Value from the state machine of this node, even for a forwarded command. It is never
	// encoded. It is nil unless this node executed the command during the call. So it is nil if an earlier call in
	// the session executed the command, or if the command reached this node inside a snapshot.
	//
	// In one rare case a command that is forwarded without a session loses its Value: if 65,536 later commands
	// with the same bytes have produced values before the call returns.
	Value any `json:"-" msgpack:"-"`
}
