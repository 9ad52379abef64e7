package raft_test

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// Copies of directories under another Cluster name, and clusters that are renamed.

// site is a cluster of a, b and c over TCP, on a network that it shares with other sites.
// A change of its fields affects the nodes that start afterwards.
type site struct {
	*cluster
	pipes     *testenv.PipeNetwork
	host      string
	name      string
	dirs      map[raft.NodeID]string
	storages  map[raft.NodeID]raft.Storage // instead of dirs
	places    map[raft.NodeID]raft.NodeID  // the node whose address a node uses instead of its own
	configure func(*raft.Config)
}

var siteIDs = []raft.NodeID{"a", "b", "c"}

func newSite(t *testing.T, pipes *testenv.PipeNetwork, host, name string) *site {
	s := &site{
		pipes: pipes, host: host, name: name, configure: func(*raft.Config) {},
		dirs: map[raft.NodeID]string{}, storages: map[raft.NodeID]raft.Storage{},
	}
	root := tempDir(t)
	for _, id := range []raft.NodeID{"a", "b", "c", "d"} {
		s.dirs[id] = filepath.Join(root, string(id))
	}
	s.cluster = newCluster(t, len(siteIDs), clusterOptions{
		each: func(id raft.NodeID, config *raft.Config) {
			*config = raft.NewConfig(id, s.address(id), map[raft.NodeID]string{"a": s.address("a"), "b": s.address("b"), "c": s.address("c")})
			if config.Cluster, config.Storage = s.name, s.storages[id]; config.Storage == nil {
				config.DataDir = s.dirs[id]
			}
			config.TrailingEntries, config.SegmentBytes = 1, 64<<10
			s.configure(config)
		},
		connect: func(config raft.Config) raft.Transport { return overPipes(pipes, config.Address, config.Peers) },
	})
	t.Cleanup(func() { s.options.ended = anyExit }) // a copy may have stopped itself
	return s
}

// unnamed is a storage that does not record the cluster name, as in version 0.2.0.
type unnamed struct{ raft.Storage }

func (u unnamed) Save(batch raft.SaveBatch) error {
	if batch.HardState != nil {
		state := *batch.HardState
		state.Learned, batch.HardState = nil, &state
	}
	return u.Storage.Save(batch)
}

// foundSite returns a running site with some commands. If isOld is set, its storages have recorded no name.
func foundSite(t *testing.T, name string, isOld bool) *site {
	s := newSite(t, testenv.NewPipeNetwork(), "production", name)
	if isOld {
		for _, id := range siteIDs {
			s.storages[id] = unnamed{raft.NewMemoryStorage()}
		}
	}
	s.start(siteIDs...)
	s.write()
	for id, storage := range s.storages { // the next start is an upgrade
		s.storages[id] = storage.(unnamed).Storage
	}
	return s
}

func (s *site) address(id raft.NodeID) string {
	return string(cmp.Or(s.places[id], id)) + "." + s.host + ":1"
}

// write requires that all running nodes apply a new command, and returns the leader.
func (s *site) write() *raft.Node {
	s.t.Helper()
	time.Sleep(testenv.Size(3*electionTimeout, convergeTime))
	var nodes []*raft.Node
	for _, id := range s.running() {
		nodes = append(nodes, s.node(id))
	}
	leader := awaitLeader(s.t, nodes...)
	result, err := leader.Propose(timeoutContext(s.t), []byte(s.host))
	require.NoError(s.t, err)
	for end := time.Now().Add(convergeTime); time.Now().Before(end); time.Sleep(heartbeat) {
		if !testenv.Full() && !slices.ContainsFunc(nodes, func(n *raft.Node) bool { return n.Status().AppliedIndex < result.Index }) {
			break
		}
	}
	for _, id := range s.running() {
		status := s.status(id)
		require.GreaterOrEqual(s.t, status.AppliedIndex, result.Index, "%s: %s", id, status.Reason)
		require.Equal(s.t, leader.Status().Fingerprint, status.Fingerprint)
	}
	return leader
}

