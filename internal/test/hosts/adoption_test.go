package hosts_test

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// site is a fleet with real directories, on whose machines plain nodes may run too.
type site struct {
	*fleet
	root  string
	plain map[raft.NodeID]*raft.Node
}

// newSite returns three machines on which nothing runs yet. Logs keep one entry before a snapshot.
func newSite(t *testing.T, root string, o options) *site {
	s, configure := &site{root: root, plain: map[raft.NodeID]*raft.Node{}}, o.configure
	o.configure = func(c *raft.HostConfig) {
		c.Storage, c.DataDir, c.TrailingEntries = nil, s.hostDir(c.ID), 1
		if configure != nil {
			configure(c)
		}
	}
	s.fleet = newFleet(t, 3, o)
	return s
}

// inTempSite is inSite in a new directory.
func inTempSite(t *testing.T, o options, test func(*testing.T, *site)) {
	t.Helper()
	inSite(t, testenv.TempDir(t), o, test)
}

// inSite runs a test in a bubble, with the directories below root.
func inSite(t *testing.T, root string, o options, test func(*testing.T, *site)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, newSite(t, root, o)) })
}

func (s *site) hostDir(id raft.NodeID) string { return filepath.Join(s.root, "host-"+string(id)) }
func (s *site) nodeDir(id raft.NodeID) string { return filepath.Join(s.root, "node-"+string(id)) }

func (s *site) groupPath(id raft.NodeID, group raft.GroupID) string {
	return fmt.Sprint(s.hostDir(id), "/groups/", group)
}

func (s *site) plainConfig(id raft.NodeID, founders ...raft.NodeID) raft.Config {
	return raft.Config{
		ID: id, Address: fixture.AddressOf(id), Peers: peers(founders...), Cluster: "fleet", DataDir: s.nodeDir(id),
		SegmentBytes: 64 << 10, TrailingEntries: 1, HeartbeatInterval: heartbeat, ElectionTimeout: electionTimeout,
	}
}

func (s *site) startPlain(config raft.Config, transport raft.Transport) error {
	n, err := raft.NewNode(config, new(recorder), transport)
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = n.Stop(context.Background()) })
	s.plain[config.ID] = n
	return n.Start(s.context())
}

// runPlain leaves the directories of a stopped cluster with a command in a snapshot, and one after it.
func (s *site) runPlain(ids ...raft.NodeID) (commands []string) {
	for _, id := range ids {
		config := s.plainConfig(id, ids...)
		config.ForwardProposals = true
		require.NoError(s.t, s.startPlain(config, s.network.Transport(id)))
	}
	commands = []string{"in a snapshot", "in the log"}
	for i, command := range commands {
		_, err := s.plain[ids[0]].WaitForLeader(s.context())
		require.NoError(s.t, err)
		_, err = s.plain[ids[0]].Propose(s.context(), []byte(command))
		require.NoError(s.t, err)
		time.Sleep(2 * heartbeat)
		for _, id := range ids {
			if i == 0 {
				_, err = s.plain[id].TakeSnapshot(s.context())
				require.NoError(s.t, err)
			}
		}
	}
	for _, id := range ids {
		require.NoError(s.t, s.plain[id].Stop(s.context()))
	}
	return commands
}

func (s *site) adopt(id raft.NodeID, group raft.GroupID) error {
	return raft.AdoptDataDir(s.hostDir(id), s.nodeDir(id), group)
}

// filesIn returns the contents of the files below a directory, without locks.
func filesIn(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	require.NoError(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || entry.Name() == "LOCK" {
			return err
		}
		data, err := os.ReadFile(filepath.Join(dir, name))
		files[name] = string(data)
		return err
	}))
	return files
}

