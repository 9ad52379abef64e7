package members_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Copies of directories under another Cluster name, and clusters that are renamed.

func TestCopiesFormTheirOwnCluster(t *testing.T) {
	t.Parallel()
	for name, c := range fixture.ExceptOnHosts(map[string]struct {
		original, copied string
		isOld            bool
	}{
		"another name":             {"production", "staging", false},
		"name added":               {"", "staging", false},
		"name dropped":             {"production", "", false},
		"another name after 0.2.0": {"production", "staging", true},
		"name added after 0.2.0":   {"", "staging", true},
	}, "another name after 0.2.0", "name added after 0.2.0") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				production := foundSite(t, c.original, c.isOld)
				if !c.isOld {
					for _, id := range siteIDs {
						_, err := production.Node(id).TakeSnapshot(t.Context())
						require.NoError(t, err)
					}
				}
				staging := production.copyAs(c.copied)
				staging.Start(siteIDs...)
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

func TestCopyReplacesNoMemberThatIsDown(t *testing.T) {
	fixture.PlainOnly(t, "a host takes no Storage")
	t.Parallel()
	for name, isOld := range map[string]bool{"recorded name": false, "after 0.2.0": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				production := foundSite(t, "production", isOld)
				staging := production.copyAs("staging")
				production.Stop("a")
				staging.configure = func(c *raft.Config) { c.Peers = map[raft.NodeID]string{"a": c.Address} }
				staging.Start("a")
				time.Sleep(convergeTime)
				before := staging.Status("a")
				production.requireOwnAddresses()
				production.Stop("b")
				fixture.Idle(4 * convergeTime)
				require.Empty(t, production.Status("c").Leader)
				production.Start("a", "b")
				production.requireOwnAddresses()
				after := staging.Status("a")
				require.Equal(t, before.LastIndex, after.LastIndex)
				require.Empty(t, after.Leader)
				require.Contains(t, after.Reason, "another cluster")
			})
		})
	}
}

func TestClusterIsRenamedInPlace(t *testing.T) {
	t.Parallel()
	for name, isOld := range fixture.ExceptOnHosts(map[string]bool{"recorded name": false, "after 0.2.0": true}, "after 0.2.0") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := foundSite(t, "first", isOld)
				fingerprint := s.write().Status().Fingerprint
				for _, s.name = range []string{"second", "", "third"} {
					s.rollingRestart()
				}
				s.Stop(siteIDs...)
				s.name = "fourth"
				s.Start(siteIDs...)
				s.write()
				s.Stop(siteIDs...)
				s.host = "elsewhere"
				s.Start(siteIDs...)
				require.Equal(t, fingerprint, s.write().Status().Fingerprint)
			})
		})
	}
}

func TestMemberThatWasTakenForACopyReturns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := foundSite(t, "first", false)
		_, err := s.Node("a").TakeSnapshot(t.Context())
		require.NoError(t, err)
		s.Stop("a")
		s.configure = func(c *raft.Config) { c.Address, c.Peers["a"] = "a.elsewhere:1", "a.elsewhere:1" }
		s.name = "second"
		s.Start("a")
		time.Sleep(convergeTime)
		require.Empty(t, s.Status("a").Leader)
		for _, s.name = range []string{"first", "second"} {
			s.Stop("a")
			s.Start("a")
			s.write()
		}
	})
}

// The volume of c is copied after an election and a write in production. The other two copies have a leader by
// then, which must not have given another command the same index and term.
func TestLaterCopyDoesNotPassForAMember(t *testing.T) {
	t.Parallel()
	for _, compacts := range []bool{false, true} {
		t.Run(fmt.Sprint("compacts ", compacts), func(t *testing.T) { laterCopyDoesNotPass(t, compacts) })
	}
}

func laterCopyDoesNotPass(t *testing.T, compacts bool) {
	synctest.Test(t, func(t *testing.T) {
		options := fixture.Directories(t)
		options.Configure = func(config *raft.Config) { config.TrailingEntries = 1 }
		production, root := fixture.StartFilled(t, 3, options), t.TempDir()
		copyOf := func(ids ...raft.NodeID) {
			time.Sleep(convergeTime)
			for _, id := range ids {
				require.NoError(t, os.CopyFS(filepath.Join(root, string(id)), os.DirFS(production.Config(id).DataDir)))
			}
		}
		copyOf("a", "b")
		production.MakeLeader("b")
		lost := production.Propose("b", "production")
		production.ProposeMany("b", 100, 30)
		if compacts {
			production.AwaitEqual()
			production.TakeSnapshot("c")
		}
		copyOf("c")

		staging := fixture.NewCluster(t, 3, fixture.Options{Ended: fixture.AnyExit, Each: func(id raft.NodeID, config *raft.Config) {
			config.Storage, config.DataDir = nil, filepath.Join(root, string(id))
			config.Cluster, config.Address = "staging", "staging "+string(id)
			config.Peers = map[raft.NodeID]string{"a": "staging a", "b": "staging b", "c": "staging c"}
		}})
		staging.Start("a")
		staging.Start("b")
		leader := staging.Leader()
		staging.Propose(leader, "staging")
		committed, err := staging.Node(leader).Resolve(fixture.TimeoutContext(t), lost.Index, lost.Term)
		require.NoError(t, err)
		require.False(t, committed)
		staging.Start("c")
		time.Sleep(convergeTime)
		require.ErrorContains(t, staging.Node("c").Err(), "conflicts with the committed")
		staging.Propose(leader, "later")
	})
}
