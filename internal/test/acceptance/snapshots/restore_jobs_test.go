package snapshots_test

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/fixture"
)

func TestJobOutlastsARefusedRestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, plainKind, fixture.Options{})
		c.hook.set(func(int) error { return fixture.ErrMachine })
		node, backup := c.Node("a"), c.backupOf(0, backupCommand)
		var runs atomic.Int32
		ended := make(chan error, 10)
		c.Lead(t.Context(), "a", func(ctx context.Context) {
			runs.Add(1)
			go func() {
				_, err := node.Restore(ctx, bytes.NewReader(backup))
				ended <- err
				_, err = node.Propose(ctx, []byte("of the job"))
				ended <- err
			}()
			<-ctx.Done()
		})
		time.Sleep(time.Minute)
		require.EqualValues(t, 1, runs.Load())
		require.ErrorIs(t, <-ended, fixture.ErrMachine)
		require.NoError(t, <-ended)
		c.AwaitApplied(ownCommand, "of the job")
	})
}

func TestJobEndsBeforeARestoreSwitchesTheState(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			c := startRestorable(t, n, plainKind, fixture.Options{})
			begun := make(chan context.Context, 10)
			c.Lead(t.Context(), "a", func(ctx context.Context) { begun <- ctx })
			job := fixture.Receive(t, begun, "the job")
			p := c.pauseRestore(switchingState)
			require.Error(t, job.Err())
			require.Empty(t, begun)
			p.resume()
			fixture.Receive(t, begun, "the next job")
		})
	}
}
