package fleet

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestStormMovesNoData(t *testing.T) {
	zones := map[raft.NodeID]string{"h1": "a", "h2": "b", "h3": "c", "h4": "b", "h5": "c"}
	for name, storm := range map[string]func(c *cluster){
		"a small zone is cut off for a short time": func(c *cluster) {
			c.network.Isolate("h1")
			time.Sleep(soon - 2*time.Second)
		},
		"a large zone is cut off for a long time": func(c *cluster) {
			c.network.Partition([]raft.NodeID{"h2", "h4"})
			time.Sleep(2 * soon)
		},
		"a host flaps": func(c *cluster) {
			for range 3 {
				c.crash("h2")
				time.Sleep(soon / 2)
				c.start("h2")
				time.Sleep(2 * time.Second)
			}
		},
		"all hosts are down for a long time": func(c *cluster) {
			c.crash(ids(1, 5)...)
			time.Sleep(10 * soon)
			c.start(ids(1, 5)...)
		},
		"the hosts of a zone return one by one": func(c *cluster) {
			c.crash("h2", "h4")
			time.Sleep(2 * soon)
			c.start("h2")
			time.Sleep(soon / 2)
			c.start("h4")
		},
	} {
		t.Run(name, func(t *testing.T) {
			byDefaultOnlyIf(t, !strings.Contains(name, "is cut off"))
			parallelBubble(t, 3, func(t *testing.T, c *cluster) {
				c.alsoConfigure(func(config *Config) { config.Zone = zones[config.Host.ID] })
				c.begin(5, 4)
				c.addToEach("h1", 8, 1)
				c.settle("h1")
				before := c.configurations()
				storm(c)
				c.network.Heal()
				c.settle("h1")
				require.Equal(t, before, c.configurations())
				c.addToEach("h1", 8, 2)
			})
		})
	}
}

func TestOnlyRetireMovesDataInAStorm(t *testing.T) {
	zones := map[raft.NodeID]string{"h1": "a", "h2": "a", "h3": "b", "h4": "c", "h5": "b"}
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.alsoConfigure(func(config *Config) { config.Zone = zones[config.Host.ID] })
		c.begin(5, 4)
		c.addToEach("h1", 8, 1)
		before := c.configurations()
		c.crash("h1", "h2")
		time.Sleep(2 * soon)
		c.await("h3", func(s Status) bool { return strings.Contains(s.Reason, "over a third") })
		require.Equal(t, before, c.configurations())

		require.NoError(t, c.host("h3").Retire(c.ctx(time.Minute), "h1"))
		require.Zero(t, hostIn(c.host("h3").Status(t.Context()), "h1").Replicas)
		c.addToEach("h3", 8, 2)
	})
}
