package snapshots_test

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Which copies of a durable state stay beside it.

func (c streamCluster) takeSnapshot(id raft.NodeID) <-chan error {
	taken, node := make(chan error, 1), c.Node(id)
	go func() {
		_, err := node.TakeSnapshot(c.T.Context())
		taken <- err
	}()
	synctest.Wait()
	return taken
}

func TestSnapshotRequestedDuringItsRestoreStays(t *testing.T) {
	t.Parallel()
	inStreamCluster(t, nil, func(t *testing.T, c streamCluster) {
		c.leaveBehind("c")
		goOn := make(chan struct{})
		c.Database("c").OnRestore(blockAt(3, goOn))
		c.Start("c")
		c.Eventually(time.Minute, "it restores", func() bool { return c.Database("c").Restores.Load() > 0 })
		taken := c.takeSnapshot("c")
		close(goOn)
		require.NoError(t, <-taken)
		c.awaitState("c")
		synctest.Wait()
		require.Equal(t, 1, c.copies("c"))
	})
}

func TestLiveRestoreLeavesNoCopy(t *testing.T) {
	t.Parallel()
	inStreamCluster(t, nil, func(t *testing.T, c streamCluster) {
		var backup bytes.Buffer
		_, err := c.Node("a").Backup(t.Context(), &backup)
		require.NoError(t, err)
		c.ProposeMany("a", 0, 3)
		_, err = c.Node("a").Restore(fixture.TimeoutContext(t), &backup)
		require.NoError(t, err)
		c.ProposeMany(c.Leader(), 0, 1)
		c.Eventually(time.Minute, "no copy is left", func() bool { return c.copies("a")+c.copies("b")+c.copies("c") == 0 })
	})
}

func TestMemberThatDiesInARestoreIsNotShownAsRestoring(t *testing.T) {
	t.Parallel()
	inStreamCluster(t, nil, func(t *testing.T, c streamCluster) {
		c.leaveBehind("c")
		c.Database("c").OnRestore(blockAt(3, nil))
		c.Start("c")
		c.awaitWait("c", "restore")
		c.Kill("c")
		c.awaitWait("c", "receiver")
	})
}
