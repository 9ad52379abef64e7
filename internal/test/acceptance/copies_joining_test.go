package raft_test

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
	"github.com/raft/raft/internal/test/testenv"
)

// forEachNamePair runs a test for each way in which the Cluster names of an original and a copy can differ.
func forEachNamePair(t *testing.T, f func(t *testing.T, production *site, copyName string)) {
	for _, names := range firstOf(1, [][2]string{{"production", "staging"}, {"", "staging"}, {"production", ""}}) {
		t.Run(fmt.Sprintf("%q copied as %q", names[0], names[1]), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				production := newSite(t, testenv.NewPipeNetwork(), "production", names[0])
				production.configure = repairingAtSite
				production.start(siteIDs...)
				production.write()
				f(t, production, names[1])
			})
		})
	}
}

// The directories are copied while c has a ticket and an empty new disk. The original c stays down.
func TestCopyWithATicketReplacesNoMember(t *testing.T) {
	plainOnly(t, "damage to more of a log than its entries stops a host, and is not repaired")
	t.Parallel()
	forEachNamePair(t, func(t *testing.T, production *site, copyName string) {
		staging := copyDuringRepair(t, production, copyName)
		production.start("a", "b")
		staging.configure = func(config *raft.Config) { repairingAtSite(config); config.Join = true }
		staging.start(siteIDs...)
		idle(2 * time.Minute)
		for _, m := range production.status("a").Members {
			require.Equal(t, production.address(m.ID), m.Address, "%s is a %s of production", m.ID, m.Role)
		}
		require.FileExists(t, production.dirs["c"]+"/repair")
		require.NoFileExists(t, staging.dirs["c"]+"/repair")
	})
}

// The directories are copied before the first write to the new disk of c.
func TestCopyWithOnlyATicketDoesNotStart(t *testing.T) {
	plainOnly(t, "damage to more of a log than its entries stops a host, and is not repaired")
	t.Parallel()
	forEachNamePair(t, func(t *testing.T, production *site, copyName string) {
		staging := copyDuringRepair(t, production, copyName)
		dropNewDisk(t, staging.dirs["c"])
		dropNewDisk(t, production.dirs["c"])
		production.start("a", "b")
		staging.start("c")
		time.Sleep(convergeTime)
		require.ErrorIs(t, staging.node("c").Err(), raft.ErrWrongCluster)
		production.start("c")
		require.Equal(t, "abc", voters(production.write().Status()))
	})
}

// A directory of version 0.2.0, of a cluster without a name, is copied and started with a name and with Join.
func TestSuspectCopyIsNotAdmitted(t *testing.T) {
	plainOnly(t, "a host takes no Storage")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		production := foundSite(t, "", true)
		production.configure = func(config *raft.Config) { config.Admit = admitAll }
		staging := production.copyAs("staging")
		production.stop(siteIDs...)
		production.start("b", "c")
		production.write()
		staging.configure = func(config *raft.Config) {
			config.Join, config.Peers = true, map[raft.NodeID]string{"a": config.Address}
		}
		staging.start("a")
		idle(time.Minute)
		production.requireOwnAddresses()
	})
}

// The file that names the cluster of the directory still names the original.
func TestCopyWithADamagedSnapshotIsRepaired(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		production := newSite(t, testenv.NewPipeNetwork(), "production", "production")
		production.configure = repairingAtSite
		production.start(siteIDs...)
		production.write()
		_, err := production.node("c").TakeSnapshot(t.Context())
		require.NoError(t, err)
		staging := production.copyAs("staging")
		staging.configure = repairingAtSite
		names, _ := filepath.Glob(staging.replicaDir("c") + "/snapshots/*.snap")
		content, err := os.ReadFile(names[0])
		require.NoError(t, err)
		flipAt(t, names[0], bytes.LastIndex(content, []byte(`"production"`)))
		staging.start(siteIDs...)
		idle(time.Minute)
		staging.write()
		require.EqualValues(t, 1, staging.status("c").Repairs)
	})
}