func TestStoppedClusterBecomesAGroup(t *testing.T) {
	t.Parallel()
	moved := map[raft.NodeID]string{"a": "new a", "b": fixture.AddressOf("b"), "c": "new c"}
	for name, configure := range map[string]func(*raft.HostConfig){
		"as it was":                   nil,
		"with new name and addresses": func(c *raft.HostConfig) { c.Cluster, c.Address, c.Peers = "other", moved[c.ID], moved },
	} {
		t.Run(name, func(t *testing.T) {
			inTempSite(t, options{configure: configure, connect: overPipes(testenv.NewPipeNetwork())}, func(t *testing.T, s *site) {
				want := s.runPlain(abc...)
				for _, id := range abc {
					before, err := raft.InspectSurvivor(s.nodeDir(id))
					require.NoError(t, err)
					require.NoError(t, s.adopt(id, 7))
					require.NoError(t, s.adopt(id, 7), "it may be repeated")
					after, err := raft.VerifyDataDir(s.groupPath(id, 7))
					require.NoError(t, err)
					require.Equal(t, before, after)
				}
				s.start(abc...)
				s.propose(7, "hosted")
				s.stop(abc...)
				require.NoError(t, s.adopt("a", 7), "even after the replica has run")
				s.start(abc...)
				require.Equal(t, append(want, "hosted"), s.awaitEqual(7, abc...))
				for _, id := range abc {
					require.Equal(t, []opening{{7, false}, {7, false}}, s.opened(id))
					isSame := s.plain[id].Status().Fingerprint == s.node(id, 7).Status().Fingerprint
					require.Equal(t, configure == nil, isSame, "a new name brings a new fingerprint")
				}
			})
		})
	}
}

func TestRefusedAdoptionLeavesTheNodeAsItWas(t *testing.T) {
	t.Parallel()
	inTempSite(t, options{}, func(t *testing.T, s *site) {
		s.runPlain(abc...)
		files := filesIn(t, s.nodeDir("a"))
		s.start("a", "b")
		s.create("a", 1, "a")
		require.ErrorIs(t, s.adopt("a", 2), raft.ErrDataDirInUse)
		s.stop("a", "b")
		require.ErrorIs(t, s.adopt("a", 1), fs.ErrExist)
		for _, c := range []struct {
			hostDir, nodeDir string
			want             error
		}{
			{s.hostDir("b"), s.nodeDir("a"), raft.ErrInvalidChange},
			{s.nodeDir("a") + "/", s.nodeDir("a"), raft.ErrInvalidChange},
			{s.nodeDir("b"), s.nodeDir("a"), fs.ErrExist},
			{s.groupPath("a", 2), s.nodeDir("a"), raft.ErrInvalidChange},
			{"", s.nodeDir("a"), raft.ErrConfig},
			{s.hostDir("c"), s.hostDir("a"), raft.ErrInvalidChange},
			{s.hostDir("c"), s.groupPath("a", 1), raft.ErrInvalidChange},
			{s.hostDir("c"), s.nodeDir("missing"), raft.ErrNoData},
			{s.hostDir("c"), s.root, raft.ErrNoData},
		} {
			require.ErrorIs(t, raft.AdoptDataDir(c.hostDir, c.nodeDir, 2), c.want, "%v", c)
		}
		require.Equal(t, files, filesIn(t, s.nodeDir("a")))

		require.NoError(t, s.startPlain(s.plainConfig("c", abc...), s.network.Transport("c")))
		require.ErrorIs(t, s.adopt("c", 2), raft.ErrDataDirInUse)
		require.NoError(t, s.plain["c"].Stop(t.Context()))
		flipIn(t, s.nodeDir("c"), ".snap", "in a snapshot")
		require.ErrorIs(t, s.adopt("c", 2), raft.ErrCorrupt)
		require.NoError(t, os.WriteFile(s.nodeDir("c")+"/repair.moving", nil, 0o600))
		require.ErrorIs(t, s.adopt("c", 2), raft.ErrChangeInProgress)
		require.NoDirExists(t, s.hostDir("c"))
	})
}

func TestAdoptionTakesOrdinaryPaths(t *testing.T) {
	root := testenv.TempDir(t)
	t.Chdir(root)
	inSite(t, root, options{}, func(t *testing.T, s *site) {
		want := s.runPlain("a")
		require.NoError(t, raft.AdoptDataDir("new/../deep/er/", "./node-a/", 0))
		require.NoError(t, os.Rename("deep/er", "host-a"))
		require.NoError(t, s.adopt("a", 0), "the host is recognized under another name")
		s.start("a")
		require.Equal(t, want, s.awaitEqual(0, "a"))
	})
}

