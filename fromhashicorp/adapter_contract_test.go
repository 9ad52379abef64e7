package fromhashicorp_test

import (
	"io"
	"testing"

	hashicorp "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/fromhashicorp"
)

func TestAdaptedBatchesKeepTheDefaultBound(t *testing.T) {
	bound := hashicorp.DefaultConfig().MaxAppendEntries
	for count, batches := range map[int]int{1: 1, bound: 1, bound + 1: 2, 40 * bound: 40} {
		fsm := new(batchingLedger)
		for i, result := range applyBatch(fromhashicorp.Adapt(fsm, nil), make([]string, count)...) {
			require.Equal(t, &receipt{i + 1}, result.Value)
		}
		require.Len(t, fsm.batches, batches)
		for _, batch := range fsm.batches {
			require.LessOrEqual(t, cap(batch), bound)
		}
	}
}

type (
	pointerError struct{ text string }
	listError    []error
	mapError     map[string]error
	funcError    func() string
	codeError    int
)

func (e *pointerError) Error() string { return e.text }
func (e listError) Error() string     { return e[0].Error() }
func (mapError) Error() string        { return "map" }
func (e funcError) Error() string     { return e() }
func (codeError) Error() string       { return "code" }

// constantFSM has one response to all commands.
type constantFSM struct {
	ledger
	response any
}

func (f *constantFSM) Apply(*hashicorp.Log) any { return f.response }

func TestNilOfAnErrorTypeIsASuccess(t *testing.T) {
	encode := func(any) []byte { panic("neither nil nor an error is encoded") }
	for _, response := range []any{nil, (*pointerError)(nil), listError(nil), mapError(nil), funcError(nil)} {
		result := applyBatch(fromhashicorp.Adapt(&constantFSM{response: response}, encode), "x")[0]
		require.True(t, result.Err == nil, "%T", response)
		require.IsType(t, response, result.Value)
	}
	for _, response := range []error{&pointerError{}, listError{io.EOF}, mapError{}, codeError(0)} {
		result := applyBatch(fromhashicorp.Adapt(&constantFSM{response: response}, encode), "x")[0]
		require.Equal(t, raft.ApplyResult{Err: response}, result)
	}
}
