package fleet

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// recoverCatalog stops all hosts, and makes the copy of one the catalog. The others delete theirs, as an operator has them do.
func (c *cluster) recoverCatalog(survivor raft.NodeID) {
	c.t.Helper()
	all := c.running()
	c.stop(all...)
	c.network.Heal()
	_, err := raft.RecoverCluster(filepath.Join(c.dir, string(survivor), "groups", fmt.Sprint(catalogGroup)), raft.Member{ID: survivor})
	require.NoError(c.t, err)
	c.start(all...)
	for _, id := range without(all, survivor) {
		require.NoError(c.t, c.node(id, catalogGroup).Stop(c.ctx(time.Minute)))
		require.NoError(c.t, c.host(id).deleteReplica(c.ctx(time.Minute), catalogGroup, nil))
	}
	c.eventually("the others have rejoined", func() bool { return len(leaderOf(c.replicas()[catalogGroup]).Voters) == 3 && c.isFollowed(survivor) })
}

// isFollowed reports whether all hosts have the catalog that one has.
func (c *cluster) isFollowed(id raft.NodeID) bool {
	on := c.replicas()[catalogGroup]
	for _, other := range c.running() {
		if on[other].State != raft.GroupHealthy || on[other].Fingerprint != on[id].Fingerprint {
			return false
		}
	}
	return true
}

func TestCatalogIsRecoveredFromAnyHost(t *testing.T) {
	for name, survivor := range map[string]raft.NodeID{"a voter": "h2", "a learner": "h4"} {
		t.Run(name, func(t *testing.T) {
			byDefaultOnlyIf(t, name == "a learner")
			parallelBubble(t, 3, func(t *testing.T, c *cluster) {
				c.begin(4, 4)
				c.addToEach("h1", 8, 1)
				c.settle("h1")
				before := c.configurations()
				c.recoverCatalog(survivor)
				c.requireTidy("h1")
				require.Equal(t, before, c.configurations())
				c.addToEach("h3", 8, 2)
				require.NoError(t, c.host("h1").CreateTable(c.ctx(time.Minute), "u", 1))
			})
		})
	}
}

func TestFleetIsRecoveredAfterMostHostsAreLost(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.begin(4, 4)
		c.addToEach("h1", 8, 1)
		c.settle("h1")
		c.wipe("h1", "h2")
		c.stop("h3", "h4")
		var survivors []raft.HostSurvivor
		for _, id := range ids(3, 4) {
			s, err := raft.InspectHost(t.Context(), filepath.Join(c.dir, string(id)))
			require.NoError(t, err)
			survivors = append(survivors, s)
		}
		for _, id := range ids(3, 4) {
			require.NoError(t, raft.RecoverHost(t.Context(), filepath.Join(c.dir, string(id)), survivors...))
		}
		c.start("h3", "h4")
		c.addToEach("h4", 8, 2)

		c.start("h1", "h2")
		c.requireTidy("h1")
		c.addToEach("h1", 8, 3)
	})
}

func TestRecoveredCatalogThatLacksATableDeletesNothing(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.alsoConfigure(func(config *Config) { config.DeadAfter = time.Hour })
		c.start(ids(1, 4)...)
		c.settle("h1")
		require.NoError(t, c.host("h1").CreateTable(c.ctx(time.Minute), "earlier", 1))
		c.settle("h1")
		c.network.Isolate("h4")
		require.NoError(t, c.host("h1").CreateTable(c.ctx(time.Minute), "t", 2))
		c.addToEach("h1", 4, 1)
		before := c.holders()

		c.recoverCatalog("h4")
		err := c.host("h1").CreateTable(c.ctx(soon), "t", 2)
		require.ErrorIs(t, err, raft.ErrOutcomeUnknown, "the table must not begin empty beside its data")
		status := c.host("h1").Status(t.Context())
		require.Contains(t, status.Reason, "the catalog does not know")
		require.NoError(t, c.host("h1").DropTable(c.ctx(time.Minute), "t"))
		require.NoError(t, c.host("h1").CreateTable(c.ctx(time.Minute), "later", 3))
		require.NoError(t, c.host("h1").DropTable(c.ctx(time.Minute), "later"))
		time.Sleep(soon)
		require.Equal(t, before, c.holders())
	})
}

func TestRecoveredCatalogFindsATableThatItWasFounding(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.alsoConfigure(func(config *Config) { config.DeadAfter = time.Hour })
		c.start(ids(1, 4)...)
		c.settle("h1")
		require.NoError(t, c.host("h4").host.Drain(c.ctx(time.Minute), true)) // so it founds nothing
		c.network.Delay("", "", 20*time.Millisecond, 20*time.Millisecond)
		created := make(chan error, 1)
		go func() { created <- c.host("h1").CreateTable(c.ctx(time.Minute), "t", 2) }()
		c.eventually("h4 knows of the attempts", func() bool {
			state, _ := c.host("h4").catalog.State()
			return state.Tables["t"] != nil && state.Tables["t"].Shards[0].Group != 0
		})
		c.network.Isolate("h4")
		require.NoError(t, <-created)
		c.addToEach("h1", 4, 1)
		stale, _ := c.host("h4").catalog.State()
		require.False(t, stale.Tables["t"].Shards[0].IsActive)
		groups := c.groupsOf("h1", "t")

		c.recoverCatalog("h4")
		c.addToEach("h4", 4, 2)
		c.requireTidy("h4")
		require.Equal(t, groups, c.groupsOf("h4", "t"))
	})
}
