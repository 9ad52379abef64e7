package hosts_test

import (
	"bytes"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// restoreTo restores a backup with the command "saved" as node a.
func restoreTo(t *testing.T, dir string) error {
	var backup bytes.Buffer
	require.NoError(t, raft.WriteBackup(&backup, raft.EntryID{Index: 1, Term: 1}, strings.NewReader(`["saved"]`)))
	return raft.RestoreBackup(&backup, dir, fixture.Member("a"))
}

// requireNoTarget checks that neither tool which writes a directory takes these paths.
func requireNoTarget(t *testing.T, paths ...string) {
	require.NoError(t, restoreTo(t, "source"))
	before := filesIn(t, ".")
	for _, path := range paths {
		require.ErrorIs(t, restoreTo(t, path), fs.ErrExist, path)
		require.ErrorIs(t, raft.AdoptDataDir(path, "source", 7), raft.ErrInvalidChange, path)
	}
	require.Equal(t, before, filesIn(t, "."))
}

func TestNoToolWritesToTheGroupOfAFutureHost(t *testing.T) {
	t.Chdir(testenv.TempDir(t))
	require.NoError(t, os.MkdirAll("prepared/groups", 0o700))
	requireNoTarget(t, "host/groups/7", "./host/groups/7/", "host//groups//007", "host/groups/7/.", "host/groups/7.1", "prepared/groups/0", "groups/7")
	require.NoDirExists(t, "host")
	if os.Symlink("prepared/groups", "link") == nil {
		require.ErrorIs(t, restoreTo(t, "link/7"), fs.ErrExist)
	}
}

func TestNoToolWritesAmongTheGroupsOfAHost(t *testing.T) {
	t.Chdir(testenv.TempDir(t))
	require.NoError(t, restoreTo(t, "host/beside"))
	require.NoError(t, raft.AdoptDataDir("host", "host/beside", 1))
	require.NoError(t, os.Mkdir("host/groups/7", 0o700))
	require.NoError(t, os.Mkdir("host/groups/8.1", 0o700))
	requireNoTarget(t, "host/groups/7", "host/groups/8.1", "host/groups/1.2", "host/groups/seven", "host/groups/1.1/below")
}

func TestNodesMayLieInADirectoryNamedGroups(t *testing.T) {
	t.Chdir(testenv.TempDir(t))
	require.NoError(t, restoreTo(t, "data"))
	require.NoError(t, os.MkdirAll("data/groups/7", 0o700))
	for _, path := range []string{"data/groups/7", "data/groups/8/raft", "data/groups/nine"} {
		require.NoError(t, restoreTo(t, path))
		_, err := raft.VerifyDataDir(path)
		require.NoError(t, err)
	}
}

func TestDirectoryAtThePathOfAGroupDoesNotPassForIt(t *testing.T) {
	t.Chdir(testenv.TempDir(t))
	require.NoError(t, restoreTo(t, "first"))
	require.NoError(t, raft.AdoptDataDir("host", "first", 1))
	require.NoError(t, os.Mkdir("host/groups/1", 0o700))
	_, err := raft.VerifyDataDir("host/groups/1")
	require.NoError(t, err, "an empty directory hides no replica")

	require.NoError(t, restoreTo(t, "second"))
	want, err := raft.VerifyDataDir("second")
	require.NoError(t, err)
	require.NoError(t, os.Rename("second", "host/groups/2"))
	for _, err := range offlineErrors("host/groups/2") {
		require.ErrorContains(t, err, "has the data of a node")
	}
	for range 2 {
		require.NoError(t, raft.AdoptDataDir("host", "host/groups/2", 2))
	}
	got, err := raft.VerifyDataDir("host/groups/2")
	require.NoError(t, err)
	require.Equal(t, want, got)
}
