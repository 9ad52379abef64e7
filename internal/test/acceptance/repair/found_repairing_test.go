package repair_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/fixture"
)

// A program may call Found at every start, also at one that finds damage.
func TestFoundSucceedsDuringARepair(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.WaitingNodes(t, 3, fixture.Repairing(t, fixture.FrequentSnapshots), "a", "b", "c")
		require.NoError(t, c.Found("abc"))
		c.MakeLeader("a")
		c.ProposeMany("a", 0, 30)
		had := c.AwaitEqual()
		c.DelayAll(heartbeat / 4)
		c.Stop("c")
		c.Corrupt("c", fixture.SnapshotFiles, "command 5")
		c.Start("c")
		for range 30 {
			require.NoError(t, c.Found("cab"))
			time.Sleep(heartbeat / 3)
		}
		c.AwaitRepair(had, "c")
	})
}
