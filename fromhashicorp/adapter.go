package fromhashicorp

import (
	"bytes"
	"context"
	"io"
	"reflect"

	hashicorp "github.com/hashicorp/raft"

	"github.com/raft/raft"
)

// Adapt returns a state machine that runs fsm. Each log entry that fsm gets has its index, its term and a copy of
// the command, which fsm may keep. Its Extensions and AppendedAt are not set. A BatchingFSM gets batches of up to
// 64 entries, the default of MaxAppendEntries. fsm gets no configuration entries.
//
// The response of fsm reaches the proposer as follows:
//
//   - An error arrives as a [*raft.ApplyError].
//   - Any other response arrives as Result.Value. Only bytes can reach other members or be remembered by a
//     session, so encode also turns the response into Result.Response, unless the response is nil. encode must be
//     deterministic. If encode is nil, Result.Response is empty.
//   - A nil value of an error type, such as a nil *MyError, is a success. It arrives as Result.Value, and is not
//     encoded.
//
// If fsm implements [raft.DurableStateMachine], [raft.ChecksumStateMachine], [raft.BackupChecker] or [io.Closer], so
// does the returned state machine. [raft.Node.Restore] needs a BackupChecker.
func Adapt(fsm hashicorp.FSM, encode func(response any) []byte) raft.StateMachine {
	m := &machine{fsm: fsm, encode: encode}
	d, isDurable := fsm.(durable)
	s, isSumming := fsm.(summing)
	c, isChecking := fsm.(checking)
	switch { // a node finds the extensions by type assertion, so each combination needs a type
	case !isDurable && hasDurableNames(fsm):
		return nearlyDurableFSM{m}
	case isDurable && isSumming && isChecking:
		return struct {
			*machine
			durable
			summing
			checking
		}{m, d, s, c}
	case isDurable && isSumming:
		return struct {
			*machine
			durable
			summing
		}{m, d, s}
	case isDurable && isChecking:
		return struct {
			*machine
			durable
			checking
		}{m, d, c}
	case isSumming && isChecking:
		return struct {
			*machine
			summing
			checking
		}{m, s, c}
	case isDurable:
		return struct {
			*machine
			durable
		}{m, d}
	case isSumming:
		return struct {
			*machine
			summing
		}{m, s}
	case isChecking:
		return struct {
			*machine
			checking
		}{m, c}
	default:
		return m
	}
}

type (
	durable  = raft.DurableStateMachine
	summing  = raft.ChecksumStateMachine
	checking = raft.BackupChecker
)

// nearlyDurableFSM shows a node the names that are wrong in the FSM, so that NewNode refuses it.
type nearlyDurableFSM struct{ *machine }

func (nearlyDurableFSM) AppliedIndex() {}
func (nearlyDurableFSM) Sync()         {}

// hasDurableNames reports whether an FSM, or a pointer to it, has methods that are named as those of a durable state machine.
func hasDurableNames(fsm hashicorp.FSM) bool {
	t := reflect.TypeOf(fsm)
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

type machine struct {
	raft.Unimplemented
	fsm    hashicorp.FSM
	encode func(any) []byte
}

func (m *machine) ApplyBatch(commands []raft.Command, results []raft.ApplyResult) {
	entries := make([]*hashicorp.Log, len(commands))
	for i, c := range commands {
		entries[i] = &hashicorp.Log{Index: uint64(c.Index), Term: uint64(c.Term), Type: hashicorp.LogCommand, Data: bytes.Clone(c.Data)}
	}
	err := apply(m.fsm, entries, func(i int, response any) { results[i] = m.resultOf(response) })
	if err != nil {
		panic(err) // stops the node
	}
}

func (m *machine) resultOf(response any) raft.ApplyResult {
	if err, ok := response.(error); ok {
		if isNil(err) {
			return raft.ApplyResult{Value: response}
		}
		return raft.ApplyResult{Err: err}
	}
	result := raft.ApplyResult{Value: response}
	if response != nil && m.encode != nil {
		result.Response = bytes.Clone(m.encode(response)) // it may be memory of the FSM, and the node keeps it
	}
	return result
}

// isNil reports whether err holds a nil value. Apply returns any, so a helper's nil *MyError arrives with its type.
func isNil(err error) bool {
	switch v := reflect.ValueOf(err); v.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map, reflect.Func, reflect.Chan:
		return v.IsNil()
	default:
		return false
	}
}

func (m *machine) CaptureSnapshot() (raft.SnapshotView, error) { return capture(m.fsm) }

func (m *machine) RestoreFrom(ctx context.Context, r io.Reader) error { return restore(ctx, m.fsm, r) }

func (m *machine) Close() error {
	if closer, ok := m.fsm.(io.Closer); ok {
		return closer.Close()
	}
	return nil
}
