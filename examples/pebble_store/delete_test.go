package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestDeletionLeavesNoKeys(t *testing.T) {
	t.Parallel()
	for name, begin := range map[string]func(*testing.T, *server){
		"complete": func(t *testing.T, s *server) {
			require.NoError(t, s.deleteReplica(testContext(t), 1))
			require.Empty(t, contents(t, s.store.db, 1))
		},
		"interrupted before Host.Delete": func(t *testing.T, s *server) {
			require.NoError(t, s.store.beginDeletion(1))
		},
		"interrupted after Host.Delete": func(t *testing.T, s *server) {
			require.NoError(t, s.store.beginDeletion(1))
			require.NoError(t, s.deleteLog(testContext(t), 1))
			require.NotEmpty(t, contents(t, s.store.db, 1))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			s := startAlone(t, dir, 1, 2)
			mustWrite(t, s, 1, put("key", "deleted"))
			mustWrite(t, s, 2, put("key", "kept"))
			begin(t, s)
			require.NoError(t, s.stop())

			s = startAlone(t, dir)
			groups, err := storedGroups(s.store.db)
			require.NoError(t, err)
			require.Equal(t, map[raft.GroupID]bool{2: true}, groups)
			require.Equal(t, 1, s.host.Status().Groups)
			require.Equal(t, "kept", mustGet(t, s, 2, "key"))
			_, _, err = s.get(testContext(t), 1, []byte("key"), linearizable)
			require.ErrorIs(t, err, errNoReplica)
		})
	}
}

func TestStartWithoutTheLogDeletesNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	log, aside := filepath.Join(dir, "raft"), filepath.Join(dir, "aside")
	s := startAlone(t, dir, 1)
	mustWrite(t, s, 1, put("key", "kept"))
	require.NoError(t, s.stop())

	require.NoError(t, os.Rename(log, aside))
	s = startAlone(t, dir)
	require.Zero(t, s.host.Status().Groups)
	require.Equal(t, map[string]string{"key": "kept"}, contents(t, s.store.db, 1))
}

func TestStoppedServerRefusesCalls(t *testing.T) {
	t.Parallel()
	s := startAlone(t, t.TempDir(), 1)
	require.NoError(t, s.stop())
	require.ErrorIs(t, s.deleteReplica(testContext(t), 1), raft.ErrStopped)
	_, err := s.write(testContext(t), 1, put("key", "value"))
	require.ErrorIs(t, err, raft.ErrNotAccepted)
	_, _, err = s.get(testContext(t), 1, []byte("key"), linearizable)
	require.ErrorIs(t, err, raft.ErrNotAccepted)
}
