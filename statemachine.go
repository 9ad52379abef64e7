package raft

import (
	"context"
	"fmt"
	"io"
	"reflect"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// StateMachine is the state that the cluster replicates. Only commands change it. The node calls one method at a time,
// and finds extensions such as [StreamingStateMachine] by type assertion. The methods must be deterministic (thesis
// §2.1), and must not call a method of the Node that waits. A panic in one stops the node.
type StateMachine interface {
	// Apply executes one committed command, in log order. It must not change command, and must copy what it keeps. The
	// response then belongs to the library. err reaches the proposer as an [*ApplyError], and does not stop the node.
	Apply(command []byte) (response []byte, err error)

	// Snapshot returns the whole state. The bytes are saved while later commands are applied, so they must not change.
	// An error skips this snapshot, and does not stop the node.
	Snapshot() ([]byte, error)

	// Restore replaces the whole state with a snapshot from any member, at the start or at any later time. It may keep
	// snapshot. An error stops the node.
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

// BatchStateMachine is an optional extension of [StateMachine]. The node calls ApplyBatch instead of Apply, with as
// many commands as are ready.
type BatchStateMachine interface {
	// ApplyBatch executes the commands in order and writes the result of commands[i] to results[i].
	// Both slices are reused after the return.
	ApplyBatch(commands []Command, results []ApplyResult)
}

// TransactionalStateMachine is an optional extension of [StateMachine] whose own storage can fail. The node calls
// ApplyTransaction instead of Apply and ApplyBatch.
type TransactionalStateMachine interface {
	// ApplyTransaction is like [BatchStateMachine.ApplyBatch], but applies all commands or none. An error means none:
	// the node stops, and applies them again after its next start.
	ApplyTransaction(commands []Command, results []ApplyResult) error
}

// Unimplemented provides the methods of [StateMachine] for a type that implements only extensions. A type that embeds
// it is accepted only if it is a [StreamingStateMachine], and also a [BatchStateMachine] or a
// [TransactionalStateMachine]. Otherwise [NewNode] fails with [ErrConfig], even if the type has its own Apply, Snapshot
// or Restore.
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

// StreamingStateMachine is an optional extension of [StateMachine] for large states. Snapshots are streams, and are
// written while commands are applied. The node then calls neither Snapshot nor Restore.
type StreamingStateMachine interface {
	// CaptureSnapshot returns a view of the current state, which later commands do not change. The next command waits
	// for it, so it should be fast. The previous view is closed before the call.
	CaptureSnapshot() (SnapshotView, error)

	// RestoreFrom replaces the whole state with what a view has written. It must read r up to io.EOF, and return any
	// other error of r. The node then restores again, so RestoreFrom must also replace an incomplete state. Its own
	// errors stop the node. It may wait for an open view to be closed, but not for the node. r fails once ctx has ended.
	RestoreFrom(ctx context.Context, r io.Reader) error
}

// SnapshotView is the state of a state machine at one moment.
type SnapshotView interface {
	// WriteTo writes the state. It is called at most once, while commands are applied. It must return the error of a
	// failed write, and should return soon after ctx has ended. w fails from then on.
	WriteTo(ctx context.Context, w io.Writer) error

	// Close releases the view. It is always called, once.
	Close() error
}

// ChecksumStateMachine is an optional extension of [StateMachine]. Members then compare their states every
// Config.CompareInterval, see Status.Comparison.
type ChecksumStateMachine interface {
	// Checksum returns a sum that is equal for equal states, also after a restore. The next command waits for it, so
	// keep the sum up to date. An error skips one comparison.
	Checksum() (uint64, error)
}

// ChecksumView is an optional extension of [SnapshotView], for a checksum that takes long to compute. It has the effect
// of [ChecksumStateMachine], which prevails if both exist.
type ChecksumView interface {
	// Checksum is called instead of WriteTo, under the same rules. No snapshot is taken meanwhile.
	Checksum(ctx context.Context) (uint64, error)
}

// DurableStateMachine is an optional extension of [StateMachine] for a state on disk. Commands that it applied before a
// restart are not applied again. It must also be a [BatchStateMachine] or a [TransactionalStateMachine], which gets the
// index of each command.
//
// It must make each effect durable together with its index, and include the index in its snapshots. A restore must be
// atomic, or use [PartialState]. The node keeps no second copy of the state. It streams a view to a follower that needs
// one, while commands are applied and Sync is called. After a crash, replies to the commands since the last Sync may
// be lost, see [ErrReplyDropped]. A clean stop keeps them, if the Sync that it calls covers all commands.
type DurableStateMachine interface {
	// AppliedIndex returns the index of the last command that the state contains, or 0 if it is empty. It is called at
	// the start and after each repair.
	AppliedIndex() (Index, error)

	// Sync makes durable what was applied or restored, and returns the index up to which everything is durable. The log
	// is compacted up to there.
	Sync() (Index, error)
}

// PartialState is the AppliedIndex of a [DurableStateMachine] that holds a part of a snapshot. A restore stores it with
// its first write, and the snapshot's index with its last. The node restores such a state again or stops, and never
// applies a command to it. From Sync it means that nothing is durable.
const PartialState Index = proto.PartialState

// BackupChecker is an optional extension of [StateMachine], which [Node.Restore] needs.
type BackupChecker interface {
	// CheckBackup returns an error unless the state in r can be restored, and must leave its own state as it is. A
	// state that it accepts and that then cannot be restored stops every member. A DurableStateMachine returns the
	// index in that state, and any other returns 0. An error or a panic only refuses the backup.
	CheckBackup(ctx context.Context, r io.Reader) (Index, error)
}

// Result is the result of a command that was committed and applied.
type Result struct {
	Index    Index // of its entry
	Term     Term
	Response []byte // what the state machine returned, also together with an [*ApplyError]

	// Value is ApplyResult.Value from this node's state machine, and is never encoded. It is nil unless this node
	// executed the command during the call, so it is nil if an earlier call executed the command, or if the command
	// arrived inside a snapshot. In rare cases it is nil for a command that was forwarded without a session.
	Value any `json:"-" msgpack:"-"`
}
