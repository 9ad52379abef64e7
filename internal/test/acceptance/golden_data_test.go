package raft_test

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
var goldenClusters = map[string]func(c *cluster, e *goldenCluster){
	// All are founding members. Sessions are in the log only.
	"founded": func(c *cluster, e *goldenCluster) {
		e.use(c, c.openSession())
	},
	// b was replaced by another disk of the same name, and d was added. Sessions are in a snapshot
	// and behind it.
	"changed": func(c *cluster, e *goldenCluster) {
		first := c.openSession()
		e.use(c, first)
		c.makeLeader("a")
		require.NoError(c.t, c.node("a").RemoveMember(timeoutContext(c.t), "b"))
		c.awaitEnd("b")
		c.stop("b")
		require.NoError(c.t, os.RemoveAll(c.config("b").DataDir))
		c.members["b"].joins = true
		c.start("b")
		c.join("d")
		for _, id := range []raft.NodeID{"b", "d"} {
			require.NoError(c.t, c.node("a").AddVoter(timeoutContext(c.t), newMember(id)))
		}
		e.use(c, c.openSession())
		c.awaitEqual()
		for _, id := range c.ids {
			_, err := c.node(id).TakeSnapshot(c.t.Context())
			require.NoError(c.t, err)
		}
		e.use(c, first)
		e.use(c, c.openSession())
	},
	// Only a was left of the founding members. It was recovered, and d was added.
	"recovered": func(c *cluster, e *goldenCluster) {
		e.use(c, c.openSession())
		c.awaitStored()
		c.kill(c.ids...)
		_, err := raft.RecoverCluster(c.offlineDir("a"), raft.Member{ID: "a"})
		require.NoError(c.t, err)
		c.start("a")
		c.leader()
		c.join("d")
		require.NoError(c.t, c.node("a").AddVoter(timeoutContext(c.t), newMember("d")))
	},
}

func (c *cluster) openSession() raft.SessionPlace {
	return raft.SessionPlace{Session: c.session(c.leader()).ID(), FirstAwaited: 1}
}

// use executes the next command of a session, and one without.
func (e *goldenCluster) use(c *cluster, at raft.SessionPlace) {
	at.Sequence = 1
	for _, place := range e.Sessions {
		if place.Session == at.Session {
			at.Sequence = place.Sequence + 1
		}
	}
	result, err := c.node(c.leader()).ProposeInSession(c.t.Context(), at, []byte("in a session"))
	require.NoError(c.t, err)
	e.Sessions, e.Replies = append(e.Sessions, at), append(e.Replies, result)
	c.propose(c.leader(), "in none")
}

// check repeats the commands of all sessions, and requires the original replies.
func (e *goldenCluster) check(c *cluster) {
	c.awaitApplied(e.Commands...)
	require.Equal(c.t, e.Members, c.roles(c.leader()))
	for i, at := range e.Sessions {
		again, err := c.node(c.leader()).ProposeInSession(c.t.Context(), at, []byte("not executed"))
		require.NoError(c.t, err)
		require.Equal(c.t, e.Replies[i], again)
	}
}

// TestGoldenClusters starts the clusters of all releases from their directories, adds commands and members, and
// restarts them.
func TestGoldenClusters(t *testing.T) {
	writeGoldenClusters(t)
	names, err := filepath.Glob("testdata/golden/clusters-*/*.json")
	require.NoError(t, err)
	require.NotEmpty(t, names)
	for _, name := range names {
		golden := strings.TrimSuffix(name, ".json")
		t.Run(strings.TrimPrefix(golden, "testdata/golden/clusters-"), func(t *testing.T) {
			t.Parallel()
			data, err := os.ReadFile(name)
			require.NoError(t, err)
			var e goldenCluster
			require.NoError(t, json.Unmarshal(data, &e))
			options := directories(t)
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 0, options)
				for _, id := range append(e.Founders, e.Joined...) {
					c.add(id).joins = slices.Contains(e.Joined, id)
					require.NoError(t, os.CopyFS(c.config(id).DataDir, os.DirFS(filepath.Join(golden, string(id)))))
				}
				c.start(c.ids...)
				e.check(c)
				e.use(c, e.Sessions[0])
				e.use(c, c.openSession())
				leader := c.leader()
				c.join("new")
				require.NoError(t, c.node(leader).AddVoter(timeoutContext(t), newMember("new")))
				e.Members, e.Commands = c.roles(c.leader()), c.awaitEqual()
				c.stop(c.ids...)
				c.start(c.ids...)
				e.check(c)
			})
		})
	}
}

