package raft_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// lead calls WhileLeading in the background, and returns the channel for its error.
func (c *cluster) lead(ctx context.Context, id raft.NodeID, job func(context.Context)) <-chan error {
	node, ended := c.node(id), make(chan error, 1)
	go func() { ended <- node.WhileLeading(ctx, job) }()
	return ended
}

func TestJobRunsOnceInEachTermAndNeverOverlaps(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, clusterOptions{})
		begun, release := make(chan context.Context, 4), make(chan struct{})
		ctx, cancel := context.WithCancel(t.Context())
		ended := c.lead(ctx, "a", func(ctx context.Context) { begun <- ctx; <-release })
		first := receive(t, begun, "the first job")
		c.makeLeader("b")
		require.Error(t, first.Err())
		c.makeLeader("a")
		time.Sleep(convergeTime)
		require.Empty(t, begun, "the first job has not returned")

		close(release)
		second := receive(t, begun, "the second job")
		time.Sleep(convergeTime)
		require.Empty(t, begun)
		require.NoError(t, second.Err(), "its context lasts as long as the term")
		cancel()
		require.ErrorIs(t, <-ended, context.Canceled)
		require.Error(t, second.Err())

		ended = c.lead(t.Context(), "a", func(ctx context.Context) { <-ctx.Done() })
		c.stop("a")
		require.ErrorIs(t, <-ended, raft.ErrStopped)
		require.Error(t, c.node("b").WhileLeading(t.Context(), nil))
	})
}

func TestJobWaitsForTheState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{machine: func(id raft.NodeID) raft.StateMachine {
			if id != "b" {
				return newRecorder()
			}
			return &recorder{before: func(string) error { time.Sleep(10 * time.Millisecond); return nil }}
		}})
		c.makeLeader("a")
		seen := make(chan int, 1)
		c.lead(t.Context(), "b", func(context.Context) { seen <- len(c.applied("b")) })
		c.proposeMany("a", 0, 20)
		require.NoError(t, c.node("a").TransferLeadership(t.Context(), "b"))
		require.Equal(t, 20, <-seen)
	})
}

func TestCommandOfAJobEntersTheLogInItsTermOrNever(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, clusterOptions{configure: forwarding})
		session, begun := c.session("a"), make(chan context.Context, 4)
		c.lead(t.Context(), "a", func(ctx context.Context) { begun <- ctx })
		bound := context.WithoutCancel(receive(t, begun, "the job"))
		result, err := session.Propose(bound, []byte("in time"))
		require.NoError(t, err)
		require.Equal(t, c.status("a").Term, result.Term)

		c.network.Isolate("a")
		retried := make(chan error, 1)
		go func() { _, err := session.Propose(bound, []byte("late")); retried <- err }()
		next := c.leaderOf("b", "c")
		c.network.Heal()
		requireUnknown(t, <-retried)
		for _, leader := range []raft.NodeID{next, "a"} {
			c.makeLeader(leader)
			free := c.proposeLater(t.Context(), "a", "free")
			for _, command := range []string{"late", strings.Repeat("late", 64<<10)} {
				_, err = c.node("a").Propose(bound, []byte(command))
				requireRefused(t, err)
				_, err = session.Propose(bound, []byte(command))
				requireRefused(t, err)
			}
			require.NoError(t, (<-free).err)
		}
		_, err = c.node("b").Propose(bound, []byte("elsewhere"))
		require.NoError(t, err, "the context binds only its own node")
		require.Equal(t, []string{"in time", "free", "free", "elsewhere"}, c.awaitEqual()[30:])
	})
}

func TestReadWithRetryOutlastsItsLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, clusterOptions{})
		written, follower := c.propose("a", "last"), c.node("b")
		c.kill("a")
		index, err := follower.Read(timeoutContext(t), raft.ReadOptions{Retry: true})
		require.NoError(t, err)
		require.GreaterOrEqual(t, index, written.Index)

		c.kill("c")
		_, err = follower.Read(timeoutContext(t), raft.ReadOptions{Retry: true})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		c.kill("b")
		synctest.Wait()
		_, err = follower.Read(t.Context(), raft.ReadOptions{Retry: true})
		require.ErrorIs(t, err, raft.ErrStopped)
	})
}
