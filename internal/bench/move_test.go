package main

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// smokeMove measures one row of moves with a state of a few MiB, and a log that is compacted early.
func smokeMove(t *testing.T, peer string, c moveCase, limit time.Duration) results {
	t.Parallel()
	chosen, err := chooseRows("^move/" + string(c) + "$")
	require.NoError(t, err)
	m, _ := smoke(t, peer, chosen, func(m *matrix) {
		m.stateMiB, m.moveLimit, m.ours = 8, limit, `{"SnapshotBytes": 1048576, "ElectionTimeout": 500000000}`
	})
	rs, err := readResults(resultsFile(m.out))
	require.NoError(t, err)
	return rs
}

func TestMoveIsMeasured(t *testing.T) {
	t.Parallel()
	for _, peer := range []string{ours, "dragonboat", pipe} {
		t.Run(peer, func(t *testing.T) {
			rs := smokeMove(t, peer, largeMove, time.Minute)
			for _, m := range []metric{moveSeconds, senderHeap, receiverHeap} {
				require.Positive(t, medianOf(rs[0].Samples[m]), m)
			}
			var out strings.Builder
			moveCosts.write(&out, rs)
			require.Contains(t, out.String(), "| large: the move, s |")
		})
	}
}

func TestMoveEndsAtItsLimit(t *testing.T) {
	rs := smokeMove(t, ours, farMove, time.Millisecond)
	require.Empty(t, rs[0].Samples[moveSeconds])
	require.Contains(t, summary(rs), "the newcomer had not caught up")
}

// The log holds each command, so a figure below 1 means that writes escape the count.
func TestWrittenBytesIncludeTheLog(t *testing.T) {
	rs := smokeMove(t, ours, noMove, time.Minute)
	require.Greater(t, medianOf(rs[0].Samples[writtenPerByte]), 1.)
}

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