// rollingRestart restarts one node after the other, and writes in between.
func (s *site) rollingRestart() {
	s.t.Helper()
	for _, id := range siteIDs {
		s.stop(id)
		s.write()
		s.start(id)
		s.write()
	}
}

// copyAs returns a site with copies of the storages. Storages in memory must have compacted nothing.
func (s *site) copyAs(name string) *site {
	copied := newSite(s.t, s.pipes, "staging", name)
	s.stop(siteIDs...)
	for _, id := range siteIDs {
		if s.storages[id] == nil {
			require.NoError(s.t, os.CopyFS(copied.dirs[id], os.DirFS(s.dirs[id])))
			continue
		}
		state, err := s.storages[id].Load()
		require.NoError(s.t, err)
		entries, err := s.storages[id].Entries(1, state.Last, 1<<20)
		require.NoError(s.t, err)
		copied.storages[id] = raft.NewMemoryStorage()
		require.NoError(s.t, copied.storages[id].Save(raft.SaveBatch{HardState: &state.HardState, Entries: entries, Commit: state.Commit}))
	}
	s.start(siteIDs...)
	s.write()
	return copied
}

func (s *site) requireOwnAddresses() {
	s.t.Helper()
	for _, m := range s.write().Status().Members {
		require.Equal(s.t, s.address(m.ID), m.Address)
	}
}

func TestCopiesFormTheirOwnCluster(t *testing.T) {
	t.Parallel()
	for name, c := range sample(map[string]struct {
		original, copied string
		isOld            bool
	}{
		"another name":             {"production", "staging", false},
		"name added":               {"", "staging", false},
		"name dropped":             {"production", "", false},
		"another name after 0.2.0": {"production", "staging", true},
		"name added after 0.2.0":   {"", "staging", true},
	}, "another name") {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				production := foundSite(t, c.original, c.isOld)
				if !c.isOld {
					for _, id := range siteIDs {
						_, err := production.node(id).TakeSnapshot(t.Context())
						require.NoError(t, err)
					}
				}
				staging := production.copyAs(c.copied)
				staging.start(siteIDs...)
				production.rollingRestart()
				production.requireOwnAddresses()
				require.NotEqual(t, production.write().Status().Fingerprint, staging.write().Status().Fingerprint)

				staging.name = c.original // even under the name of the original
				staging.rollingRestart()
				require.NotEqual(t, production.write().Status().Fingerprint, staging.write().Status().Fingerprint)
			})
		})
	}
}

func TestCopyGetsASnapshotFromAnotherCopy(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		staging := foundSite(t, "production", false).copyAs("staging")
		staging.start("a", "b")
		for range 3 {
			_, err := staging.write().TakeSnapshot(t.Context())
			require.NoError(t, err)
		}
		staging.start("c")
		staging.write()
		require.Positive(t, staging.status("c").SnapshotIndex)
	})
}

func TestCopyReplacesNoMemberThatIsDown(t *testing.T) {
	t.Parallel()
	for name, isOld := range sample(map[string]bool{"recorded name": false, "after 0.2.0": true}, "after 0.2.0") {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				production := foundSite(t, "production", isOld)
				staging := production.copyAs("staging")
				production.stop("a")
				staging.configure = func(c *raft.Config) { c.Peers = map[raft.NodeID]string{"a": c.Address} }
				staging.start("a")
				time.Sleep(convergeTime)
				before := staging.status("a")
				production.requireOwnAddresses()
				production.stop("b")
				idle(4 * convergeTime)
				require.Empty(t, production.status("c").Leader)
				production.start("a", "b")
				production.requireOwnAddresses()
				after := staging.status("a")
				require.Equal(t, before.LastIndex, after.LastIndex)
				require.Empty(t, after.Leader)
				require.Contains(t, after.Reason, "another cluster")
			})
		})
	}
}

