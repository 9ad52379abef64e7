package members_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Whose fault it is that entries wait.

// writeBurst has a commit commands of 16 KiB, 16 at a time.
func writeBurst(c *fixture.Cluster, rounds int) {
	var callers sync.WaitGroup
	for range 16 {
		callers.Go(func() {
			for range rounds {
				_, err := c.Node("a").Propose(c.T.Context(), make([]byte, 16<<10))
				assert.NoError(c.T, err)
			}
		})
	}
	callers.Wait()
}

// The probes of the voters are from before the change, and promise a speed that is gone.
func TestLeaderStaysWhenLinksOfOthersBecomeThin(t *testing.T) {
	t.Parallel()
	thinAroundC := func(c *fixture.Cluster) {
		c.Network.Bandwidth("", "c", 256<<10)
		c.Network.Bandwidth("c", "", 256<<10)
	}
	for name, change := range map[string]func(*fixture.Cluster){
		"all links": func(c *fixture.Cluster) { c.Network.Bandwidth("", "", 128<<10) },
		"one follower's, and the other has a short backlog": func(c *fixture.Cluster) {
			c.Network.Bandwidth("a", "b", 1<<20)
			writeBurst(c, 8)
			thinAroundC(c)
		},
		"one follower's, and the other has a long backlog": func(c *fixture.Cluster) {
			c.Network.Bandwidth("a", "b", 1<<20)
			writeBurst(c, 48)
			c.Network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
				if report, ok := message.(*raft.HeartbeatResponse); ok && from == "b" {
					report.Reach = uint64(time.Millisecond) // as behind a shaper that lets probes pass
				}
				return raft.Verdict{}
			})
			thinAroundC(c)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, 3, fixture.Options{Machine: fixture.Counters})
				c.MakeLeader("a")
				time.Sleep(8 * electionTimeout)
				term := c.Status("a").Term
				change(c)
				writeBurst(c, 8)
				require.Equal(t, term, c.Status("a").Term)
			})
		})
	}
}

func TestLeaderWhoseEntriesStandStillHandsOverAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		c.MakeLeader("a")
		time.Sleep(8 * electionTimeout)
		dropLargeEntriesOf(c, "a")
		loadFor(c, 2*electionTimeout, 2000)
		require.False(t, c.IsLeader("a"))
	})
}

// Its probation grows with each round, and soon outlasts the load.
func TestLeaderWithAThinLinkHandsOverDuringItsProbation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		for round := range 4 {
			c.MakeLeader("a")
			time.Sleep(electionTimeout)
			c.Network.Bandwidth("a", "", 4000)
			loadFor(c, 16*electionTimeout, 600)
			require.False(t, c.IsLeader("a"), "round %d", round)
			c.Network.Bandwidth("a", "", 0)
			time.Sleep(8 * electionTimeout)
			c.AwaitEqual()
		}
	})
}

// Each chunk arrives in time, so only the leader's own probes show that another would send faster.
func TestCutOffLeaderHandsOverWhileTheMajorityNeedsItsSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 5, fixture.Databases(fixture.Options{Configure: fixture.FrequentSnapshots}, 256))
		c.MakeLeader("a")
		c.Kill("c", "d")
		time.Sleep(2 * electionTimeout)
		c.ProposeMany("a", 0, 60)
		c.Kill("e")
		c.Network.Bandwidth("a", "", 512<<10)
		c.Network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
			call, ok := message.(*raft.ForwardRequest)
			return raft.Verdict{Drop: ok && call.Kind == raft.ForwardProbe && from == "a"}
		})
		c.Start("c", "d")
		loadFor(c, 20*electionTimeout, 10)
		require.False(t, c.IsLeader("a"))
		c.Propose(c.LeaderOf("b", "c", "d"), "after")
	})
}
