package raft_test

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
	"github.com/raft/raft/internal/test/testenv"
)

// All members have the same Config, and none of them is marked as the founder.

// withSameConfig gives all nodes Join and the same Peers.
func withSameConfig(n int, admit func(context.Context, raft.JoinRequest) error) clusterOptions {
	peers := map[raft.NodeID]string{}
	for i := range n {
		id := raft.NodeID('a' + rune(i))
		peers[id] = addressOf(id)
	}
	return clusterOptions{ended: mayBeRemovedOrWiped, configure: func(c *raft.Config) {
		c.Join, c.Peers, c.Admit = true, peers, admit
	}}
}

func TestNodesFoundAClusterTogether(t *testing.T) {
	t.Parallel()
	for n, all := range sample(map[int]string{1: "a", 3: "abc", 5: "abcde"}, 1, 3) {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, n, withSameConfig(n, nil))
			c.start(c.ids[:n-1]...)
			idle(5 * time.Minute)
			for _, id := range c.ids[:n-1] {
				require.Empty(t, c.status(id).Members, "the last one may know a cluster")
			}
			c.start(c.ids[n-1])
			c.awaitVoters(all)
			leader := c.leader()
			c.propose(leader, "x")
			c.awaitApplied("x")
			c.restart(leader)
			c.awaitVoters(all)
			c.awaitApplied("x")
		})
	}
}

// foundWithoutC has a and b found a cluster of three. c answers them, and its own calls are lost.
func foundWithoutC(t *testing.T, admit func(context.Context, raft.JoinRequest) error) *cluster {
	c := newCluster(t, 3, withSameConfig(3, admit))
	c.network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
		_, asks := forwardedCallIn(message)
		return raft.Verdict{Drop: asks && from == "c"}
	})
	c.start(c.ids...)
	c.leaderOf("a", "b")
	return c
}

// c starts once the others have a leader. If c has lost its disk since the founding, the leader admits it without
// Admit, because it is expected. If b has lost its disk, c is needed for a majority.
func TestLateFounderIsAdmitted(t *testing.T) {
	t.Parallel()
	for lost, admit := range map[raft.NodeID]func(context.Context, raft.JoinRequest) error{"b": admitAll, "c": nil} {
		synctest.Test(t, func(t *testing.T) {
			c := foundWithoutC(t, admit)
			require.Empty(t, c.status("c").Members)
			require.Contains(t, c.status("c").Reason, "Peers")
			c.wipe(lost)
			c.network.Intercept(nil)
			c.awaitVoters("abc")
		})
	}
}

// The late founder has lost its disk, so it is a learner first. It needs no Admit under the next leader either.
func TestLateFounderOutlastsItsLeader(t *testing.T) {
	t.Parallel()
	acrossLeaders(t, func(t *testing.T, succeed func(*cluster) raft.NodeID) {
		c := foundWithoutC(t, nil)
		c.kill("c")
		c.restart("a", "b")
		c.makeLeader("a")
		c.propose("a", "x")
		c.dropEntriesTo("c")
		c.members["c"].disk = newDisk()
		c.start("c")
		c.awaitRoles("a:voter b:voter c:learner")
		succeed(c)
		c.network.Intercept(nil)
		c.awaitVoters("abc")
		c.awaitApplied("x")
	})
}

// An invitation outlasts the processes of both founders. Without it the two would never be a majority.
func TestLateFounderMakesAMajority(t *testing.T) {
	t.Parallel()
	for _, restarted := range firstOf(1, [][]raft.NodeID{{"a"}, {"a", "c"}}) {
		synctest.Test(t, func(t *testing.T) {
			c := foundWithoutC(t, nil)
			c.propose(c.anyLeader(), "x")
			c.kill("b")
			c.restart(restarted...)
			c.network.Intercept(nil)
			c.anyLeader()
			c.awaitApplied("x")
		})
	}
}

// All nodes in Peers return empty and are contacted by the two other members, which then stop, as for a recovery.
func TestFoundersThatKnowTheirClusterFoundNoOther(t *testing.T) {
	t.Parallel()
	for _, restarted := range firstOf(1, [][]raft.NodeID{nil, {"a", "b", "c"}}) {
		synctest.Test(t, func(t *testing.T) {
			c := startWithSameConfig(t, 3, admitAll)
			c.join("d")
			c.join("e")
			c.awaitVoters("abcde")
			time.Sleep(time.Second)
			founders := c.ids[:3]
			c.network.Isolate(founders...)
			for _, id := range founders {
				c.wipe(id)
			}
			c.network.Heal()
			time.Sleep(convergeTime)
			c.kill("d", "e")
			c.restart(restarted...)
			idle(time.Minute)
			for _, id := range founders {
				require.Empty(t, c.status(id).Members)
			}
		})
	}
}

func TestNodeThatOnlyWaitedFoundsACluster(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, n, clusterOptions{})
			for _, joins := range []bool{true, false} {
				c.stopAll()
				for _, m := range c.members {
					m.joins = joins
				}
				c.start(c.ids...)
				time.Sleep(convergeTime)
			}
			c.propose(c.leader(), "x")
			c.awaitApplied("x")
		})
	}
}

