package raft_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// Copies of directories under another Cluster name, and clusters that are renamed.

func TestCopiesFormTheirOwnCluster(t *testing.T) {
	t.Parallel()
	for name, c := range exceptOnHosts(sample(map[string]struct {
		original, copied string
		isOld            bool
	}{
		"another name":             {"production", "staging", false},
		"name added":               {"", "staging", false},
		"name dropped":             {"production", "", false},
		"another name after 0.2.0": {"production", "staging", true},
		"name added after 0.2.0":   {"", "staging", true},
	}, "another name"), "another name after 0.2.0", "name added after 0.2.0") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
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
	synctest.Test(t, func(t *testing.T) {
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
	plainOnly(t, "a host takes no Storage")
	t.Parallel()
	for name, isOld := range sample(map[string]bool{"recorded name": false, "after 0.2.0": true}, "after 0.2.0") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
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
	for name, isOld := range exceptOnHosts(sample(map[string]bool{"recorded name": false, "after 0.2.0": true}, "recorded name"), "after 0.2.0") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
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
	plainOnly(t, "a host takes no Storage")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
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
	synctest.Test(t, func(t *testing.T) {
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
	synctest.Test(t, func(t *testing.T) {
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
