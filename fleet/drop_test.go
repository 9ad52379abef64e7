package fleet

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// A restore must drop such a table first.
func TestTableWithoutAMajorityIsDroppedUnlessItHasEvents(t *testing.T) {
	t.Parallel()
	for name, deliver := range map[string]error{"delivered": nil, "waiting": errors.New("down")} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 5, func(t *testing.T, c *cluster) {
				c.configure = func(config *Config) { config.Deliver = func(context.Context, []Event) error { return deliver } }
				c.begin(5, 1)
				c.execute("h1", add("k", 1))
				time.Sleep(time.Second)
				state, _ := c.host("h1").catalog.State()
				hosts := state.Tables["t"].Shards[0].Hosts
				survivor := c.host(hosts[2])
				c.wipe(hosts[0], hosts[1])
				require.ErrorIs(t, survivor.DropTable(c.ctx(5*time.Second), "t"), raft.ErrOutcomeUnknown, "the silent hosts may have it")

				c.start(hosts[0], hosts[1])
				if deliver == nil {
					c.await(hosts[2], func(s Status) bool { return s.Planner != "" && len(s.Tables) == 0 })
				} else {
					c.await(hosts[2], func(s Status) bool { return strings.Contains(s.Reason, string(hosts[2])+" has its events") })
				}
			})
		})
	}
}

// Hosts that are cut off may still be its majority, and acknowledge writes.
func TestRetiringTheSilentHostsOfAShardDoesNotEndItsDrop(t *testing.T) {
	t.Parallel()
	inBubble(t, 5, func(t *testing.T, c *cluster) {
		c.begin(5, 1)
		c.settle("h1")
		state, _ := c.host("h1").catalog.State()
		hosts := state.Tables["t"].Shards[0].Hosts
		f := c.host(hosts[2])
		c.network.Partition(hosts[:2])
		time.Sleep(5 * time.Second)
		require.ErrorIs(t, f.Retire(c.ctx(2*time.Second), hosts[0]), raft.ErrOutcomeUnknown)
		require.ErrorIs(t, f.Retire(c.ctx(2*time.Second), hosts[1]), raft.ErrOutcomeUnknown)
		require.ErrorIs(t, f.DropTable(c.ctx(10*time.Second), "t"), raft.ErrOutcomeUnknown)
		c.network.Heal()
		c.await(hosts[2], func(s Status) bool { return s.Planner != "" && len(s.Tables) == 0 })
	})
}

func TestRepeatedDropOfAnOperatorSparesTheNextTable(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		c.begin(1, 1)
		f, created := operated{c.host("h1")}, c.settle("h1").Tables[0].Created
		require.NoError(t, f.DropTable(c.ctx(time.Minute), "t", created))
		require.NoError(t, f.CreateTable(c.ctx(time.Minute), "t", 1))
		require.ErrorIs(t, f.DropTable(c.ctx(time.Minute), "t", created), ErrNoTable)
		require.Equal(t, "1", c.execute("h1", add("k", 1)))
	})
}
