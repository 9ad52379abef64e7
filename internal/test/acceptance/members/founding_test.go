package members_test

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// All members have the same Config, and none of them is marked as the founder.

func TestNodesFoundAClusterTogether(t *testing.T) {
	t.Parallel()
	for n, all := range fixture.Sample(map[int]string{1: "a", 3: "abc", 5: "abcde"}, 1, 3) {
		synctest.Test(t, func(t *testing.T) {
			c := fixture.NewCluster(t, n, fixture.WithSameConfig(n, nil))
			c.Start(c.IDs[:n-1]...)
			fixture.Idle(5 * time.Minute)
			for _, id := range c.IDs[:n-1] {
				require.Empty(t, c.Status(id).Members, "the last one may know a cluster")
			}
			c.Start(c.IDs[n-1])
			c.AwaitVoters(all)
			leader := c.Leader()
			c.Propose(leader, "x")
			c.AwaitApplied("x")
			c.Restart(leader)
			c.AwaitVoters(all)
			c.AwaitApplied("x")
		})
	}
}

// foundWithoutC has a and b begin a cluster of three. c has never run.
func foundWithoutC(t *testing.T, admit func(context.Context, raft.JoinRequest) error) *fixture.Cluster {
	c := fixture.NewCluster(t, 3, fixture.WithSameConfig(3, admit))
	c.StartWith("a", "b")
	return c
}

// The late founder is a learner first. It needs no Admit under the next leader either.
func TestLateFounderOutlastsItsLeader(t *testing.T) {
	t.Parallel()
	fixture.AcrossLeaders(t, func(t *testing.T, succeed func(*fixture.Cluster) raft.NodeID) {
		c := foundWithoutC(t, admitNone)
		c.Restart("a", "b")
		c.MakeLeader("a")
		c.Propose("a", "x")
		c.DropEntriesTo("c")
		c.Start("c")
		c.AwaitRoles("a:voter b:voter c:learner")
		succeed(c)
		c.Network.Intercept(nil)
		c.AwaitVoters("abc")
		c.AwaitApplied("x")
	})
}

// All nodes in Peers return empty and are contacted by the two other members, which then stop, as for a recovery.
func TestFoundersThatKnowTheirClusterFoundNoOther(t *testing.T) {
	t.Parallel()
	for _, restarted := range fixture.FirstOf(1, [][]raft.NodeID{nil, {"a", "b", "c"}}) {
		synctest.Test(t, func(t *testing.T) {
			c := startWithSameConfig(t, 3, fixture.AdmitAll)
			c.Join("d")
			c.Join("e")
			c.AwaitVoters("abcde")
			time.Sleep(time.Second)
			founders := c.IDs[:3]
			c.Network.Isolate(founders...)
			for _, id := range founders {
				c.Wipe(id)
			}
			c.Network.Heal()
			time.Sleep(convergeTime)
			c.Kill("d", "e")
			c.Restart(restarted...)
			fixture.Idle(time.Minute)
			for _, id := range founders {
				require.Empty(t, c.Status(id).Members)
			}
		})
	}
}

func TestNodeThatOnlyWaitedFoundsACluster(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			c := fixture.NewCluster(t, n, fixture.Options{})
			for _, joins := range []bool{true, false} {
				c.StopAll()
				for _, m := range c.Members {
					m.Joins = joins
				}
				c.Start(c.IDs...)
				time.Sleep(convergeTime)
			}
			c.Propose(c.Leader(), "x")
			c.AwaitApplied("x")
		})
	}
}

// A membership change cannot help, because it needs a leader. The status reason names Peers, and following it
// works.
func TestFounderAmongWaitingNodesSaysWhatToDo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 3, keepingFounderPeers(3))
		c.Members["b"].Joins, c.Members["c"].Joins = true, true
		c.Start(c.IDs...)
		fixture.Idle(time.Minute)
		require.Empty(t, c.Status("a").Leader)
		require.Contains(t, c.Status("a").Reason, "Peers")
		c.Members["b"].Joins, c.Members["c"].Joins = false, false
		c.Restart("b", "c")
		c.Propose(c.Leader(), "x")
		c.AwaitApplied("x")
	})
}

// Members that have lost their disks do not found a second cluster while the member with data is down.
func TestWipedFoundersWaitForTheOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 3, fixture.WithSameConfig(3, fixture.AdmitAll))
		c.Start(c.IDs...)
		c.AwaitVoters("abc")
		c.Propose(c.Leader(), "x")
		c.AwaitApplied("x")
		c.Kill("a")
		c.Wipe("b")
		c.Wipe("c")
		fixture.Idle(5 * time.Minute)
		require.Empty(t, c.Status("b").Members)
		c.Start("a")
		fixture.Idle(5 * time.Minute)
		require.Empty(t, c.Status("b").Members)
		require.Greater(t, c.Status("a").LastIndex, raft.Index(2), "it keeps what it has")
	})
}

