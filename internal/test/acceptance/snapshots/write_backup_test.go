package snapshots_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// startFromState restores a backup of state on a, adds b and c, and restarts all three after one more command.
func startFromState(t *testing.T, last raft.EntryID, state any, machine func(raft.NodeID) raft.StateMachine) *fixture.Cluster {
	data, err := json.Marshal(state)
	require.NoError(t, err)
	var written bytes.Buffer
	require.NoError(t, raft.WriteBackup(&written, last, bytes.NewReader(data)))
	covered, size, err := raft.InspectBackup(bytes.NewReader(written.Bytes()))
	require.NoError(t, err)
	require.Equal(t, last, covered)
	require.EqualValues(t, len(data), size)

	options := fixture.Directories(t)
	options.Machine = machine
	c := fixture.NewCluster(t, 1, options)
	require.NoError(t, raft.RestoreBackup(&written, c.Config("a").DataDir, fixture.Member("a")))
	c.Start("a")
	c.Leader()
	c.Restart("a")
	c.Leader()
	for _, id := range []raft.NodeID{"b", "c"} {
		c.Join(id)
		require.NoError(t, c.Node("a").AddVoter(fixture.TimeoutContext(t), fixture.Member(id)))
	}
	result, err := c.Session("a").Propose(t.Context(), []byte("new"))
	require.NoError(t, err)
	require.Greater(t, result.Index, last.Index)
	require.Greater(t, result.Term, last.Term)
	c.Restart(c.IDs...)
	c.Leader()
	return c
}

func TestWrittenBackupBecomesACluster(t *testing.T) {
	t.Parallel()
	for _, last := range []raft.EntryID{{Index: 1, Term: 1}, {Index: 5000, Term: 7}, {Index: 1 << 47, Term: 1<<48 - 1<<32 - 1}} {
		t.Run(fmt.Sprint("plain at ", last.Index), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				startFromState(t, last, []string{"old"}, nil).AwaitApplied("old", "new")
			})
		})
		for _, applied := range []raft.Index{last.Index / 2, last.Index} {
			t.Run(fmt.Sprint("durable at ", applied, " of ", last.Index), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					state := fixture.DurableState{Commands: []string{"old"}, Applied: applied}
					startFromState(t, last, state, fixture.DurableMachines(nil).Machine).AwaitApplied("old", "new")
				})
			})
		}
	}
}

func TestWriteBackupRefusesBadArguments(t *testing.T) {
	t.Parallel()
	var w bytes.Buffer
	for want, last := range map[string]raft.EntryID{
		"index is 0: want 1 to":     {Term: 1},
		"index is 140737488355329:": {Index: 1<<47 + 1, Term: 1},
		"term is 0: want 1 to":      {Index: 1},
		"term is 281470681743360:":  {Index: 1, Term: 1<<48 - 1<<32},
	} {
		require.ErrorContains(t, raft.WriteBackup(&w, last, strings.NewReader("state")), want)
	}
	first := raft.EntryID{Index: 1, Term: 1}
	require.ErrorContains(t, raft.WriteBackup(nil, first, strings.NewReader("state")), "the writer is nil")
	require.ErrorContains(t, raft.WriteBackup(&w, first, nil), "the state is nil")
	require.Zero(t, w.Len())
}

func TestFailedWriteBackupLeavesNoBackup(t *testing.T) {
	t.Parallel()
	first, state := raft.EntryID{Index: 1, Term: 1}, make([]byte, 600<<10)
	for _, failure := range []error{fixture.ErrMachine, io.ErrUnexpectedEOF, fmt.Errorf("cut off: %w", io.EOF)} {
		for _, size := range []int{0, 256 << 10, len(state)} {
			var w bytes.Buffer
			broken := io.MultiReader(bytes.NewReader(state[:size]), iotest.ErrReader(failure))
			require.ErrorIs(t, raft.WriteBackup(&w, first, broken), failure)
			_, _, err := raft.InspectBackup(&w)
			require.ErrorIs(t, err, raft.ErrCorrupt)
		}
	}
	errFull := errors.New("full")
	for failing := range 6 { // the header, the metadata, three parts and the end
		var w bytes.Buffer
		calls := 0
		err := raft.WriteBackup(writerFunc(func(p []byte) (int, error) {
			if calls++; calls == failing+1 {
				return 0, errFull
			}
			return w.Write(p)
		}), first, bytes.NewReader(state))
		require.ErrorIs(t, err, errFull)
		_, _, err = raft.InspectBackup(&w)
		require.ErrorIs(t, err, raft.ErrCorrupt)
	}
}

func TestWriteBackupStreams(t *testing.T) {
	t.Parallel()
	read, written := 0, 0
	count := writerFunc(func(p []byte) (int, error) {
		read += len(p)
		require.Less(t, read-written, 1<<20, "bytes in memory")
		return len(p), nil
	})
	w := writerFunc(func(p []byte) (int, error) { written += len(p); return len(p), nil })
	require.NoError(t, raft.WriteBackup(w, raft.EntryID{Index: 1, Term: 1}, io.TeeReader(bytes.NewReader(make([]byte, 4<<20)), count)))
	require.Greater(t, written, 4<<20)
}