func TestAdoptionAfterADeletion(t *testing.T) {
	t.Parallel()
	inTempSite(t, options{}, func(t *testing.T, s *site) {
		want := s.runPlain("a")
		older := filepath.Join(s.root, "older")
		require.NoError(t, os.CopyFS(older, os.DirFS(s.nodeDir("a"))))
		s.start("a")
		s.create("a", 1, "a")
		s.propose(1, "of the deleted replica")
		s.remove("a", 1)
		s.stop("a")
		require.NoError(t, s.adopt("a", 1))
		s.start("a")
		require.Equal(t, want, s.awaitEqual(1, "a"))
		s.remove("a", 1)
		s.stop("a")
		require.ErrorIs(t, s.adopt("a", 1), raft.ErrInvalidChange)
		require.ErrorIs(t, raft.AdoptDataDir(s.hostDir("a"), older, 1), raft.ErrOtherDisk)
		s.start("a")
		s.create("a", 1)
		s.remove("a", 1)
		s.stop("a")
		require.ErrorIs(t, raft.AdoptDataDir(s.hostDir("a"), older, 1), raft.ErrOtherDisk, "a replica in between changes nothing")
	})
}

// Such a founder would count for the blank that the deleted replica has voted for.
func TestFounderWithoutALeaderIsNotAdoptedOverATombstone(t *testing.T) {
	t.Parallel()
	inTempSite(t, options{}, func(t *testing.T, s *site) {
		fixture.BeginBlank(t, s.plainConfig("a", abc...))
		s.start("a")
		s.create("a", 0, abc...)
		s.remove("a", 0)
		s.stop("a")
		require.ErrorIs(t, s.adopt("a", 0), raft.ErrOtherDisk)
		require.NoError(t, s.adopt("a", 1))
	})
}

// The log of version 0.1.0 names no incarnations.
func TestClusterOfTheFirstReleaseIsAdopted(t *testing.T) {
	t.Parallel()
	inTempSite(t, options{configure: func(c *raft.HostConfig) { c.Peers = peers(abc...) }}, func(t *testing.T, s *site) {
		for _, id := range abc {
			require.NoError(t, os.CopyFS(s.nodeDir(id), os.DirFS("../acceptance/testdata/golden/clusters-0.1.0/founded/"+string(id))))
			require.NoError(t, s.adopt(id, 1))
		}
		s.start(abc...)
		s.propose(1, "hosted")
		require.Equal(t, []string{"in a session", "in none", "hosted"}, s.awaitEqual(1, abc...))
	})
}

// rehearsal gives hosts a and b their own name and addresses. Host c stands for the original cluster, whose
// addresses are in their logs.
func rehearsal() options {
	staging := map[raft.NodeID]string{"a": "staging a", "b": "staging b"}
	return options{connect: overPipes(testenv.NewPipeNetwork()), configure: func(c *raft.HostConfig) {
		if c.ID != "c" {
			c.Cluster, c.Address, c.Peers = "staging", staging[c.ID], staging
		}
	}}
}

// Version 0.1.0 records no name, so only the Peers of the hosts show that these are copies.
func TestAdoptedCopiesOfTheFirstReleaseAreDetected(t *testing.T) {
	t.Parallel()
	inTempSite(t, rehearsal(), func(t *testing.T, s *site) {
		for _, id := range abc {
			require.NoError(t, os.CopyFS(s.nodeDir(id), os.DirFS("../acceptance/testdata/golden/clusters-0.1.0/founded/"+string(id))))
			require.NoError(t, s.adopt(id, 0))
		}
		s.start(abc...)
		s.propose(0, "rehearsed")
		require.Equal(t, []string{"in a session", "in none", "rehearsed"}, s.awaitEqual(0, "a", "b"))
		require.NotEqual(t, s.node("c", 0).Status().Fingerprint, s.node("a", 0).Status().Fingerprint)
	})
}
