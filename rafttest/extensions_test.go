package rafttest

import (
	"context"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

type sumWithoutError struct{ *table }

func (sumWithoutError) Checksum() uint64 { return 0 }

type sumOnPointer struct{ *table }

func (*sumOnPointer) Checksum() (uint64, error) { return 0, nil }

type batchWithError struct{ *table }

func (batchWithError) ApplyBatch([]raft.Command, []raft.ApplyResult) error { return nil }

type transactionWithoutError struct{ *table }

func (transactionWithoutError) ApplyTransaction([]raft.Command, []raft.ApplyResult) {}

type restoreWithoutCapture struct{ *table }

func (restoreWithoutCapture) RestoreFrom(context.Context, io.Reader) error { return nil }

type indexWithoutSync struct{ *table }

func (indexWithoutSync) AppliedIndex() (raft.Index, error) { return 0, nil }

type syncOfAFile struct{ *table }

func (syncOfAFile) Sync() error { return nil }

type durableInNameOnly struct{ syncOfAFile }

func (durableInNameOnly) AppliedIndex() int { return 0 }

type viewWithoutContext struct{ raft.SnapshotView }

func (viewWithoutContext) Checksum() (uint64, error) { return 0, nil }

type capturesWrongView struct{ *viewTable }

func (m capturesWrongView) CaptureSnapshot() (raft.SnapshotView, error) {
	v, err := m.viewTable.CaptureSnapshot()
	return viewWithoutContext{v}, err
}

func returning(m raft.StateMachine) opener {
	return func(string) (raft.StateMachine, error) { return m, nil }
}

func TestNearExtensionsAreNamed(t *testing.T) {
	for want, m := range map[string]raft.StateMachine{
		"Checksum is a func() uint64: want func() (uint64, error)": sumWithoutError{},
		"Checksum has a pointer receiver":                          sumOnPointer{},
		"nearly a raft.BatchStateMachine":                          batchWithError{},
		"nearly a raft.TransactionalStateMachine":                  transactionWithoutError{},
		"lacks the method CaptureSnapshot":                         restoreWithoutCapture{},
		"lacks the method Sync":                                    indexWithoutSync{},
		"Sync is a func() error":                                   durableInNameOnly{},
		"viewWithoutContext is nearly a raft.ChecksumView":         capturesWrongView{&viewTable{table: new(table)}},
	} {
		inVirtualTime(t, want, func(t *testing.T) {
			open := returning(m)
			require.Contains(t, reportOf(t, func(t testing.TB) { TestStateMachine(t, open, draw) }), want)
			require.Contains(t, reportOf(t, func(t testing.TB) { Simulate(t, open, draw, Simulation{}) }), want)
			require.Contains(t, reportOf(t, func(t testing.TB) { NewCluster(t, 1, open) }), want)
		})
	}
}
