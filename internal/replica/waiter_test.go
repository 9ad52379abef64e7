package replica

import (
	"context"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// callers has an inbox, and takes the steps of its callers and of its loop.
type callers struct {
	*Inbox
	t   *testing.T
	env *manualEnv
}

func newCallers(t *testing.T) callers {
	env := new(manualEnv)
	return callers{newInbox(1<<20, 1<<20, env), t, env}
}

// propose leaves a command in the same batch as the one before.
func (c callers) propose(ctx context.Context) *Waiter {
	c.lastBytes = 4 << 10
	w := c.NewWaiter()
	w.ContextDone = ctx.Done()
	require.NoError(c.t, c.Enqueue(proto.EntryCommand, []byte("x"), w))
	return w
}

// turn returns how many commands the loop gets.
func (c callers) turn() (commands int) {
	c.env.woken.Store(false)
	for _, b := range c.dequeue(reusable{}, math.MaxInt, false).batches {
		commands += len(b.Proposals)
	}
	return commands
}

// finish ends a wait that must not block, and returns the outcome.
func (c callers) finish(w *Waiter) (proto.Index, error) {
	require.True(c.t, w.Party() == nil || receives(w.Party()), "its party sleeps")
	require.True(c.t, w.HasOutcome() || receives(w.Ready), "it has no outcome")
	require.Empty(c.t, w.Ready, "the next proposal would end at once")
	result, err := w.TakeOutcome()
	return result.Index, err
}

func receives(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestFailureDoesNotWaitForTheHead(t *testing.T) {
	c := newCallers(t)
	_, member := c.propose(t.Context()), c.propose(t.Context())
	c.turn()
	member.Complete(proto.Result{}, proto.ErrStopped)
	_, err := c.finish(member)
	require.ErrorIs(t, err, proto.ErrStopped)
}

func TestEndOfTheContextReachesTheWholeParty(t *testing.T) {
	for _, isDequeued := range []bool{false, true} {
		c, want := newCallers(t), proto.ErrNotAccepted
		ctx, cancel := context.WithCancel(t.Context())
		head, member := c.propose(ctx), c.propose(ctx)
		cancel()
		if isDequeued {
			c.turn()
			want = proto.ErrOutcomeUnknown
		}
		require.ErrorIs(t, head.Abandon(ctx), want)
		require.True(t, receives(member.Party()))
		require.False(t, member.HasOutcome())
		require.ErrorIs(t, member.Abandon(ctx), want)
	}
}

func TestNobodyJoinsAHeadThatHasCancelled(t *testing.T) {
	c := newCallers(t)
	ctx, cancel := context.WithCancel(t.Context())
	head := c.propose(ctx)
	cancel()
	require.Error(t, head.Abandon(ctx))
	require.Nil(t, c.propose(ctx).Party())
}

func TestProposalsDoNotWaitForACallerThatHasLeft(t *testing.T) {
	c := newCallers(t)
	ctx, cancel := context.WithCancel(t.Context())
	w := c.propose(ctx)
	c.turn()
	cancel()
	require.Error(t, w.Abandon(ctx))
	w.Complete(proto.Result{Index: 1}, nil)
	c.propose(t.Context())
	require.True(t, c.env.woken.Load())
	require.Equal(t, 1, c.turn())
}
