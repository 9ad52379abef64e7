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
// If fsm implements [raft.DurableStateMachine], [raft.ChecksumStateMachine] or [io.Closer], so does the returned
// state machine.
func Adapt(fsm hashicorp.FSM, encode func(response any) []byte) raft.StateMachine {
	m := &machine{fsm: fsm, encode: encode}
	durable, isDurable := fsm.(raft.DurableStateMachine)
	summing, hasChecksum := fsm.(raft.ChecksumStateMachine)
	switch {
	case isDurable && hasChecksum:
		return struct {
			*machine
			raft.DurableStateMachine
			raft.ChecksumStateMachine
		}{m, durable, summing}
	case isDurable:
		return struct {
			*machine
			raft.DurableStateMachine
		}{m, durable}
	case hasChecksum:
		return struct {
			*machine
			raft.ChecksumStateMachine
		}{m, summing}
	default:
		return m
	}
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