// copyDuringRepair stops a site once c has set its files aside, and returns a copy of it.
func copyDuringRepair(t *testing.T, production *site, copyName string) *site {
	production.stop("c")
	production.write()
	names, _ := filepath.Glob(production.dirs["c"] + "/*.wal")
	content, err := os.ReadFile(names[0])
	require.NoError(t, err)
	flipAt(t, names[0], bytes.Index(content, []byte("production")))
	production.start("c")
	for i := 0; production.status("c").Repairs == 0; i++ {
		require.Less(t, i, 60_000, "no repair")
		time.Sleep(time.Millisecond)
	}
	production.stop("c", "a", "b")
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
	for i := range testenv.Repeats(1, 4) { // which leader asks first is a matter of chance
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			forEachNamePair(t, func(t *testing.T, production *site, copyName string) {
				require.NoError(t, production.write().AddLearner(t.Context(), raft.Member{ID: "d", Address: production.address("d")}))
				staging := production.copyAs(copyName)
				staging.start(siteIDs...)
				staging.write()

				time.Sleep(time.Duration(i) * 130 * time.Millisecond)
				production.configure = func(config *raft.Config) { config.Join, config.Peers = true, nil }
				production.join("d")
				idle(time.Minute)
				d := production.status("d").Fingerprint
				require.NotEqual(t, staging.status("a").Fingerprint, d, "d of production follows staging")
				require.Equal(t, production.status("a").Fingerprint, d)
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
		staging.start("a", "b")
		staging.write()

		production.stop(siteIDs...)
		require.NoError(t, os.RemoveAll(production.dirs["c"]))
		production.configure = func(config *raft.Config) { repairingAtSite(config); config.Join = true }
		production.start("c")
		idle(20 * time.Second)
		production.start("a", "b")
		idle(time.Minute)
		c := production.status("c")
		require.NotEqual(t, staging.status("a").Fingerprint, c.Fingerprint, "c of production follows staging, with the voters %s", voters(c))
		require.Equal(t, production.status("a").Fingerprint, c.Fingerprint, c.Reason)
	})
}

// Another cluster asks d for its disk after the cluster that adds d has asked, and before the first entry arrives.
func TestNewcomerFollowsAnyClusterThatHasAskedForIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, directories(t))
		var question atomic.Pointer[raft.VoteRequest]
		c.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			request, isQuestion := message.(*raft.VoteRequest)
			if isQuestion && to == "d" {
				kept := *request
				question.Store(&kept)
			}
			return raft.Verdict{Drop: to == "d" && !isQuestion}
		})
		c.join("d")
		require.NoError(t, c.node("a").AddLearner(timeoutContext(t), newMember("d")))

		other := *question.Load()
		other.From = "z"
		other.Fingerprint[0]++
		z := c.network.Transport("z")
		_, err := z.CallVote(timeoutContext(t), "d", &other)
		require.NoError(t, errors.Join(err, z.Close()))
		c.restart("d")
		c.network.Intercept(nil)
		c.propose("a", "afterwards")
		require.Contains(t, c.awaitEqual(), "afterwards")
	})
}

// Production has named the disk of d, which was down before the first entry reached it. The copy names it too.
func TestCopyTakesNoNamedNewcomerOfTheOriginal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := directories(t)
		c := startFilled(t, 3, options)
		c.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			_, isQuestion := message.(*raft.VoteRequest)
			return raft.Verdict{Drop: to == "d" && !isQuestion}
		})
		c.join("d")
		require.NoError(t, c.node("a").AddLearner(timeoutContext(t), newMember("d")))
		time.Sleep(heartbeat)
		c.stopAll()
		c.network.Intercept(nil)

		root := t.TempDir()
		c.options.each = func(id raft.NodeID, config *raft.Config) {
			if options.each(id, config); id != "d" {
				require.NoError(t, os.CopyFS(filepath.Join(root, string(id)), os.DirFS(config.DataDir)))
				config.DataDir, config.Cluster, config.Address = filepath.Join(root, string(id)), "staging", "staging "+string(id)
				config.Peers = map[raft.NodeID]string{"a": "staging a", "b": "staging b", "c": "staging c"}
			}
		}
		c.restart("a", "b", "c", "d")
		c.propose(c.leaderOf("a", "b", "c"), "staging")
		time.Sleep(convergeTime)
		require.Empty(t, c.applied("d"))

		c.stopAll()
		c.options.each = options.each
		c.restart("a", "b", "c", "d")
		c.leader()
		require.NotContains(t, c.awaitEqual(), "staging")
	})
}

func repairingAtSite(config *raft.Config) {
	config.Repair, config.Admit, config.ForwardProposals = true, admitAll, true
}

// Staging runs on copies of a and b, so its leader goes on calling c at the address of production.
func TestCopyRepairsNoMemberOfTheOriginal(t *testing.T) {
	plainOnly(t, "damage to more of a log than its entries stops a host, and is not repaired")
	t.Parallel()
	for i := range testenv.Repeats(1, 16) { // which leader calls last is a matter of chance
		name := []string{"production", ""}[i%2]
		t.Run(fmt.Sprint(i, " named ", name), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				production := newSite(t, testenv.NewPipeNetwork(), "production", name)
				production.configure = repairingAtSite
				production.start(siteIDs...)
				production.write()
				staging := production.copyAs("staging")
				staging.configure = func(config *raft.Config) { repairingAtSite(config); delete(config.Peers, "c") }
				staging.start("a", "b")
				staging.write()

				production.stop("c")
				names, _ := filepath.Glob(production.dirs["c"] + "/*.wal")
				content, err := os.ReadFile(names[0])
				require.NoError(t, err)
				flipAt(t, names[0], bytes.LastIndex(content, []byte("production")))
				time.Sleep(convergeTime + time.Duration(i)*130*time.Millisecond)
				production.start("c")
				idle(time.Minute)

				own := awaitLeader(t, production.node("a"), production.node("b"))
				s := production.status("c")
				require.Equal(t, own.Status().Fingerprint, s.Fingerprint)
				require.Equal(t, "abc", voters(s))
			})
		})
	}
}
