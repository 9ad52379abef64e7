package raft_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A program may call Found at every start, also at one that finds damage.
func TestFoundSucceedsDuringARepair(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := waitingNodes(t, 3, repairing(t, frequentSnapshots), "a", "b", "c")
		require.NoError(t, c.found("abc"))
		c.makeLeader("a")
		c.proposeMany("a", 0, 30)
		had := c.awaitEqual()
		c.delayAll(heartbeat / 4)
		c.stop("c")
		c.corrupt("c", snapshotFiles, "command 5")
		c.start("c")
		for range 30 {
			require.NoError(t, c.found("cab"))
			time.Sleep(heartbeat / 3)
		}
		c.awaitRepair(had, "c")
	})
}
