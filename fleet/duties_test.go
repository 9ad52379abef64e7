package fleet

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// Its copy may be an old state, in which a shard that has data by now is still to be founded.
func TestHostFoundsNothingFromAnUnconfirmedCatalog(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		c.start(ids(1, 3)...)
		planner, doubter := c.settle("h1").Planner, raft.NodeID("h1")
		if planner == doubter {
			doubter = "h2"
		}
		c.network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
			call, _ := message.(*raft.ForwardRequest)
			return raft.Verdict{Drop: from == doubter && call != nil && call.Kind == raft.ForwardReadIndex}
		})
		require.ErrorIs(t, c.host(planner).CreateTable(c.ctx(5*time.Second), "t", 1), raft.ErrOutcomeUnknown)
		state, _ := c.host(doubter).catalog.State()
		require.Contains(t, state.Tables["t"].Shards[0].Hosts, doubter)
		require.Empty(t, c.host(doubter).heldGroups())
		c.network.Intercept(nil)
		require.NoError(t, c.host(planner).CreateTable(c.ctx(time.Minute), "t", 1))
	})
}

func TestReplicaThatADrainingHostHasLostGoesToAnother(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		c.begin(4, 1)
		c.settle("h1")
		state, _ := c.host("h1").catalog.State()
		shard := state.Tables["t"].Shards[0]
		f := c.host(shard.Hosts[0])
		require.NoError(t, f.host.Drain(c.ctx(time.Minute), true))
		require.NoError(t, f.deleteReplica(c.ctx(time.Minute), shard.Group, nil))
		require.Zero(t, hostIn(c.settle("h1"), shard.Hosts[0]).Replicas)
	})
}

func TestReceiverThatHangsHoldsUpNoOtherTable(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		c.configure = func(config *Config) {
			config.Deliver = func(ctx context.Context, events []Event) error {
				if events[0].Table != "t" {
					return c.deliver(ctx, events)
				}
				<-ctx.Done()
				return ctx.Err()
			}
		}
		c.begin(1, parallelDeliveries+16)
		for i := range 3 * parallelDeliveries {
			c.execute("h1", add(fmt.Sprint(i), 1))
		}
		require.NoError(t, c.host("h1").CreateTable(c.ctx(time.Minute), "other", 1))
		c.execute("h1", Request{Table: "other", Data: []byte("k 1")})
		time.Sleep(time.Second)
		require.Len(t, c.delivered(), 1)
	})
}

func TestQueryThatIgnoresItsContextHoldsUpNoCaller(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		c.configure = func(config *Config) {
			config.Query = func(Reader, []byte) ([]byte, error) { time.Sleep(5 * time.Second); return nil, errors.New("late") }
		}
		c.begin(1, 1)
		began := time.Now()
		_, err := c.host("h1").Query(c.ctx(time.Second), Request{Table: "t"}, raft.ReadOptions{})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, time.Second, time.Since(began))
	})
}
