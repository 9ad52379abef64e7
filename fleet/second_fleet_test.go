package fleet

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// Nothing can tell the wiped first hosts from those of a first start. What the others have may be the last copy.
func TestSecondFleetLeavesTheFirstAlone(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		first, later := ids(1, 3), ids(4, 6)
		c.begin(6, 4)
		c.addToEach("h1", 8, 1)
		c.addToEach("h1", 8, 2)
		c.settle("h1")
		old := c.holders()

		c.network.Partition(later)
		c.wipe(first...)
		c.start(first...)
		require.NoError(t, c.host("h1").CreateTable(c.ctx(time.Minute), "t", 4))
		c.addToEach("h1", 8, 1)
		c.network.Heal()
		time.Sleep(soon)

		for _, id := range c.running() {
			s := c.host(id).Status(t.Context())
			require.False(t, s.Settled, "%s", id)
			require.Contains(t, s.Reason, "another cluster", "%s", id)
		}
		c.addToEach("h2", 8, 2)
		c.addToEach("h3", 8, 3)
		require.NoError(t, c.host("h1").DropTable(c.ctx(time.Minute), "t"))
		time.Sleep(2 * time.Second)
		for group, hosts := range old {
			require.Subset(t, c.holders()[group], without(hosts, first...))
		}
		answers := 0
		for i := range 8 {
			key := fmt.Append(nil, "k", i)
			value, err := c.host("h4").Query(c.ctx(time.Second), Request{Table: "t", Key: key, Data: key}, raft.ReadOptions{Level: raft.ReadLocal})
			if !errors.Is(err, raft.ErrNotAccepted) { // a shard may have been on the first hosts alone
				require.Equal(t, "2", string(value))
				answers++
			}
		}
		require.NotZero(t, answers)
	})
}

func TestSoleFirstHostThatWasWipedKeepsTheDataOfBothFleets(t *testing.T) {
	parallelBubble(t, 1, func(t *testing.T, c *cluster) {
		c.begin(4, 4)
		c.addToEach("h1", 8, 1)
		c.settle("h1")
		c.network.Isolate("h1")
		c.wipe("h1")
		c.start("h1")
		require.NoError(t, c.host("h1").CreateTable(c.ctx(time.Minute), "t", 1))
		c.execute("h1", add("k0", 100))
		own := c.groupsOf("h1", "t")[0]

		c.network.Heal()
		time.Sleep(2 * soon)
		status := c.await("h2", func(s Status) bool { return hostIn(s, "h1").State == "dead" })
		require.Contains(t, hostIn(status, "h1").Trouble, "another fleet")
		require.NotContains(t, status.Reason, "no leader", "h1 may lead a shard of the first fleet, which then serves")
		require.Contains(t, c.host("h1").Status(t.Context()).Reason, "incarnation mismatch")
		c.addToEach("h2", 8, 2)
		require.Equal(t, "100", c.get("h1", "k0"))
		require.Contains(t, c.host("h1").heldGroups(), own)
	})
}