// All members lose their disks, and the first is back before the others end. It was called by its old cluster,
// which is gone.
func TestAllFoundersBeginAnew(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 3, fixture.WithSameConfig(3, fixture.AdmitAll))
		c.Start(c.IDs...)
		c.AwaitVoters("abc")
		c.MakeLeader("a")
		c.Wipe("c")
		time.Sleep(400 * time.Millisecond)
		c.Kill("a")
		c.Wipe("b")
		c.Wipe("a")
		c.AwaitVoters("abc")
	})
}

// The only founder of a cluster that has grown comes back without its disk.
func TestWipedFounderIsCalledByItsCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 1, fixture.WithSameConfig(1, fixture.AdmitAll))
		c.Start("a")
		c.AwaitVoters("a")
		for _, id := range []raft.NodeID{"b", "c"} {
			c.Options.Configure = func(config *raft.Config) { config.Peers = map[raft.NodeID]string{"a": fixture.AddressOf("a")} }
			c.Join(id)
			require.NoError(t, c.Node("a").EnsureMember(t.Context(), fixture.Member(id)))
		}
		c.Options.Configure = fixture.WithSameConfig(1, fixture.AdmitAll).Configure
		c.Network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
			_, asks := fixture.ForwardedCallIn(message)
			return raft.Verdict{Drop: asks && from == "a"} // a only receives the leader's calls
		})
		c.Wipe("a")
		fixture.Idle(time.Minute)
		require.Empty(t, c.Status("a").Members)
		require.NoError(t, c.Node("b").EnsureMember(t.Context(), fixture.Member("a")))
		c.AwaitVoters("abc")
	})
}

// The address of a node may be its id.
func TestAddressesAreIDs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := fixture.NewMovingCluster(t)
		m.Configure = func(c *raft.Config) { c.Storage, c.Join = fixture.NewDisk(), true }
		peers := map[raft.NodeID]string{"db1:7000": "db1:7000", "[::1]:7000": "[::1]:7000"}
		leader := fixture.AwaitLeader(t, m.Start("db1:7000", peers), m.Start("[::1]:7000", peers))
		_, err := leader.Propose(t.Context(), []byte("x"))
		require.NoError(t, err)
	})
}

// Nodes of two clusters whose Peers differ found neither together.
func TestFoundersWithOtherPeersWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 3, fixture.WithSameConfig(3, nil))
		c.Options.Each = func(id raft.NodeID, config *raft.Config) {
			if id == "c" {
				config.Cluster = "another"
			}
		}
		c.Start(c.IDs...)
		fixture.Idle(5 * time.Minute)
		for _, id := range c.IDs {
			require.Empty(t, c.Status(id).Members)
		}
		require.Contains(t, c.Status("c").Reason, "its Cluster differ")
	})
}

var foundings = flag.Uint64("foundings", 0, "clusters that are founded while disks are lost; 0: 2, or 30 in the full run")

// Founders start at random times, links are slow, and fewer than half of the disks are lost. No acknowledged
// command is lost, and there is never a second cluster.
func TestFoundingSurvivesLostDisks(t *testing.T) {
	t.Parallel()
	for seed := range cmp.Or(*foundings, testenv.Size[uint64](2, 30)) {
		synctest.Test(t, func(t *testing.T) { foundWithRandomFaults(t, seed) })
	}
}

func foundWithRandomFaults(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	upTo := func(most time.Duration) time.Duration { return time.Duration(random.Int64N(int64(most))) }
	n := 3 + 2*random.IntN(2)
	c := fixture.NewCluster(t, n, fixture.WithSameConfig(n, fixture.AdmitAll))
	for _, from := range c.IDs {
		for _, to := range c.Others(from) {
			c.Network.Delay(from, to, 0, upTo(400*time.Millisecond))
		}
	}
	random.Shuffle(n, func(i, j int) { c.IDs[i], c.IDs[j] = c.IDs[j], c.IDs[i] })
	for _, id := range c.IDs {
		c.Start(id)
		time.Sleep(upTo(time.Second))
	}
	var acknowledged []string
	for lost := 0; lost < n/2; {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		command := fmt.Sprint(len(acknowledged), " of ", seed)
		if _, err := c.Node(c.IDs[random.IntN(n)]).Propose(ctx, []byte(command)); err == nil {
			acknowledged = append(acknowledged, command)
		}
		cancel()
		time.Sleep(upTo(100 * time.Millisecond))
		if random.IntN(20) == 0 {
			c.Wipe(c.IDs[random.IntN(n)])
			lost++
		}
	}
	time.Sleep(testenv.Size(30*time.Second, 2*time.Minute))
	leaders := map[raft.NodeID]bool{}
	for _, id := range c.IDs {
		if s := c.Status(id); s.Leader != "" {
			leaders[s.Leader] = true
		}
	}
	if len(leaders) != 1 {
		for _, id := range c.IDs {
			s := c.Status(id)
			t.Logf("%s: %s term %d last %d commit %d members %v at %d: %s", id, s.Role, s.Term, s.LastIndex, s.CommitIndex, s.Members,
				s.ConfigurationIndex, s.Reason)
		}
	}
	require.LessOrEqual(t, len(leaders), 1, "seed %d", seed)
	require.True(t, len(leaders) == 1 || len(acknowledged) == 0, "seed %d: no leader", seed)
	for leader := range leaders {
		seen := c.Applied(leader)
		for _, command := range acknowledged {
			require.True(t, slices.Contains(seen, command), "seed %d: %s is lost", seed, command)
		}
	}
}

