package fromhashicorp_test

import (
	"bytes"
	"context"
	"io"
	"testing"
	"testing/synctest"

	hashicorp "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/fromhashicorp"
)

func TestNonVoterBecomesALearner(t *testing.T) {
	backup, report := mustImport(t, new(ledger), source(t, "a: [900/2{aB}=x] 901/2=y"))
	synctest.Test(t, func(t *testing.T) {
		leader, ledgers := startRestored(t, backup, report.Members)
		require.Equal(t, report.Members, leader.Status().Members)
		require.Equal(t, "x y", ledgers[0].String())
	})
}

func TestImportRefusesBadArguments(t *testing.T) {
	a := source(t, "a: 1/1{a} 2/2=x")
	for want, all := range map[string][]fromhashicorp.Source{
		"there is no source":        nil,
		"two sources have the id a": {a, a},
		`source 1 ("b") lacks`:      {a, {ID: "b", Log: a.Log}},
		`source 0 ("") lacks`:       {{Log: a.Log, Snapshots: a.Snapshots}},
		"the last index is":         sources(t, "a: [999999999999999999/2{a}=x]"),
	} {
		_, err := fromhashicorp.Import(t.Context(), io.Discard, new(ledger), all, fromhashicorp.Options{})
		require.ErrorContains(t, err, want)
	}
	_, err := fromhashicorp.Import(t.Context(), nil, new(ledger), []fromhashicorp.Source{a}, fromhashicorp.Options{})
	require.ErrorContains(t, err, "is nil")
	_, err = fromhashicorp.Import(t.Context(), io.Discard, nil, []fromhashicorp.Source{a}, fromhashicorp.Options{})
	require.ErrorContains(t, err, "is nil")
}

func TestImportEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, line := range []string{"a: 1/1{a}", "a: [3/2{a}=x]"} {
		_, err := fromhashicorp.Import(ctx, io.Discard, new(ledger), sources(t, line), fromhashicorp.Options{})
		require.ErrorIs(t, err, context.Canceled)
		require.NotErrorIs(t, err, raft.ErrCorrupt)
	}
}

func TestFailedImportLeavesNoBackup(t *testing.T) {
	all := sources(t, "a: 1/1{a} 2/2=x")
	for name, fail := range map[string]func(hashicorp.SnapshotSink) error{
		"error":  func(hashicorp.SnapshotSink) error { return errRefused },
		"EOF":    func(hashicorp.SnapshotSink) error { return io.EOF },
		"cancel": hashicorp.SnapshotSink.Cancel,
	} {
		t.Run(name, func(t *testing.T) {
			var backup bytes.Buffer
			fsm := &fixedSnapshot{snapshot: &snapshot{persist: func(sink hashicorp.SnapshotSink) error {
				_, err := sink.Write(make([]byte, 1<<20))
				require.NoError(t, err)
				return fail(sink)
			}}}
			_, err := fromhashicorp.Import(t.Context(), &backup, fsm, all, fromhashicorp.Options{})
			require.ErrorContains(t, err, "the FSM cannot persist its snapshot")
			require.Equal(t, 1, fsm.snapshot.releases)
			_, _, err = raft.InspectBackup(&backup)
			require.ErrorIs(t, err, raft.ErrCorrupt)
		})
	}
	_, err := fromhashicorp.Import(t.Context(), io.Discard, &fixedSnapshot{err: errRefused}, all, fromhashicorp.Options{})
	require.ErrorIs(t, err, errRefused)
	_, err = fromhashicorp.Import(t.Context(), brokenWriter(), new(ledger), all, fromhashicorp.Options{})
	require.ErrorIs(t, err, io.ErrClosedPipe)
}

// brokenWriter returns a writer that fails with io.ErrClosedPipe.
func brokenWriter() io.Writer {
	r, w := io.Pipe()
	r.Close()
	return w
}
