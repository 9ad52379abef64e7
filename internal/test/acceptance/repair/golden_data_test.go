package repair_test

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Data directories of whole clusters, as each release has written them. A release adds its own
// once, with -rewrite, and never changes those of others.

// thisRelease is the release whose directories -rewrite writes.
const thisRelease = "0.1.0"

// goldenCluster is what the members of a cluster had applied, and what its clients know.
type goldenCluster struct {
	Members  string        // with their roles
	Founders []raft.NodeID // those that have directories
	Joined   []raft.NodeID // likewise
	Commands []string
	Sessions []raft.SessionPlace // of the commands in sessions
	Replies  []raft.Result       // to them
}

// goldenClusters says what has happened to each cluster.
var goldenClusters = map[string]func(c *fixture.Cluster, e *goldenCluster){
	// All are founding members. Sessions are in the log only.
	"founded": func(c *fixture.Cluster, e *goldenCluster) {
		e.use(c, openSession(c))
	},
	// b was replaced by another disk of the same name, and d was added. Sessions are in a snapshot
	// and behind it.
	"changed": func(c *fixture.Cluster, e *goldenCluster) {
		first := openSession(c)
		e.use(c, first)
		c.MakeLeader("a")
		require.NoError(c.T, c.Node("a").RemoveMember(fixture.TimeoutContext(c.T), "b"))
		c.AwaitEnd("b")
		c.Stop("b")
		require.NoError(c.T, os.RemoveAll(c.Config("b").DataDir))
		c.Members["b"].Joins = true
		c.Start("b")
		c.Join("d")
		for _, id := range []raft.NodeID{"b", "d"} {
			require.NoError(c.T, c.Node("a").AddVoter(fixture.TimeoutContext(c.T), fixture.Member(id)))
		}
		e.use(c, openSession(c))
		c.AwaitEqual()
		for _, id := range c.IDs {
			_, err := c.Node(id).TakeSnapshot(c.T.Context())
			require.NoError(c.T, err)
		}
		e.use(c, first)
		e.use(c, openSession(c))
	},
	// Only a was left of the founding members. It was recovered, and d was added.
	"recovered": func(c *fixture.Cluster, e *goldenCluster) {
		e.use(c, openSession(c))
		c.AwaitStored()
		c.Kill(c.IDs...)
		_, err := raft.RecoverCluster(c.OfflineDir("a"), raft.Member{ID: "a"})
		require.NoError(c.T, err)
		c.Start("a")
		c.Leader()
		c.Join("d")
		require.NoError(c.T, c.Node("a").AddVoter(fixture.TimeoutContext(c.T), fixture.Member("d")))
	},
}

func openSession(c *fixture.Cluster) raft.SessionPlace {
	return raft.SessionPlace{Session: c.Session(c.Leader()).ID(), FirstAwaited: 1}
}

// use executes the next command of a session, and one without.
func (e *goldenCluster) use(c *fixture.Cluster, at raft.SessionPlace) {
	at.Sequence = 1
	for _, place := range e.Sessions {
		if place.Session == at.Session {
			at.Sequence = place.Sequence + 1
		}
	}
	result, err := c.Node(c.Leader()).ProposeInSession(c.T.Context(), at, []byte("in a session"))
	require.NoError(c.T, err)
	e.Sessions, e.Replies = append(e.Sessions, at), append(e.Replies, result)
	c.Propose(c.Leader(), "in none")
}

// check repeats the commands of all sessions, and requires the original replies.
func (e *goldenCluster) check(c *fixture.Cluster) {
	c.AwaitApplied(e.Commands...)
	require.Equal(c.T, e.Members, c.Roles(c.Leader()))
	for i, at := range e.Sessions {
		again, err := c.Node(c.Leader()).ProposeInSession(c.T.Context(), at, []byte("not executed"))
		require.NoError(c.T, err)
		require.Equal(c.T, e.Replies[i], again)
	}
}

// TestGoldenClusters starts the clusters of all releases from their directories, adds commands and members, and
// restarts them.
func TestGoldenClusters(t *testing.T) {
	writeGoldenClusters(t)
	names, err := filepath.Glob("../testdata/golden/clusters-*/*.json")
	require.NoError(t, err)
	require.NotEmpty(t, names)
	for _, name := range names {
		golden := strings.TrimSuffix(name, ".json")
		t.Run(strings.TrimPrefix(golden, "../testdata/golden/clusters-"), func(t *testing.T) {
			t.Parallel()
			data, err := os.ReadFile(name)
			require.NoError(t, err)
			var e goldenCluster
			require.NoError(t, json.Unmarshal(data, &e))
			options := fixture.Directories(t)
			synctest.Test(t, func(t *testing.T) {
				c := fixture.NewCluster(t, 0, options)
				for _, id := range append(e.Founders, e.Joined...) {
					c.Add(id).Joins = slices.Contains(e.Joined, id)
					require.NoError(t, os.CopyFS(c.Config(id).DataDir, os.DirFS(filepath.Join(golden, string(id)))))
				}
				c.Start(c.IDs...)
				e.check(c)
				e.use(c, e.Sessions[0])
				e.use(c, openSession(c))
				leader := c.Leader()
				c.Join("new")
				require.NoError(t, c.Node(leader).AddVoter(fixture.TimeoutContext(t), fixture.Member("new")))
				e.Members, e.Commands = c.Roles(c.Leader()), c.AwaitEqual()
				c.Stop(c.IDs...)
				c.Start(c.IDs...)
				e.check(c)
			})
		})
	}
}

