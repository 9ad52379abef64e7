package fleet

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
)

func TestAdmitDecidesWhoJoins(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		var isWelcome atomic.Bool
		c.alsoConfigure(func(config *Config) {
			config.Host.Admit = func(context.Context, raft.JoinRequest) error {
				if !isWelcome.Load() {
					return errors.New("it is not on the list")
				}
				return nil
			}
		})
		c.begin(3, 4)
		c.start("h4")
		_, err := c.host("h4").Execute(c.ctx(12*time.Second), add("k", 1))
		require.ErrorIs(t, err, raft.ErrNotAccepted)
		require.Contains(t, c.host("h4").Status(t.Context()).Reason, "not on the list")
		require.Len(t, c.host("h1").Status(t.Context()).Hosts, 3)
		require.Empty(t, c.host("h4").heldGroups())

		isWelcome.Store(true)
		require.Equal(t, 3, hostIn(c.settle("h1"), "h4").Replicas)
	})
}

func TestRetiredIDStaysBarred(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.begin(4, 2)
		c.addToEach("h1", 4, 1)
		require.NoError(t, c.host("h2").Retire(c.ctx(time.Minute), "h1"))
		for _, end := range []func(...raft.NodeID){c.stop, c.wipe} {
			end("h1")
			c.start("h1")
			time.Sleep(12 * time.Second) // the planner adds any other host that it finds outside the catalog
			require.Equal(t, "retired", hostIn(c.settle("h2"), "h1").State)
			require.Empty(t, c.host("h1").heldGroups())
			require.Contains(t, c.host("h1").Status(t.Context()).Reason, "retired")
			c.requireTidy("h2")
		}
		c.addToEach("h2", 4, 2)
	})
}

func TestRetireWaitsUntilThreeHostsStay(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.begin(3, 2)
		require.ErrorIs(t, c.host("h1").Retire(c.ctx(time.Minute), "h9"), ErrInvalid)
		require.ErrorIs(t, c.host("h1").Retire(c.ctx(1200*time.Millisecond), "h3"), raft.ErrNotAccepted)
		c.start("h4")
		require.NoError(t, c.host("h1").Retire(c.ctx(time.Minute), "h3"))
		c.stop("h3")
		c.requireTidy("h1")
	})
}

func TestNewHostMayListItself(t *testing.T) {
	for name, peers := range map[string][]raft.NodeID{"with all": ids(1, 4), "with one": {"h2", "h4"}, "with another new one": {"h1", "h4", "h5"}} {
		t.Run(name, func(t *testing.T) {
			byDefaultOnlyIf(t, name == "with one")
			parallelBubble(t, 3, func(t *testing.T, c *cluster) {
				c.begin(3, 4)
				c.addToEach("h1", 4, 1)
				c.peers = peersOf(peers...)
				c.start(without(peers, ids(1, 3)...)...)
				c.requireTidy("h1")
				c.addToEach("h4", 4, 2)
			})
		})
	}
}

func TestHostReturnsWithANewAddress(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.begin(4, 4)
		c.addToEach("h1", 8, 1)
		before := c.holders()
		c.stop("h4")
		c.alsoConfigure(func(config *Config) { config.Host.Address = "elsewhere" })
		c.start("h4")
		require.Equal(t, "elsewhere", hostIn(c.settle("h1"), "h4").Address)
		require.Contains(t, c.node("h1", catalogGroup).Status().Members, raft.Member{ID: "h4", Address: "elsewhere", Role: raft.Learner})
		require.Equal(t, before, c.holders())
		c.addToEach("h4", 8, 2)

		c.crash("h4")
		status := c.await("h1", func(s Status) bool { return hostIn(s, "h4").State == "silent" })
		require.Equal(t, "elsewhere", hostIn(status, "h4").Address)
	})
}

func TestShardServesWithoutAMajorityOfTheCatalog(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.begin(5, 1)
		c.addToEach("h1", 2, 1)
		c.settle("h1")
		two := c.holders()[c.groupsOf("h1", "t")[0]][:2]
		c.crash(ids(1, 5)...)
		c.start(two...)

		c.addToEach(two[0], 2, 2)
		require.Equal(t, "2", c.get(two[1], "k0"))
		_, err := c.host(two[0]).Execute(c.ctx(2*time.Second), Request{Table: "other"})
		require.ErrorIs(t, err, raft.ErrNotAccepted)
		require.NotErrorIs(t, err, ErrNoTable, "only the catalog's leader knows that")
		require.Empty(t, c.host(two[0]).Status(t.Context()).Planner)
	})
}

func TestDeadHostReturnsAfterItsReplacement(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.begin(4, 4)
		c.addToEach("h1", 8, 1)
		c.crash("h2")
		status := c.await("h1", func(s Status) bool { return strings.Contains(s.Reason, "h2 is dead, and its replicas are replaced") })
		require.Equal(t, 4, status.Tables[0].Healthy)
		c.addToEach("h1", 8, 2)

		c.start("h2")
		c.addToEach("h2", 8, 3)
		c.requireTidy("h2")
		require.False(t, slices.ContainsFunc(c.settle("h2").Hosts, func(h admin.FleetHost) bool { return h.Replicas != 3 }))
	})
}
