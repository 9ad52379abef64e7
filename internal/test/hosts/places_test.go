package hosts_test

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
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

// placeRestoredNode moves a restored node to a path below the directory of host a.
func (s *site) placeRestoredNode(below string) string {
	dir := filepath.Join(s.hostDir("a"), below)
	require.NoError(s.t, restoreTo(s.t, s.nodeDir("a")))
	require.NoError(s.t, os.MkdirAll(filepath.Dir(dir), 0o700))
	require.NoError(s.t, os.Rename(s.nodeDir("a"), dir))
	return dir
}

func (s *site) requireNoStartBeside(below string) {
	files := filesIn(s.t, s.hostDir("a"))
	err := s.build("a").Start(s.context())
	require.ErrorIs(s.t, err, fs.ErrExist)
	require.ErrorContains(s.t, err, below+" has the data of a node")
	require.Equal(s.t, files, filesIn(s.t, s.hostDir("a")))
}

func TestNewHostDoesNotStartBesideANode(t *testing.T) {
	t.Parallel()
	for _, below := range []string{"groups/7", "groups/7.1", "groups/seven", "groups"} {
		inTempSite(t, options{}, func(t *testing.T, s *site) {
			s.placeRestoredNode(below)
			s.requireNoStartBeside(below)
		})
	}
}

func TestHostDoesNotRemoveANodeInThePlaceOfADeletedReplica(t *testing.T) {
	t.Parallel()
	inTempSite(t, options{}, func(t *testing.T, s *site) {
		s.start("a")
		s.create("a", 7, "a")
		s.remove("a", 7)
		s.stop("a")
		s.placeRestoredNode("groups/7.1")
		s.requireNoStartBeside("groups/7.1")
	})
}

func TestHostStartsOnceTheNodeAmongItsGroupsIsAdopted(t *testing.T) {
	t.Parallel()
	inTempSite(t, options{}, func(t *testing.T, s *site) {
		require.NoError(t, raft.AdoptDataDir(s.hostDir("a"), s.placeRestoredNode("groups/7"), 7))
		require.NoError(t, os.Mkdir(s.hostDir("a")+"/groups/lost+found", 0o700))
		require.NoError(t, os.WriteFile(s.hostDir("a")+"/groups/notes", nil, 0o600))
		s.start("a")
		s.propose(7, "new")
		require.Equal(t, []string{"saved", "new"}, s.awaitEqual(7, "a"))
	})
}
