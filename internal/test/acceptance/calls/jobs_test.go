package calls_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

func TestJobRunsOnceInEachTermAndNeverOverlaps(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{})
		begun, release := make(chan context.Context, 4), make(chan struct{})
		ctx, cancel := context.WithCancel(t.Context())
		ended := c.Lead(ctx, "a", func(ctx context.Context) { begun <- ctx; <-release })
		first := fixture.Receive(t, begun, "the first job")
		c.MakeLeader("b")
		require.Error(t, first.Err())
		c.MakeLeader("a")
		time.Sleep(convergeTime)
		require.Empty(t, begun, "the first job has not returned")

		close(release)
		second := fixture.Receive(t, begun, "the second job")
		time.Sleep(convergeTime)
		require.Empty(t, begun)
		require.NoError(t, second.Err(), "its context lasts as long as the term")
		cancel()
		require.ErrorIs(t, <-ended, context.Canceled)
		require.Error(t, second.Err())

		ended = c.Lead(t.Context(), "a", func(ctx context.Context) { <-ctx.Done() })
		c.Stop("a")
		require.ErrorIs(t, <-ended, raft.ErrStopped)
		require.Error(t, c.Node("b").WhileLeading(t.Context(), nil))
	})
}

func TestJobWaitsForTheState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Machine: func(id raft.NodeID) raft.StateMachine {
			if id != "b" {
				return fixture.NewRecorder()
			}
			return &fixture.Recorder{Before: func(string) error { time.Sleep(10 * time.Millisecond); return nil }}
		}})
		c.MakeLeader("a")
		seen := make(chan int, 1)
		c.Lead(t.Context(), "b", func(context.Context) { seen <- len(c.Applied("b")) })
		c.ProposeMany("a", 0, 20)
		require.NoError(t, c.Node("a").TransferLeadership(t.Context(), "b"))
		require.Equal(t, 20, <-seen)
	})
}
