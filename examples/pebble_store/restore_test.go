package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestRestoreStoresKeysAsTheyArrive(t *testing.T) {
	t.Parallel()
	const batches = 8
	s := newMemoryStore(t)
	source, target := s.replica(1), s.replica(2)
	state := largeState(batches)
	apply(t, source, state...)
	snapshot, stored := snapshotOf(t, source), 0

	require.NoError(t, target.RestoreFrom(t.Context(), halfway(snapshot, func() error {
		stored = len(contents(t, s.db, 2))
		return nil
	})))
	require.GreaterOrEqual(t, stored, len(state)/2-len(state)/batches, "at most one batch is in memory")
	require.True(t, bytes.Equal(snapshot, snapshotOf(t, target)))
}

func TestPartialStateSaysSo(t *testing.T) {
	t.Parallel()
	s := newMemoryStore(t)
	source, target := s.replica(1), s.replica(2)
	apply(t, source, largeState(4)...)
	apply(t, target, put("old", "state"))
	snapshot := snapshotOf(t, source)

	var after memoryStore
	require.NoError(t, target.RestoreFrom(t.Context(), halfway(snapshot, func() error {
		_, err := source.Sync() // another group makes the partial state durable
		after = s.afterPowerLoss()
		return err
	})))
	target = after.replica(2)
	require.NotEmpty(t, contents(t, after.db, 2))
	require.NotContains(t, contents(t, after.db, 2), "old")
	require.Equal(t, raft.PartialState, appliedIndex(t, target))

	require.NoError(t, target.RestoreFrom(t.Context(), bytes.NewReader(snapshot)))
	require.True(t, bytes.Equal(snapshot, snapshotOf(t, target)))
}

func TestRestoreStopsWithItsContext(t *testing.T) {
	t.Parallel()
	m := newMemoryStore(t).replica(1)
	apply(t, m, largeState(1)...)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := m.RestoreFrom(ctx, halfway(snapshotOf(t, m), func() error { cancel(); return nil }))
	require.ErrorIs(t, err, context.Canceled)
	require.Equal(t, raft.PartialState, appliedIndex(t, m))
}

func TestBadSnapshotsAreRefused(t *testing.T) {
	t.Parallel()
	m := newMemoryStore(t).replica(1)
	apply(t, m, put("a", "1"), put("b", ""), put("c", "333"))
	snapshot := snapshotOf(t, m)
	restore := func(data []byte) error {
		_, refusal := m.CheckBackup(t.Context(), bytes.NewReader(data))
		err := m.RestoreFrom(t.Context(), bytes.NewReader(data))
		require.Equal(t, err, refusal)
		return err
	}
	index, err := m.CheckBackup(t.Context(), bytes.NewReader(snapshot))
	require.NoError(t, err)
	require.Equal(t, appliedIndex(t, m), index)

	require.ErrorContains(t, restore(slices.Concat([]byte{snapshotVersion + 1}, snapshot[1:])), "version")
	require.Equal(t, snapshot, snapshotOf(t, m), "an unknown format leaves the state as it is")

	require.ErrorContains(t, restore(binary.AppendUvarint(slices.Clone(snapshot), math.MaxUint64)), "want at most")
	require.ErrorContains(t, restore(bytes.Replace(snapshot, []byte("333"), []byte("334"), 1)), "checksum")
	for length := range snapshot {
		require.Error(t, restore(snapshot[:length]), "the first %d bytes", length)
		require.Equal(t, raft.PartialState, appliedIndex(t, m))
	}
}

func TestRestoreTakesTheSmallestAndTheLargestPair(t *testing.T) {
	t.Parallel()
	s := newMemoryStore(t)
	source, key, value := s.replica(1), strings.Repeat("k", maxKeyBytes), strings.Repeat("v", maxValueBytes)
	apply(t, source, put("", ""), put(key, value))
	require.NoError(t, s.replica(2).RestoreFrom(t.Context(), bytes.NewReader(snapshotOf(t, source))))
	require.Equal(t, map[string]string{"": "", key: value}, contents(t, s.db, 2))
}

func TestBackupIsCheckedWithoutARestore(t *testing.T) {
	t.Parallel()
	s := startAlone(t, t.TempDir(), 1)
	mustWrite(t, s, 1, put("key", "old"))
	good, state := backupOf(t, s, 1), snapshotOf(t, s.store.machine(1))
	mustWrite(t, s, 1, put("key", "new"))

	var bad bytes.Buffer
	require.NoError(t, raft.WriteBackup(&bad, raft.EntryID{Index: 1, Term: 1}, bytes.NewReader(state[:len(state)-1])))
	_, err := nodeOf(t, s, 1).Restore(testContext(t), &bad)
	require.ErrorContains(t, err, "refuses the backup")
	require.Zero(t, nodeOf(t, s, 1).Metrics().SnapshotRestore.Count)
	require.Equal(t, "new", mustGet(t, s, 1, "key"))

	_, err = nodeOf(t, s, 1).Restore(testContext(t), good)
	require.NoError(t, err)
	require.EqualValues(t, 1, nodeOf(t, s, 1).Metrics().SnapshotRestore.Count)
	require.Equal(t, "old", mustGet(t, s, 1, "key"))
}
