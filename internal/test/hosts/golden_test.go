package hosts_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Directories of three hosts, as each format has them. A new format adds its own once, with -rewrite, and never
// changes those of others.

// thisFormat is the set of directories that -rewrite writes.
const thisFormat = "testdata/golden/hosts-1"

// The groups of the golden hosts.
const (
	goldenInLog     raft.GroupID = 1       // has no snapshot
	goldenCompacted raft.GroupID = 2       // has snapshots, and has made the hosts clean their logs
	goldenRecreated raft.GroupID = 3       // c has deleted its replica, and has got another
	goldenDeleted   raft.GroupID = 4       // all have a tombstone
	goldenAdopted   raft.GroupID = 1 << 40 // was a cluster of plain nodes; the directory of a's is kept too
)

// goldenGroup is what the replicas of a group had.
type goldenGroup struct {
	Fingerprint string
	Commands    []string
}

func TestGoldenHosts(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat(thisFormat); *fixture.Rewrite && errors.Is(err, fs.ErrNotExist) {
		inTempSite(t, options{}, writeGoldenHosts)
	}
	sets, err := filepath.Glob("testdata/golden/hosts-*")
	require.NoError(t, err)
	require.NotEmpty(t, sets)
	for _, set := range sets {
		t.Run(filepath.Base(set), func(t *testing.T) {
			inTempSite(t, options{}, func(t *testing.T, s *site) {
				require.NoError(t, os.CopyFS(s.root, os.DirFS(set)))
				checkGoldenHosts(t, s)
			})
		})
	}
}

func checkGoldenHosts(t *testing.T, s *site) {
	data, err := os.ReadFile(filepath.Join(s.root, "groups.json"))
	require.NoError(t, err)
	var groups map[raft.GroupID]goldenGroup
	require.NoError(t, json.Unmarshal(data, &groups))
	for group := range groups {
		for _, id := range abc {
			_, err := raft.VerifyDataDir(s.groupPath(id, group))
			require.NoError(t, err)
		}
	}
	require.ErrorContains(t, s.startPlain(s.plainConfig("a", abc...), s.network.Transport("a")), fmt.Sprint("has moved to group ", goldenAdopted))
	require.NoError(t, s.adopt("a", goldenAdopted), "the host knows the token of the notice")

	for range 2 {
		s.start(abc...)
		for group, want := range groups {
			require.Equal(t, want.Commands, s.awaitEqual(group, abc...))
			require.Equal(t, "a:voter b:voter c:voter ", s.roles(group))
			require.Equal(t, want.Fingerprint, s.leading(group).Status().Fingerprint)
			s.propose(group, "later")
			groups[group] = goldenGroup{want.Fingerprint, append(want.Commands, "later")}
		}
		for _, id := range abc {
			require.Equal(t, len(groups), s.host(id).Status().Groups)
			for _, opened := range s.opened(id) {
				require.False(t, opened.isNew)
			}
			_, err = s.host(id).Create(t.Context(), goldenDeleted, peers(id))
			require.ErrorIs(t, err, raft.ErrOtherDisk)
		}
		s.stop(abc...)
	}
}

// writeGoldenHosts stops a first. The others still run, so their files are those that a crash leaves.
func writeGoldenHosts(t *testing.T, s *site) {
	s.runPlain(abc...)
	for _, id := range abc {
		require.NoError(t, s.adopt(id, goldenAdopted))
	}
	s.start(abc...)
	s.found(int(goldenDeleted))
	snapshot := func(group raft.GroupID) {
		s.awaitEqual(group, abc...)
		for _, id := range abc {
			_, err := s.node(id, group).TakeSnapshot(t.Context())
			require.NoError(t, err)
		}
	}
	snapshot(goldenRecreated)
	leader := s.makeLeader(goldenRecreated, "a")
	require.NoError(t, leader.RemoveMember(s.context(), "c"))
	s.remove("c", goldenRecreated)
	require.NoError(t, leader.AddVoter(s.context(), fixture.Member("c")))
	for _, id := range abc {
		s.remove(id, goldenDeleted)
	}
	for i := range 100 {
		s.propose(goldenCompacted, fmt.Sprintf("%-12000d", i))
		if i%5 == 4 {
			snapshot(goldenCompacted)
		}
	}
	for _, id := range abc {
		require.NoFileExists(t, filepath.Join(s.hostDir(id), "0000000000000001.wal"))
	}
	groups := map[raft.GroupID]goldenGroup{}
	for _, group := range []raft.GroupID{goldenInLog, goldenCompacted, goldenRecreated, goldenAdopted} {
		s.propose(group, "last")
		groups[group] = goldenGroup{s.leading(group).Status().Fingerprint, s.awaitEqual(group, abc...)}
	}
	s.stop("a")
	synctest.Wait()
	files := filesIn(t, s.root)
	data, err := json.MarshalIndent(groups, "", "\t")
	require.NoError(t, err)
	files["groups.json"] = string(data) + "\n"
	for name, content := range files {
		if !strings.HasSuffix(name, ".spare") && !strings.HasPrefix(name, "node-b") && !strings.HasPrefix(name, "node-c") {
			name = filepath.Join(thisFormat, name)
			require.NoError(t, os.MkdirAll(filepath.Dir(name), 0o755))
			require.NoError(t, os.WriteFile(name, []byte(content), 0o644))
		}
	}
}