// writeGoldenClusters writes the directories of this release if -rewrite is set and they do not exist. The members
// of "founded" are stopped first. The others still run, so their files are those that a crash leaves.
func writeGoldenClusters(t *testing.T) {
	root := "../testdata/golden/clusters-" + thisRelease
	if _, err := os.Stat(root); !*fixture.Rewrite || !errors.Is(err, fs.ErrNotExist) {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(goldenClusters)) {
		options := fixture.Directories(t)
		options.Ended = fixture.MayBeRemoved
		options.Configure = func(config *raft.Config) { config.TrailingEntries = 1 }
		synctest.Test(t, func(t *testing.T) {
			c := fixture.StartCluster(t, 3, options)
			var e goldenCluster
			goldenClusters[name](c, &e)
			e.Commands, e.Members = c.AwaitEqual(), c.Roles(c.Leader())
			synctest.Wait()
			for _, id := range c.Running() {
				if c.Members[id].Joins {
					e.Joined = append(e.Joined, id)
				} else {
					e.Founders = append(e.Founders, id)
				}
				if name == "founded" {
					c.Stop(id)
				}
				fixture.KeepDirectory(t, c.Config(id).DataDir, filepath.Join(root, name, string(id)))
			}
			data, err := json.MarshalIndent(e, "", "\t")
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(filepath.Join(root, name+".json"), append(data, '\n'), 0o644))
		})
	}
}

// Version 0.1.0 records the disks of peers outside the log. A founder that has lost its disk does not count after
// the upgrade either.
func TestGoldenFounderComesBackWithoutItsDisk(t *testing.T) {
	fixture.PlainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	options := fixture.Directories(t)
	options.Ended = fixture.AnyExit
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 3, options)
		for _, id := range []raft.NodeID{"a", "b"} {
			require.NoError(t, os.CopyFS(c.Config(id).DataDir, os.DirFS("../testdata/golden/clusters-0.1.0/founded/"+string(id))))
		}
		c.Start("b", "c")
		for range 20 {
			time.Sleep(electionTimeout)
			require.Empty(t, c.Status("b").Leader)
		}
		c.Start("a")
		c.LeaderOf("a", "b")
		c.AwaitEnd("c")
		require.ErrorIs(t, c.Node("c").Err(), raft.ErrOtherDisk)
		require.Empty(t, c.Applied("c"))
	})
}

// A member of version 0.1.0, whose log names no disks, is recovered. The new members reuse the ids of the lost
// ones.
func TestGoldenClusterIsRecovered(t *testing.T) {
	t.Parallel()
	options := fixture.Directories(t)
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 1, options)
		dir := c.Config("a").DataDir
		require.NoError(t, os.CopyFS(dir, os.DirFS("../testdata/golden/clusters-0.1.0/founded/a")))
		_, err := raft.RecoverCluster(dir, raft.Member{ID: "a"})
		require.NoError(t, err)
		c.Start("a")
		c.Leader()
		c.Join("b")
		c.Join("c")
		for _, id := range []raft.NodeID{"b", "c"} {
			require.NoError(t, c.Node("a").AddVoter(fixture.TimeoutContext(t), fixture.Member(id)))
		}
		c.Kill("a")
		c.Propose(c.Leader(), "without the survivor")
		c.Start("a")
		c.Propose(c.Leader(), "goes on")
		require.Equal(t, []string{"in a session", "in none", "without the survivor", "goes on"}, c.AwaitEqual())
	})
}

// Version 0.2.0 has written these directories, and was killed while the disk of c was being replaced. Its
// configurations have no intents. c was a voter with the metadata "rack 7", and three commands are committed.

// startInterrupted starts a cluster from copies of such directories.
func startInterrupted(t *testing.T, name string, options fixture.Options) *fixture.Cluster {
	c := fixture.NewCluster(t, 3, options)
	c.Members["c"].Joins = name == "vacancy"
	for _, id := range c.IDs {
		require.NoError(t, os.CopyFS(c.Config(id).DataDir, os.DirFS("../testdata/golden/interrupted-0.2.0/"+name+"/"+string(id))))
		c.Start(id)
	}
	return c
}

// requireReturned requires that c has its old role and metadata, and counts towards the quorum.
func requireReturned(c *fixture.Cluster, commands ...string) {
	c.T.Helper()
	c.AwaitVoters("abc")
	require.Equal(c.T, raft.Member{ID: "c", Address: fixture.AddressOf("c"), Role: raft.Voter, Metadata: []byte("rack 7")}, c.Status("c").Members[2])
	c.Restart(c.IDs...)
	c.Kill("a")
	c.Propose(c.Leader(), "without a")
	c.AwaitApplied(append(commands, "without a")...)
}

// c has a ticket. The log still has its old disk, or has the new one as a learner.
func TestGoldenRepairGoesOn(t *testing.T) {
	fixture.PlainOnly(t, "the test knows the files of a node's directory")
	t.Parallel()
	for _, name := range []string{"ticket", "ticket-learner"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startInterrupted(t, name, fixture.Repairing(t))
				c.AwaitRepair([]string{"command 0", "command 1", "command 2"}, "c")
				requireReturned(c, "command 0", "command 1", "command 2", "afterwards")
			})
		})
	}
}

// EnsureMember has removed c, and has not added its new disk yet.
func TestGoldenReplacementGoesOn(t *testing.T) {
	t.Parallel()
	t.Run("by EnsureMember", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := startInterrupted(t, "vacancy", fixture.Directories(t))
			require.NoError(t, c.Node("b").EnsureMember(t.Context(), raft.Member{ID: "c"}))
			requireReturned(c, "command 0", "command 1", "command 2")
		})
	})
	t.Run("by asking", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			options := fixture.Directories(t)
			options.Configure = fixture.WithSameConfig(3, fixture.AdmitMembers).Configure
			requireReturned(startInterrupted(t, "vacancy", options), "command 0", "command 1", "command 2")
		})
	})
}
