package snapshots_test

import (
	"bytes"
	"context"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Node.Restore while views of the state are being written.

func (c *restorable) streamer(id raft.NodeID) *fixture.Streamer {
	return c.Members[id].Machine.(hookedStreamer).Streamer
}

// slowView takes a minute, or until ctx ends.
func slowView(ctx context.Context, w io.Writer, state []byte) error {
	if err := fixture.Sleep(ctx, time.Minute); err != nil {
		return err
	}
	_, err := w.Write(state)
	return err
}

// restoreAmidCommands requires that a restore on a succeeds, and that no command waits long meanwhile. It returns how
// long the restore took.
func (c *restorable) restoreAmidCommands() time.Duration {
	c.T.Helper()
	began := time.Now()
	ended := restoreLater(c.Cluster, c.T.Context(), "a", bytes.NewReader(c.backupOf(0, backupCommand)))
	for ; len(ended) == 0; time.Sleep(heartbeat) {
		proposed := time.Now()
		c.Propose("a", "meanwhile")
		require.Less(c.T, time.Since(proposed), electionTimeout)
	}
	require.NoError(c.T, (<-ended).Err)
	return time.Since(began)
}

func TestRestoreHoldsNoCommandBehindASnapshot(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		write  func(context.Context, io.Writer, []byte) error
		within time.Duration
	}{
		"that ends with its context": {slowView, electionTimeout},
		"that ends with a failed write": {func(_ context.Context, w io.Writer, _ []byte) (err error) {
			for i := 0; i < 1000 && err == nil; i++ {
				time.Sleep(heartbeat)
				_, err = w.Write([]byte(" "))
			}
			return err
		}, 2 * electionTimeout},
		"that goes on": {func(_ context.Context, w io.Writer, state []byte) error {
			return slowView(context.Background(), w, state)
		}, 2 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startRestorable(t, 3, streamingKind, fixture.Options{})
				taken := make(chan error, len(c.IDs))
				for _, id := range c.IDs {
					c.streamer(id).Writing = test.write
					node := c.Node(id)
					go func() {
						_, err := node.TakeSnapshot(t.Context())
						taken <- err
					}()
				}
				time.Sleep(heartbeat)
				require.Less(t, c.restoreAmidCommands(), test.within)
				for range c.IDs {
					require.NoError(t, fixture.Receive(t, taken, "the end of TakeSnapshot"))
				}
				require.Equal(t, backupCommand, c.AwaitEqual()[0])
			})
		})
	}
}

func TestFollowersCompleteARestoreWithoutWaitingForTheirSnapshots(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, streamingKind, fixture.Options{})
		for _, id := range c.Others("a") {
			c.streamer(id).Writing = slowView
			go c.Node(id).TakeSnapshot(t.Context())
		}
		c.pauseRestore(committingDecision).crash(c, "a")
		c.Eventually(10*electionTimeout, "the new state", func() bool { return slices.Equal(c.Applied("b"), []string{backupCommand}) })
	})
}

// It may be the last copy of the state that the restore replaces.
func TestRestoreLetsABackupEndAndHoldsNoCommandMeanwhile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, streamingKind, fixture.Options{})
		c.streamer("a").Writing = slowView
		var backup bytes.Buffer
		node, written := c.Node("a"), make(chan error, 1)
		go func() {
			_, err := node.Backup(t.Context(), &backup)
			written <- err
		}()
		time.Sleep(heartbeat)
		c.restoreAmidCommands()
		require.NoError(t, <-written)
		require.Contains(t, backup.String(), ownCommand)
	})
}