func TestClusterIsRenamedInPlace(t *testing.T) {
	t.Parallel()
	for name, isOld := range sample(map[string]bool{"recorded name": false, "after 0.2.0": true}, "recorded name") {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				s := foundSite(t, "first", isOld)
				fingerprint := s.write().Status().Fingerprint
				for _, s.name = range firstOf(1, []string{"second", "", "third"}) {
					s.rollingRestart()
				}
				s.stop(siteIDs...)
				s.name = "fourth"
				s.start(siteIDs...)
				s.write()
				s.stop(siteIDs...)
				s.host = "elsewhere"
				s.start(siteIDs...)
				require.Equal(t, fingerprint, s.write().Status().Fingerprint)
			})
		})
	}
}

func TestMembersMoveDuringTheUpgradeOfARenamedCluster(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		s := foundSite(t, "first", true)
		for id, storage := range s.storages {
			s.storages[id] = unnamed{storage}
		}
		s.name = "second"
		s.rollingRestart()
		fingerprint := s.write().Status().Fingerprint
		moved := map[raft.NodeID]string{}
		s.configure = func(c *raft.Config) {
			moved[c.ID] = string(c.ID) + ".elsewhere:1"
			for id, address := range moved {
				c.Peers[id] = address
			}
			c.Address, c.Storage = moved[c.ID], c.Storage.(unnamed).Storage
		}
		s.rollingRestart()
		require.Equal(t, fingerprint, s.write().Status().Fingerprint)
	})
}

func TestMemberThatWasTakenForACopyReturns(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		s := foundSite(t, "first", false)
		_, err := s.node("a").TakeSnapshot(t.Context())
		require.NoError(t, err)
		s.stop("a")
		s.configure = func(c *raft.Config) { c.Address, c.Peers["a"] = "a.elsewhere:1", "a.elsewhere:1" }
		s.name = "second"
		s.start("a")
		time.Sleep(convergeTime)
		require.Empty(t, s.status("a").Leader)
		for _, s.name = range []string{"first", "second"} {
			s.stop("a")
			s.start("a")
			s.write()
		}
	})
}

// The volume of c is copied after an election and a write in production. The other two copies have a leader by
// then, which must not have given another command the same index and term.
func TestLaterCopyDoesNotPassForAMember(t *testing.T) {
	t.Parallel()
	for _, compacts := range firstOf(1, []bool{false, true}) {
		t.Run(fmt.Sprint("compacts ", compacts), func(t *testing.T) { laterCopyDoesNotPass(t, compacts) })
	}
}

func laterCopyDoesNotPass(t *testing.T, compacts bool) {
	bubble(t, func(t *testing.T) {
		options := directories(t)
		options.configure = func(config *raft.Config) { config.TrailingEntries = 1 }
		production, root := startFilled(t, 3, options), t.TempDir()
		copyOf := func(ids ...raft.NodeID) {
			time.Sleep(convergeTime)
			for _, id := range ids {
				require.NoError(t, os.CopyFS(filepath.Join(root, string(id)), os.DirFS(production.config(id).DataDir)))
			}
		}
		copyOf("a", "b")
		production.makeLeader("b")
		lost := production.propose("b", "production")
		if production.proposeMany("b", 100, 30); compacts {
			production.awaitEqual()
			production.takeSnapshot("c")
		}
		copyOf("c")

		staging := newCluster(t, 3, clusterOptions{ended: anyExit, each: func(id raft.NodeID, config *raft.Config) {
			config.Storage, config.DataDir = nil, filepath.Join(root, string(id))
			config.Cluster, config.Address = "staging", "staging "+string(id)
			config.Peers = map[raft.NodeID]string{"a": "staging a", "b": "staging b", "c": "staging c"}
		}})
		staging.start("a")
		staging.start("b")
		leader := staging.leader()
		staging.propose(leader, "staging")
		committed, err := staging.node(leader).Resolve(timeoutContext(t), lost.Index, lost.Term)
		require.NoError(t, err)
		require.False(t, committed)
		staging.start("c")
		time.Sleep(convergeTime)
		require.ErrorContains(t, staging.node("c").Err(), "conflicts with the committed")
		staging.propose(leader, "later")
	})
}
