package hosts_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

func TestWaitingReadersLetTheirGroupSleep(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		groups := f.found(1)
		var readers []*fixture.Reader
		for _, id := range abc {
			require.NoError(t, f.node(id, 1).RetainLog(t.Context(), 1))
			readers = append(readers, fixture.StartReader(t, f.node(id, 1), 1))
		}
		f.awaitAsleep(groups, abc...)
		f.requireQuiet(time.Hour)
		f.propose(1, "second")
		synctest.Sleep(2 * heartbeat)
		for _, r := range readers {
			require.Equal(t, []string{"first", "second"}, r.Seen())
		}
		f.awaitAsleep(groups, abc...)
	})
}

func TestRetentionOfOneGroupGivesWayToLogBytes(t *testing.T) {
	t.Parallel()
	o := options{configure: func(c *raft.HostConfig) { c.LogBytes = 2 << 20 }}
	o.open = func(raft.NodeID, raft.GroupID, *raft.Config, *recorder) (raft.StateMachine, error) {
		return new(fixture.Counter), nil
	}
	inBubble(t, 1, o, func(t *testing.T, f *fleet) {
		command := strings.Repeat("x", 8<<10)
		write := func(group raft.GroupID, commands int) {
			for range commands {
				f.propose(group, command)
				time.Sleep(time.Millisecond)
			}
		}
		for group := range raft.GroupID(4) {
			f.create("a", group+1, "a")
		}
		retaining := f.leading(1)
		require.NoError(t, retaining.RetainLog(t.Context(), 1))
		write(1, 32)
		for range 100 {
			write(2, 3)
			write(3, 3)
			write(4, 3)
		}
		require.False(t, retaining.Status().RetentionLost, "the other groups compact instead")
		write(1, 600)
		require.True(t, retaining.Status().RetentionLost)
	})
}
