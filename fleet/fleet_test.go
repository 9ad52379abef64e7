package fleet

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestFleetLooksAfterItself(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		const keys = 30
		c.begin(4, 12)
		c.addToEach("h4", keys, 1)

		c.start("h5", "h6")
		for _, h := range c.settle("h5").Hosts {
			require.Equal(t, 6, h.Replicas, "%s gets its share", h.ID)
		}
		c.addToEach("h6", keys, 2)

		c.crash("h2")
		c.addToEach("h1", keys, 3)
		c.await("h1", func(s Status) bool { return hostIn(s, "h2").State == "dead" && s.Tables[0].Healthy == 12 })

		require.NoError(t, c.host("h1").Retire(c.ctx(time.Minute), "h1"))
		require.Empty(t, c.host("h1").heldGroups())
		c.stop("h1")
		require.NoError(t, c.host("h3").Retire(c.ctx(time.Minute), "h2"))
		c.wipe("h3")
		c.start("h3")
		c.settle("h3")
		c.addToEach("h3", keys, 4)

		require.NoError(t, c.host("h4").DropTable(c.ctx(time.Minute), "t"))
		sequences := map[[2]uint64]bool{}
		for _, e := range c.delivered() {
			sequences[[2]uint64{uint64(e.Shard), e.Sequence}] = true
		}
		require.Len(t, sequences, 4*keys)
		time.Sleep(5 * time.Second)
		for _, id := range c.running() {
			require.Empty(t, c.host(id).heldGroups())
		}
	})
}
