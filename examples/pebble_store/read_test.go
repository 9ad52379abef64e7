package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func passes(m *machine, since epoch) bool {
	return m.gate.pass(since, func() error { return nil }) == nil
}

func TestReaderPassesOnlyToTheStateThatItHasConfirmed(t *testing.T) {
	t.Parallel()
	s := newMemoryStore(t)
	m := s.replica(1)
	apply(t, m, put("key", "a value that is longer than the header"))
	snapshot, before := snapshotOf(t, m), m.gate.current()
	require.True(t, passes(m, before))

	interrupted := errors.New("interrupted")
	require.ErrorIs(t, m.RestoreFrom(t.Context(), halfway(snapshot, func() error {
		require.False(t, passes(m, before), "during a restore")
		require.False(t, passes(m, m.gate.current()), "during a restore")
		return interrupted
	})), interrupted)
	require.False(t, passes(m, m.gate.current()), "after a failed restore")

	require.NoError(t, m.RestoreFrom(t.Context(), bytes.NewReader(snapshot)))
	require.False(t, passes(m, before), "the state is another one")
	require.True(t, passes(m, m.gate.current()))

	successor := s.replica(1)
	require.False(t, passes(m, m.gate.current()), "after a restart of the replica")
	require.NoError(t, s.endDeletion(1))
	require.False(t, passes(successor, successor.gate.current()), "after a deletion")
}

func TestLocalReadsSeeWholeStatesDuringRestores(t *testing.T) {
	t.Parallel()
	s, state := startAlone(t, t.TempDir(), 1), largeState(2)
	for _, c := range state {
		mustWrite(t, s, 1, c)
	}
	countKeys := func(m *machine) error {
		count := 0
		lower, upper := dataRange(m.group)
		err := scan(m.db, lower, upper, func(_, _ []byte) error { count++; return nil })
		if err == nil && count != len(state) {
			return fmt.Errorf("the reader sees %d keys of %d", count, len(state))
		}
		return err
	}
	ctx := testContext(t)
	restoring, done := context.WithCancel(ctx)
	var readers sync.WaitGroup
	defer readers.Wait()
	defer done()
	for range 2 {
		readers.Go(func() {
			for assert.NoError(t, s.read(ctx, 1, raft.ReadOptions{Level: raft.ReadLocal}, countKeys)) && restoring.Err() == nil {
			}
		})
	}
	for range 3 {
		_, err := nodeOf(t, s, 1).Restore(ctx, backupOf(t, s, 1))
		require.NoError(t, err)
	}
}
