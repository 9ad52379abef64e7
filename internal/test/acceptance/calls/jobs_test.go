package calls_test

import (
	"context"
	"strings"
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

func TestCommandOfAJobEntersTheLogInItsTermOrNever(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{Configure: fixture.Forwarding})
		session, begun := c.Session("a"), make(chan context.Context, 4)
		c.Lead(t.Context(), "a", func(ctx context.Context) { begun <- ctx })
		bound := context.WithoutCancel(fixture.Receive(t, begun, "the job"))
		result, err := session.Propose(bound, []byte("in time"))
		require.NoError(t, err)
		require.Equal(t, c.Status("a").Term, result.Term)

		c.Network.Isolate("a")
		retried := make(chan error, 1)
		go func() { _, err := session.Propose(bound, []byte("late")); retried <- err }()
		next := c.LeaderOf("b", "c")
		c.Network.Heal()
		fixture.RequireUnknown(t, <-retried)
		for _, leader := range []raft.NodeID{next, "a"} {
			c.MakeLeader(leader)
			free := c.ProposeLater(t.Context(), "a", "free")
			for _, command := range []string{"late", strings.Repeat("late", 64<<10)} {
				_, err = c.Node("a").Propose(bound, []byte(command))
				fixture.RequireRefused(t, err)
				_, err = session.Propose(bound, []byte(command))
				fixture.RequireRefused(t, err)
			}
			require.NoError(t, (<-free).Err)
		}
		_, err = c.Node("b").Propose(bound, []byte("elsewhere"))
		require.NoError(t, err, "the context binds only its own node")
		require.Equal(t, []string{"in time", "free", "free", "elsewhere"}, c.AwaitEqual()[30:])
	})
}

func TestReadWithRetryOutlastsItsLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{})
		written, follower := c.Propose("a", "last"), c.Node("b")
		c.Kill("a")
		index, err := follower.Read(fixture.TimeoutContext(t), raft.ReadOptions{Retry: true})
		require.NoError(t, err)
		require.GreaterOrEqual(t, index, written.Index)

		c.Kill("c")
		_, err = follower.Read(fixture.TimeoutContext(t), raft.ReadOptions{Retry: true})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		c.Kill("b")
		synctest.Wait()
		_, err = follower.Read(t.Context(), raft.ReadOptions{Retry: true})
		require.ErrorIs(t, err, raft.ErrStopped)
	})
}