// A membership change cannot help, because it needs a leader. The status reason names Peers, and following it
// works.
func TestFounderAmongWaitingNodesSaysWhatToDo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, keepingFounderPeers(3))
		c.members["b"].joins, c.members["c"].joins = true, true
		c.start(c.ids...)
		idle(time.Minute)
		require.Empty(t, c.status("a").Leader)
		require.Contains(t, c.status("a").Reason, "Peers")
		c.members["b"].joins, c.members["c"].joins = false, false
		c.restart("b", "c")
		c.propose(c.leader(), "x")
		c.awaitApplied("x")
	})
}

// Members that have lost their disks do not found a second cluster while the member with data is down.
func TestWipedFoundersWaitForTheOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, withSameConfig(3, admitAll))
		c.start(c.ids...)
		c.awaitVoters("abc")
		c.propose(c.leader(), "x")
		c.awaitApplied("x")
		c.kill("a")
		c.wipe("b")
		c.wipe("c")
		idle(5 * time.Minute)
		require.Empty(t, c.status("b").Members)
		c.start("a")
		idle(5 * time.Minute)
		require.Empty(t, c.status("b").Members)
		require.Greater(t, c.status("a").LastIndex, raft.Index(2), "it keeps what it has")
	})
}

// All members lose their disks, and the first is back before the others end. It was called by its old cluster,
// which is gone.
func TestAllFoundersBeginAnew(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, withSameConfig(3, admitAll))
		c.start(c.ids...)
		c.awaitVoters("abc")
		c.makeLeader("a")
		c.wipe("c")
		time.Sleep(400 * time.Millisecond)
		c.kill("a")
		c.wipe("b")
		c.wipe("a")
		c.awaitVoters("abc")
	})
}

// The only founder of a cluster that has grown comes back without its disk.
func TestWipedFounderIsCalledByItsCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, withSameConfig(1, admitAll))
		c.start("a")
		c.awaitVoters("a")
		for _, id := range []raft.NodeID{"b", "c"} {
			c.options.configure = func(config *raft.Config) { config.Peers = map[raft.NodeID]string{"a": addressOf("a")} }
			c.join(id)
			require.NoError(t, c.node("a").EnsureMember(t.Context(), newMember(id)))
		}
		c.options.configure = withSameConfig(1, admitAll).configure
		c.network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
			_, asks := forwardedCallIn(message)
			return raft.Verdict{Drop: asks && from == "a"} // a only receives the leader's calls
		})
		c.wipe("a")
		idle(time.Minute)
		require.Empty(t, c.status("a").Members)
		require.NoError(t, c.node("b").EnsureMember(t.Context(), newMember("a")))
		c.awaitVoters("abc")
	})
}

// The address of a node may be its id.
func TestAddressesAreIDs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMovingCluster(t)
		m.configure = func(c *raft.Config) { c.Storage, c.Join = newDisk(), true }
		peers := map[raft.NodeID]string{"db1:7000": "db1:7000", "[fd00::1]:7000": "[fd00::1]:7000"}
		leader := awaitLeader(t, m.start("db1:7000", peers), m.start("[fd00::1]:7000", peers))
		_, err := leader.Propose(t.Context(), []byte("x"))
		require.NoError(t, err)
	})
}

// Nodes of two clusters whose Peers differ found neither together.
func TestFoundersWithOtherPeersWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, withSameConfig(3, nil))
		c.options.each = func(id raft.NodeID, config *raft.Config) {
			if id == "c" {
				config.Cluster = "another"
			}
		}
		c.start(c.ids...)
		idle(5 * time.Minute)
		for _, id := range c.ids {
			require.Empty(t, c.status(id).Members)
		}
		require.Contains(t, c.status("c").Reason, "its Cluster differ")
	})
}

var foundings = flag.Uint64("foundings", 0, "clusters that are founded while disks are lost; 0: 2, or 30 in the full run")

// Founders start at random times, links are slow, and fewer than half of the disks are lost. No acknowledged
// command is lost, and there is never a second cluster.
func TestFoundingSurvivesLostDisks(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for seed := range cmp.Or(*foundings, testenv.Repeats[uint64](2, 30)) {
		synctest.Test(t, func(t *testing.T) { foundWithRandomFaults(t, seed) })
	}
}

