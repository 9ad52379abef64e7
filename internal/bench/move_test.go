package main

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestEachRestoreSetsANewGoal(t *testing.T) {
	var m moveProgress
	finishes := func(committed uint64, receiver databaseProgress) bool {
		answers := []answer{sender: {Progress: databaseProgress{Applied: committed}}, newcomer: {Progress: receiver}}
		require.NoError(t, m.observe(answers, 0))
		return m.isFinished()
	}
	require.False(t, finishes(10, databaseProgress{Restores: 1}))
	require.False(t, finishes(20, databaseProgress{Restores: 1, RestoredBytes: 1, Applied: 10}))
	require.False(t, finishes(40, databaseProgress{Restores: 2, RestoredBytes: 1, Applied: 30}))
	require.True(t, finishes(50, databaseProgress{Restores: 2, RestoredBytes: 1, Applied: 40}))

	require.ErrorContains(t, new(moveProgress).observe([]answer{newcomer: {Progress: databaseProgress{Applied: 1}}}, 0), "without a snapshot")
}

func TestRestoreReplacesTheDatabase(t *testing.T) {
	prepared := t.TempDir()
	require.NoError(t, writeState(t.Context(), prepared, 300))
	after := func(commands ...string) *database {
		d, err := openDatabase(t.TempDir(), prepared)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, d.close()) })
		require.NoError(t, d.apply(len(commands), func(i int) (uint64, []byte) { return uint64(i + 1), []byte(commands[i]) }))
		return d
	}
	contents := func(d *database) []byte {
		var b bytes.Buffer
		view := d.view()
		require.NoError(t, view.WriteTo(t.Context(), &b))
		require.NoError(t, view.Close())
		return b.Bytes()
	}
	from, to := after(string(loadCommand), "a", "b"), after("c")
	snapshot := contents(from)
	require.Greater(t, len(snapshot), 300*valueBytes)
	require.Error(t, to.restore(bytes.NewReader(snapshot[:len(snapshot)-1])))
	require.NoError(t, pipeDatabase(t.Context(), from, to))
	require.True(t, bytes.Equal(snapshot, contents(to)))
	require.Equal(t, from.sum.state(), to.sum.state())
	require.EqualValues(t, 3, to.progressNow().Applied)
}

func TestWritesThatStillWaitCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &steadyWriters{began: time.Now(), interval: time.Millisecond}
		w.current.Store(&writePeriod{began: w.began})
		time.Sleep(time.Second)
		require.InEpsilon(t, time.Second, w.endPeriod().P99, 0.05)
	})
}
