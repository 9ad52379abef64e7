package members_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// forEachNamePair runs a test for each way in which the Cluster names of an original and a copy can differ.
func forEachNamePair(t *testing.T, f func(t *testing.T, production *site, copyName string)) {
	pairs := [][2]string{{"production", "staging"}, {"", "staging"}, {"production", ""}}
	for _, names := range testenv.Size(pairs[:1], pairs) {
		t.Run(fmt.Sprintf("%q copied as %q", names[0], names[1]), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				production := newSite(t, testenv.NewPipeNetwork(), "production", names[0])
				production.configure = repairingAtSite
				production.Start(siteIDs...)
				production.write()
				f(t, production, names[1])
			})
		})
	}
}

// The directories are copied while c has a ticket and an empty new disk. The original c stays down.
func TestCopyWithATicketReplacesNoMember(t *testing.T) {
	fixture.PlainOnly(t, "damage to more of a log than its entries stops a host, and is not repaired")
	t.Parallel()
	forEachNamePair(t, func(t *testing.T, production *site, copyName string) {
		staging := copyDuringRepair(t, production, copyName)
		production.Start("a", "b")
		staging.configure = func(config *raft.Config) { repairingAtSite(config); config.Join = true }
		staging.Start(siteIDs...)
		fixture.Idle(2 * time.Minute)
		for _, m := range production.Status("a").Members {
			require.Equal(t, production.address(m.ID), m.Address, "%s is a %s of production", m.ID, m.Role)
		}
		require.FileExists(t, production.dirs["c"]+"/repair")
		require.NoFileExists(t, staging.dirs["c"]+"/repair")
	})
}

// The directories are copied before the first write to the new disk of c.
func TestCopyWithOnlyATicketDoesNotStart(t *testing.T) {
	fixture.PlainOnly(t, "damage to more of a log than its entries stops a host, and is not repaired")
	t.Parallel()
	forEachNamePair(t, func(t *testing.T, production *site, copyName string) {
		staging := copyDuringRepair(t, production, copyName)
		fixture.DropNewDisk(t, staging.dirs["c"])
		fixture.DropNewDisk(t, production.dirs["c"])
		production.Start("a", "b")
		staging.Start("c")
		time.Sleep(convergeTime)
		require.ErrorIs(t, staging.Node("c").Err(), raft.ErrWrongCluster)
		production.Start("c")
		require.Equal(t, "abc", fixture.Voters(production.write().Status()))
	})
}

// A directory of version 0.2.0, of a cluster without a name, is copied and started with a name and with Join.
func TestSuspectCopyIsNotAdmitted(t *testing.T) {
	fixture.PlainOnly(t, "a host takes no Storage")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		production := foundSite(t, "", true)
		production.configure = func(config *raft.Config) { config.Admit = fixture.AdmitAll }
		staging := production.copyAs("staging")
		production.Stop(siteIDs...)
		production.Start("b", "c")
		production.write()
		staging.configure = func(config *raft.Config) {
			config.Join, config.Peers = true, map[raft.NodeID]string{"a": config.Address}
		}
		staging.Start("a")
		fixture.Idle(time.Minute)
		production.requireOwnAddresses()
	})
}

// The file that names the cluster of the directory still names the original.
func TestCopyWithADamagedSnapshotIsRepaired(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		production := newSite(t, testenv.NewPipeNetwork(), "production", "production")
		production.configure = repairingAtSite
		production.Start(siteIDs...)
		production.write()
		_, err := production.Node("c").TakeSnapshot(t.Context())
		require.NoError(t, err)
		staging := production.copyAs("staging")
		staging.configure = repairingAtSite
		names, _ := filepath.Glob(staging.ReplicaDir("c") + "/snapshots/*.snap")
		content, err := os.ReadFile(names[0])
		require.NoError(t, err)
		fixture.FlipAt(t, names[0], bytes.LastIndex(content, []byte(`"production"`)))
		staging.Start(siteIDs...)
		fixture.Idle(time.Minute)
		staging.write()
		require.EqualValues(t, 1, staging.Status("c").Repairs)
	})
}

// copyDuringRepair stops a site once c has set its files aside, and returns a copy of it.
func copyDuringRepair(t *testing.T, production *site, copyName string) *site {
	production.Stop("c")
	production.write()
	names, _ := filepath.Glob(production.dirs["c"] + "/*.wal")
	content, err := os.ReadFile(names[0])
	require.NoError(t, err)
	fixture.FlipAt(t, names[0], bytes.Index(content, []byte("production")))
	production.Start("c")
	for i := 0; production.Status("c").Repairs == 0; i++ {
		require.Less(t, i, 60_000, "no repair")
		time.Sleep(time.Millisecond)
	}
	production.Stop("c", "a", "b")
	staging := newSite(t, production.pipes, "staging", copyName)
	staging.configure = repairingAtSite
	for _, id := range siteIDs {
		require.NoError(t, os.CopyFS(staging.dirs[id], os.DirFS(production.dirs[id])))
	}
	return staging
}

// Production has added d before it runs. The copy inherits that, and asks at the same address.
func TestCopyTakesNoAwaitedLearnerOfTheOriginal(t *testing.T) {
	t.Parallel()
	for i := range testenv.Size(1, 4) { // which leader asks first is a matter of chance
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			forEachNamePair(t, func(t *testing.T, production *site, copyName string) {
				require.NoError(t, production.write().AddLearner(t.Context(), raft.Member{ID: "d", Address: production.address("d")}))
				staging := production.copyAs(copyName)
				staging.Start(siteIDs...)
				staging.write()

				time.Sleep(time.Duration(i) * 130 * time.Millisecond)
				production.configure = func(config *raft.Config) { config.Join, config.Peers = true, nil }
				production.Join("d")
				fixture.Idle(time.Minute)
				d := production.Status("d").Fingerprint
				require.NotEqual(t, staging.Status("a").Fingerprint, d, "d of production follows staging")
				require.Equal(t, production.Status("a").Fingerprint, d)
			})
		})
	}
}

