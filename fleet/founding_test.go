package fleet

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestTableIsCreatedWhileAHostIsDown(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.start(ids(1, 3)...)
		c.settle("h1")
		c.crash("h3")
		require.NoError(t, c.host("h1").CreateTable(c.ctx(10*time.Second), "t", 3))
		c.addToEach("h2", 6, 1)

		c.start("h3")
		c.requireTidy("h3")
		c.addToEach("h3", 6, 2)
	})
}

func TestAttemptIsAbandonedIfAFounderDies(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.start(ids(1, 3)...)
		planner := c.settle("h1").Planner
		victim := without(ids(1, 3), planner)[0]
		c.network.Delay("", "", 20*time.Millisecond, 20*time.Millisecond)
		created := make(chan error, 1)
		go func() { created <- c.host(planner).CreateTable(c.ctx(20*time.Second), "t", 1) }()
		c.eventually("the founding has begun", func() bool { return len(c.host(victim).heldGroups()) > 0 })
		attempt := c.groupsOf(victim, "t")
		c.crash(victim)

		require.NoError(t, <-created)
		require.NotEqual(t, attempt, c.groupsOf(planner, "t"))
		c.addToEach(planner, 2, 1)
		c.start(victim)
		c.requireTidy(victim)
		c.addToEach(victim, 2, 2)
	})
}

func TestShardIsNotFoundedOnOneOfSeveralHosts(t *testing.T) {
	parallelBubble(t, 1, func(t *testing.T, c *cluster) {
		c.start("h1", "h2")
		c.settle("h1")
		require.NoError(t, c.host("h2").host.Drain(c.ctx(time.Minute), true))
		err := c.host("h1").CreateTable(c.ctx(5*time.Second), "t", 1)
		require.ErrorIs(t, err, raft.ErrOutcomeUnknown)
		require.ErrorContains(t, err, "needs 2 hosts")
		require.Empty(t, c.holders())

		c.start("h3")
		c.addToEach("h3", 2, 1)
	})
}

func TestSmallFleetGrows(t *testing.T) {
	for name, first := range map[string]int{"from one host": 1, "from two hosts": 2} {
		t.Run(name, func(t *testing.T) {
			parallelBubble(t, first, func(t *testing.T, c *cluster) {
				c.begin(first, 2)
				c.addToEach("h1", 4, 1)
				for i, id := range ids(first+1, 3) {
					c.start(id)
					require.Equal(t, 2, hostIn(c.settle(id), id).Replicas)
					c.addToEach(id, 4, 2+i)
				}
				c.requireTidy("h1")
				c.wipe("h1")
				c.addToEach("h3", 4, 5-first)
			})
		})
	}
}

// The founders replay a catalog in which they are to found the shard, and on slow links they stay in that state for a while.
func TestLostShardNeverBeginsEmpty(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.begin(6, 2)
		c.addToEach("h1", 4, 1)
		status, groups := c.settle("h1"), c.groupsOf("h1", "t")
		var founders []raft.NodeID
		var lost raft.GroupID
		for group, hosts := range c.holders() {
			if slices.ContainsFunc(hosts, func(id raft.NodeID) bool { return !hostIn(status, id).Votes }) { // so the catalog keeps its majority
				lost, founders = group, hosts
			}
		}
		other := without(ids(1, 6), founders...)[0]
		c.wipe(founders...)
		for _, id := range founders {
			c.network.Bandwidth("", id, 500)
		}
		c.start(founders...)

		c.await(other, func(s Status) bool {
			require.NotContains(t, c.holders(), lost)
			return s.Planner != "" && s.Tables[0].Lost == 1 && !slices.ContainsFunc(founders, func(id raft.NodeID) bool { return hostIn(s, id).Trouble != "" })
		})
		c.network.Heal()
		var err error
		for _, err = range c.host(other).QueryAll(c.ctx(soon), "t", []byte("k0"), raft.ReadOptions{Level: raft.ReadLocal}) {
		}
		require.ErrorIs(t, err, raft.ErrNotAccepted)
		require.Contains(t, c.host(other).Status(t.Context()).Reason, "lost")
		require.NotContains(t, c.holders(), lost)
		require.Equal(t, groups, c.groupsOf(other, "t"))

		require.NoError(t, c.host(other).DropTable(c.ctx(time.Minute), "t"))
		require.NoError(t, c.host(other).CreateTable(c.ctx(time.Minute), "t", 1))
		c.addToEach(other, 4, 1)
		c.requireTidy(other)
	})
}

func TestReplayedCatalogChangesNothing(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.begin(3, 2)
		require.NoError(t, c.host("h1").DropTable(c.ctx(time.Minute), "t"))
		require.NoError(t, c.host("h1").CreateTable(c.ctx(time.Minute), "t", 4))
		c.start("h4") // it takes replicas from their founders
		c.addToEach("h1", 8, 1)
		c.requireTidy("h4")
		holders, configurations := c.holders(), c.configurations()
		hasNoOther := func(s Status) bool {
			for group, hosts := range c.holders() {
				require.Subset(t, holders[group], hosts, "group %d", group)
			}
			return s.Settled
		}

		c.crash(ids(1, 4)...)
		c.start(ids(1, 4)...)
		c.await("h1", hasNoOther)
		require.Equal(t, configurations, c.configurations())

		c.wipe("h1")
		c.network.Bandwidth("", "h1", 1000)
		c.start("h1")
		for range 50 {
			time.Sleep(100 * time.Millisecond)
			hasNoOther(Status{})
		}
		c.network.Heal()
		c.await("h2", hasNoOther)
		require.Equal(t, holders, c.holders())
		c.addToEach("h1", 8, 2)
	})
}