// writeGoldenClusters writes the directories of this release if -rewrite is set and they do not exist. The members
// of "founded" are stopped first. The others still run, so their files are those that a crash leaves.
func writeGoldenClusters(t *testing.T) {
	root := "testdata/golden/clusters-" + thisRelease
	if _, err := os.Stat(root); !*rewrite || !errors.Is(err, fs.ErrNotExist) {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(goldenClusters)) {
		options := directories(t)
		options.ended = mayBeRemoved
		options.configure = func(config *raft.Config) { config.TrailingEntries = 1 }
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, 3, options)
			var e goldenCluster
			goldenClusters[name](c, &e)
			e.Commands, e.Members = c.awaitEqual(), c.roles(c.leader())
			synctest.Wait()
			for _, id := range c.running() {
				if c.members[id].joins {
					e.Joined = append(e.Joined, id)
				} else {
					e.Founders = append(e.Founders, id)
				}
				if name == "founded" {
					c.stop(id)
				}
				keepDirectory(t, c.config(id).DataDir, filepath.Join(root, name, string(id)))
			}
			data, err := json.MarshalIndent(e, "", "\t")
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(filepath.Join(root, name+".json"), append(data, '\n'), 0o644))
		})
	}
}

// keepDirectory copies a data directory without its lock and its spare segments.
func keepDirectory(t *testing.T, from, to string) {
	for name, data := range readFiles(t, from) {
		name, err := filepath.Rel(from, name)
		require.NoError(t, err)
		if name == "LOCK" || strings.HasSuffix(name, ".spare") {
			continue
		}
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(to, name)), 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(to, name), []byte(data), 0o644))
	}
}

// Version 0.1.0 records the disks of peers outside the log. A founder that has lost its disk does not count after
// the upgrade either.
func TestGoldenFounderComesBackWithoutItsDisk(t *testing.T) {
	plainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	options := directories(t)
	options.ended = anyExit
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, options)
		for _, id := range []raft.NodeID{"a", "b"} {
			require.NoError(t, os.CopyFS(c.config(id).DataDir, os.DirFS("testdata/golden/clusters-0.1.0/founded/"+string(id))))
		}
		c.start("b", "c")
		for range 20 {
			time.Sleep(electionTimeout)
			require.Empty(t, c.status("b").Leader)
		}
		c.start("a")
		c.leaderOf("a", "b")
		c.awaitEnd("c")
		require.ErrorIs(t, c.node("c").Err(), raft.ErrOtherDisk)
		require.Empty(t, c.applied("c"))
	})
}

// A member of version 0.1.0, whose log names no disks, is recovered. The new members reuse the ids of the lost
// ones.
func TestGoldenClusterIsRecovered(t *testing.T) {
	t.Parallel()
	options := directories(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, options)
		dir := c.config("a").DataDir
		require.NoError(t, os.CopyFS(dir, os.DirFS("testdata/golden/clusters-0.1.0/founded/a")))
		_, err := raft.RecoverCluster(dir, raft.Member{ID: "a"})
		require.NoError(t, err)
		c.start("a")
		c.leader()
		c.join("b")
		c.join("c")
		for _, id := range []raft.NodeID{"b", "c"} {
			require.NoError(t, c.node("a").AddVoter(timeoutContext(t), newMember(id)))
		}
		c.kill("a")
		c.propose(c.leader(), "without the survivor")
		c.start("a")
		c.propose(c.leader(), "goes on")
		require.Equal(t, []string{"in a session", "in none", "without the survivor", "goes on"}, c.awaitEqual())
	})
}