// Staging runs on copies of a and b. Production restarts, and c, which has lost its disk, is up first.
func TestWipedMemberJoinsNoCopy(t *testing.T) {
	t.Parallel()
	forEachNamePair(t, func(t *testing.T, production *site, copyName string) {
		staging := production.copyAs(copyName)
		staging.configure = func(config *raft.Config) { repairingAtSite(config); delete(config.Peers, "c") }
		staging.Start("a", "b")
		staging.write()

		production.Stop(siteIDs...)
		require.NoError(t, os.RemoveAll(production.dirs["c"]))
		production.configure = func(config *raft.Config) { repairingAtSite(config); config.Join = true }
		production.Start("c")
		fixture.Idle(20 * time.Second)
		production.Start("a", "b")
		fixture.Idle(time.Minute)
		c := production.Status("c")
		require.NotEqual(t, staging.Status("a").Fingerprint, c.Fingerprint, "c of production follows staging, with the voters %s", fixture.Voters(c))
		require.Equal(t, production.Status("a").Fingerprint, c.Fingerprint, c.Reason)
	})
}

// Another cluster asks d for its disk after the cluster that adds d has asked, and before the first entry arrives.
func TestNewcomerFollowsAnyClusterThatHasAskedForIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Directories(t))
		var question atomic.Pointer[raft.VoteRequest]
		c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			request, isQuestion := message.(*raft.VoteRequest)
			if isQuestion && to == "d" {
				kept := *request
				question.Store(&kept)
			}
			return raft.Verdict{Drop: to == "d" && !isQuestion}
		})
		c.Join("d")
		require.NoError(t, c.Node("a").AddLearner(fixture.TimeoutContext(t), fixture.Member("d")))

		other := *question.Load()
		other.From = "z"
		other.Fingerprint[0]++
		z := c.Network.Transport("z")
		_, err := z.CallVote(fixture.TimeoutContext(t), "d", &other)
		require.NoError(t, errors.Join(err, z.Close()))
		c.Restart("d")
		c.Network.Intercept(nil)
		c.Propose("a", "afterwards")
		require.Contains(t, c.AwaitEqual(), "afterwards")
	})
}

// Production has named the disk of d, which was down before the first entry reached it. The copy names it too.
func TestCopyTakesNoNamedNewcomerOfTheOriginal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := fixture.Directories(t)
		c := fixture.StartFilled(t, 3, options)
		c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			_, isQuestion := message.(*raft.VoteRequest)
			return raft.Verdict{Drop: to == "d" && !isQuestion}
		})
		c.Join("d")
		require.NoError(t, c.Node("a").AddLearner(fixture.TimeoutContext(t), fixture.Member("d")))
		time.Sleep(heartbeat)
		c.StopAll()
		c.Network.Intercept(nil)

		root := t.TempDir()
		c.Options.Each = func(id raft.NodeID, config *raft.Config) {
			options.Each(id, config)
			if id != "d" {
				require.NoError(t, os.CopyFS(filepath.Join(root, string(id)), os.DirFS(config.DataDir)))
				config.DataDir, config.Cluster, config.Address = filepath.Join(root, string(id)), "staging", "staging "+string(id)
				config.Peers = map[raft.NodeID]string{"a": "staging a", "b": "staging b", "c": "staging c"}
			}
		}
		c.Restart("a", "b", "c", "d")
		c.Propose(c.LeaderOf("a", "b", "c"), "staging")
		time.Sleep(convergeTime)
		require.Empty(t, c.Applied("d"))

		c.StopAll()
		c.Options.Each = options.Each
		c.Restart("a", "b", "c", "d")
		c.Leader()
		require.NotContains(t, c.AwaitEqual(), "staging")
	})
}

func repairingAtSite(config *raft.Config) {
	config.Repair, config.Admit, config.ForwardProposals = true, fixture.AdmitAll, true
}

// Staging runs on copies of a and b, so its leader goes on calling c at the address of production.
func TestCopyRepairsNoMemberOfTheOriginal(t *testing.T) {
	fixture.PlainOnly(t, "damage to more of a log than its entries stops a host, and is not repaired")
	t.Parallel()
	for i := range testenv.Size(1, 16) { // which leader calls last is a matter of chance
		name := []string{"production", ""}[i%2]
		t.Run(fmt.Sprint(i, " named ", name), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				production := newSite(t, testenv.NewPipeNetwork(), "production", name)
				production.configure = repairingAtSite
				production.Start(siteIDs...)
				production.write()
				staging := production.copyAs("staging")
				staging.configure = func(config *raft.Config) { repairingAtSite(config); delete(config.Peers, "c") }
				staging.Start("a", "b")
				staging.write()

				production.Stop("c")
				names, _ := filepath.Glob(production.dirs["c"] + "/*.wal")
				content, err := os.ReadFile(names[0])
				require.NoError(t, err)
				fixture.FlipAt(t, names[0], bytes.LastIndex(content, []byte("production")))
				time.Sleep(convergeTime + time.Duration(i)*130*time.Millisecond)
				production.Start("c")
				fixture.Idle(time.Minute)

				own := fixture.AwaitLeader(t, production.Node("a"), production.Node("b"))
				s := production.Status("c")
				require.Equal(t, own.Status().Fingerprint, s.Fingerprint)
				require.Equal(t, "abc", fixture.Voters(s))
			})
		})
	}
}