// startWithSameConfig starts a cluster of a, b and c, of which the first n are in the Peers of all. a leads.
func startWithSameConfig(t *testing.T, n int, admit func(context.Context, raft.JoinRequest) error) *fixture.Cluster {
	c := fixture.NewCluster(t, n, fixture.WithSameConfig(n, admit))
	c.Start(c.IDs...)
	for _, id := range []raft.NodeID{"a", "b", "c"}[n:] {
		c.Join(id)
	}
	c.AwaitVoters("abc")
	c.MakeLeader("a")
	time.Sleep(5 * time.Second)
	return c
}

// c comes with a Config that does not lead to the fingerprint of its cluster.
func TestLateFounderWithAnotherConfigJoins(t *testing.T) {
	t.Parallel()
	for name, change := range fixture.Sample(map[string]func(*raft.Config){
		"a name":     func(config *raft.Config) { config.Cluster = "named" },
		"more Peers": func(config *raft.Config) { config.Peers["d"] = fixture.AddressOf("d") },
	}, "a name") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := foundWithoutC(t, fixture.AdmitAll)
				c.Propose(c.AnyLeader(), "x")
				c.Options.Each = func(_ raft.NodeID, config *raft.Config) { change(config) }
				c.Restart("a", "b")
				c.Start("c")
				c.AwaitVoters("abc")
				c.AwaitApplied("x")
			})
		})
	}
}

// The only node in Peers returns empty, and leads alone before the others are up. After a new name its Config
// leads to another fingerprint than that of its cluster.
func TestSoleFounderThatReturnsEmptyIsStopped(t *testing.T) {
	t.Parallel()
	for name, v := range fixture.Sample(map[string]struct {
		founder        func(*raft.Config)
		renamed, again string // the name of the cluster, and that of the empty node
		addsLearner    bool
		want           error
	}{
		"it has recorded its priority": {func(config *raft.Config) { config.Priority = 1 }, "first", "first", false, raft.ErrOtherDisk},
		"it awaits a learner":          {func(*raft.Config) {}, "first", "first", true, raft.ErrOtherDisk},
		"a new name":                   {func(*raft.Config) {}, "second", "second", false, raft.ErrOtherDisk},
		"a new name, with Join":        {func(config *raft.Config) { config.Join = true }, "second", "second", false, raft.ErrOtherDisk},
		"another cluster":              {func(*raft.Config) {}, "second", "third", false, nil},
	}, "a new name") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t, testenv.NewPipeNetwork(), "production", "first")
				s.configure = func(config *raft.Config) {
					if config.Peers, config.Join = nil, config.ID != "a"; !config.Join {
						config.Peers = map[raft.NodeID]string{"a": s.address("a")}
						v.founder(config)
					}
				}
				s.Start(siteIDs...)
				time.Sleep(convergeTime)
				for _, id := range siteIDs[1:] {
					require.NoError(t, s.Node("a").AddVoter(fixture.TimeoutContext(t), raft.Member{ID: id, Address: s.address(id)}))
				}
				s.name = v.renamed
				s.rollingRestart()
				s.Stop("b", "c", "a")

				s.name = v.again
				require.NoError(t, os.RemoveAll(s.dirs["a"]))
				s.Start("a")
				time.Sleep(convergeTime)
				if leader := fixture.AwaitLeader(t, s.Node("a")); v.addsLearner {
					require.NoError(t, leader.AddLearner(fixture.TimeoutContext(t), raft.Member{ID: "b", Address: s.address("b")}))
				}
				s.name = v.renamed
				s.Start("b", "c")
				time.Sleep(2 * convergeTime)
				require.ErrorIs(t, s.Node("a").Err(), v.want)
			})
		})
	}
}

// The metadata and priority in each founder's Config reach all members.
func TestFoundersHaveMetadata(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Each: func(id raft.NodeID, config *raft.Config) {
			config.Metadata = []byte("rack of " + id)
			if id == "b" {
				config.Priority = 1
			}
		}})
		c.Eventually(time.Minute, "the metadata of all", func() bool {
			return !slices.ContainsFunc(c.Status("c").Members, func(m raft.Member) bool { return string(m.Metadata) != "rack of "+string(m.ID) })
		})
		c.Eventually(time.Minute, "b to be preferred", func() bool { return c.IsLeader("b") })
		index := c.Status("b").ConfigurationIndex
		c.Stop("a")
		c.Start("a")
		fixture.Idle(time.Minute)
		require.Equal(t, index, c.Status("b").ConfigurationIndex, "nothing is recorded again")
	})
}
