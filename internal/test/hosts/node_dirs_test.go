package hosts_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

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
