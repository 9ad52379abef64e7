package main

import (
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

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
		assert.Equal(t, len(state), count, "the keys that a reader sees")
		return err
	}
	ctx := testContext(t)
	restoring, done := context.WithCancel(ctx)
	var readers sync.WaitGroup
	defer readers.Wait()
	defer done()
	for range 2 {
		readers.Go(func() {
			for restoring.Err() == nil && !t.Failed() {
				if err := s.read(ctx, 1, raft.ReadOptions{Level: raft.ReadLocal}, countKeys); !errors.Is(err, raft.ErrNotAccepted) {
					assert.NoError(t, err)
				}
			}
		})
	}
	for range 3 {
		_, err := nodeOf(t, s, 1).Restore(ctx, backupOf(t, s, 1))
		require.NoError(t, err)
	}
}