func foundWithRandomFaults(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	upTo := func(most time.Duration) time.Duration { return time.Duration(random.Int64N(int64(most))) }
	n := 3 + 2*random.IntN(2)
	c := newCluster(t, n, withSameConfig(n, admitAll))
	for _, from := range c.ids {
		for _, to := range c.others(from) {
			c.network.Delay(from, to, 0, upTo(400*time.Millisecond))
		}
	}
	random.Shuffle(n, func(i, j int) { c.ids[i], c.ids[j] = c.ids[j], c.ids[i] })
	for _, id := range c.ids {
		c.start(id)
		time.Sleep(upTo(time.Second))
	}
	var acknowledged []string
	for lost := 0; lost < n/2; {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		command := fmt.Sprint(len(acknowledged), " of ", seed)
		if _, err := c.node(c.ids[random.IntN(n)]).Propose(ctx, []byte(command)); err == nil {
			acknowledged = append(acknowledged, command)
		}
		cancel()
		if time.Sleep(upTo(100 * time.Millisecond)); random.IntN(20) == 0 {
			c.wipe(c.ids[random.IntN(n)])
			lost++
		}
	}
	time.Sleep(testenv.Size(30*time.Second, 2*time.Minute))
	leaders := map[raft.NodeID]bool{}
	for _, id := range c.ids {
		if s := c.status(id); s.Leader != "" {
			leaders[s.Leader] = true
		}
	}
	if len(leaders) != 1 {
		for _, id := range c.ids {
			s := c.status(id)
			t.Logf("%s: %s term %d last %d commit %d members %v at %d: %s", id, s.Role, s.Term, s.LastIndex, s.CommitIndex, s.Members,
				s.ConfigurationIndex, s.Reason)
		}
	}
	require.LessOrEqual(t, len(leaders), 1, "seed %d", seed)
	require.True(t, len(leaders) == 1 || len(acknowledged) == 0, "seed %d: no leader", seed)
	for leader := range leaders {
		seen := c.applied(leader)
		for _, command := range acknowledged {
			require.True(t, slices.Contains(seen, command), "seed %d: %s is lost", seed, command)
		}
	}
}

// startWithSameConfig starts a cluster of a, b and c, of which the first n are in the Peers of all. a leads.
func startWithSameConfig(t *testing.T, n int, admit func(context.Context, raft.JoinRequest) error) *cluster {
	c := newCluster(t, n, withSameConfig(n, admit))
	c.start(c.ids...)
	for _, id := range []raft.NodeID{"a", "b", "c"}[n:] {
		c.join(id)
	}
	c.awaitVoters("abc")
	c.makeLeader("a")
	time.Sleep(5 * time.Second)
	return c
}

// c goes down before its first entry, and returns with a Config that does not match the cluster that invited it.
func TestLateFounderWithAnotherConfigJoins(t *testing.T) {
	t.Parallel()
	for name, change := range sample(map[string]func(*raft.Config){
		"a name":     func(config *raft.Config) { config.Cluster = "named" },
		"more Peers": func(config *raft.Config) { config.Peers["d"] = addressOf("d") },
	}, "a name") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := foundWithoutC(t, admitAll)
				c.propose(c.anyLeader(), "x")
				c.kill("c")
				c.network.Intercept(nil)
				c.options.each = func(_ raft.NodeID, config *raft.Config) { change(config) }
				c.restart("a", "b")
				c.start("c")
				c.awaitVoters("abc")
				c.awaitApplied("x")
			})
		})
	}
}

// The only node in Peers returns empty, and leads alone before the others are up. After a new name its Config
// leads to another fingerprint than that of its cluster.
func TestSoleFounderThatReturnsEmptyIsStopped(t *testing.T) {
	t.Parallel()
	for name, v := range sample(map[string]struct {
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
				s.start(siteIDs...)
				time.Sleep(convergeTime)
				for _, id := range siteIDs[1:] {
					require.NoError(t, s.node("a").AddVoter(timeoutContext(t), raft.Member{ID: id, Address: s.address(id)}))
				}
				s.name = v.renamed
				s.rollingRestart()
				s.stop("b", "c", "a")

				s.name = v.again
				require.NoError(t, os.RemoveAll(s.dirs["a"]))
				s.start("a")
				time.Sleep(convergeTime)
				if leader := awaitLeader(t, s.node("a")); v.addsLearner {
					require.NoError(t, leader.AddLearner(timeoutContext(t), raft.Member{ID: "b", Address: s.address("b")}))
				}
				s.name = v.renamed
				s.start("b", "c")
				time.Sleep(2 * convergeTime)
				require.ErrorIs(t, s.node("a").Err(), v.want)
			})
		})
	}
}

// The metadata and priority in each founder's Config reach all members.
func TestFoundersHaveMetadata(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{each: func(id raft.NodeID, config *raft.Config) {
			config.Metadata = []byte("rack of " + id)
			if id == "b" {
				config.Priority = 1
			}
		}})
		c.eventually(time.Minute, "the metadata of all", func() bool {
			return !slices.ContainsFunc(c.status("c").Members, func(m raft.Member) bool { return string(m.Metadata) != "rack of "+string(m.ID) })
		})
		c.eventually(time.Minute, "b to be preferred", func() bool { return c.isLeader("b") })
		index := c.status("b").ConfigurationIndex
		c.stop("a")
		c.start("a")
		idle(time.Minute)
		require.Equal(t, index, c.status("b").ConfigurationIndex, "nothing is recorded again")
	})
}
