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
