package snapshots_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// Node.View, and what replaces the state under it.

var readLocal = raft.ReadOptions{Level: raft.ReadLocal}

// heldView is a View whose function ignores its context, and returns nil once it is released.
type heldView struct {
	ctx     context.Context
	release chan struct{}
	ended   chan error
}

func holdView(t *testing.T, n *raft.Node) *heldView {
	v, begun := &heldView{release: make(chan struct{}), ended: make(chan error, 1)}, make(chan context.Context)
	go func() {
		v.ended <- n.View(t.Context(), raft.ReadOptions{Level: raft.ReadLocal, Retry: true}, func(ctx context.Context) error {
			begun <- ctx
			select {
			case <-v.release:
			case <-t.Context().Done():
			}
			return nil
		})
	}()
	v.ctx = testenv.Await(t, begun, "the call of the function")
	return v
}

func (v *heldView) end() error {
	close(v.release)
	return <-v.ended
}

func TestViewReadsWhileCommandsAreApplied(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.FrequentSnapshots})
		a := c.Leader()
		b := c.Others(a)[0]
		n, errOwn := c.Node(b), errors.New("of the function")
		c.Network.Delay(a, b, 10*time.Millisecond, 10*time.Millisecond)
		held := holdView(t, n)
		c.ProposeMany(a, 0, 25)
		require.Equal(t, errOwn, n.View(t.Context(), raft.ReadOptions{}, func(ctx context.Context) error {
			require.Len(t, c.Applied(b), 25)
			_, err := n.Execute(ctx, []byte("inside"))
			require.NoError(t, err)
			return n.View(ctx, raft.ReadOptions{}, func(context.Context) error { return errOwn })
		}))
		require.NoError(t, held.ctx.Err())
		require.NoError(t, held.end())
		require.Error(t, n.View(t.Context(), readLocal, nil))

		c.Network.Isolate(b)
		fixture.RequireRefused(t, n.View(t.Context(), raft.ReadOptions{}, func(context.Context) error { panic("the read has failed") }))
	})
}

// A View that begins during the restore sees the whole new state.
func TestSnapshotOfTheLeaderEndsViewsAndWaitsForThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Databases(fixture.Options{Configure: fixture.FrequentSnapshots}, 2))
		c.MakeLeader("a")
		c.ProposeMany("a", 0, 30)
		n, db := c.Node("c"), c.Database("c")
		db.OnRestore(func(ctx context.Context, _ int) error { return fixture.Sleep(ctx, heartbeat) })
		restores := db.Restores.Load()
		require.Panics(t, func() { _ = n.View(t.Context(), readLocal, func(context.Context) error { panic("of the function") }) })
		views := []*heldView{holdView(t, n), holdView(t, n)}
		nested := make(chan error, 1)
		go func() {
			nested <- n.View(t.Context(), readLocal, func(ctx context.Context) error {
				<-ctx.Done()
				assert.Error(t, n.View(ctx, readLocal, func(context.Context) error { return nil }))
				return nil
			})
		}()
		c.Network.Isolate("c")
		time.Sleep(3 * electionTimeout)
		c.ProposeMany("a", 30, 60)
		c.TakeSnapshot("a")
		c.Network.Heal()
		fixture.RequireRefused(t, testenv.Await(t, nested, "the end of the nested views"))

		counts := make(chan uint64, 1)
		go func() {
			assert.NoError(t, n.View(t.Context(), readLocal, func(context.Context) error { counts <- db.Count(); return nil }))
		}()
		for _, v := range views {
			time.Sleep(electionTimeout)
			require.Error(t, v.ctx.Err())
			require.Equal(t, restores, db.Restores.Load())
			fixture.RequireRefused(t, v.end())
		}
		require.EqualValues(t, 90, testenv.Await(t, counts, "the later view"))
		require.Equal(t, restores+1, db.Restores.Load())
	})
}

// The program may drop the state once the node has stopped.
func TestStopEndsViewsAndWaitsForThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.Options{})
		n := c.Node("a")
		held := holdView(t, n)
		ctx, cancel := context.WithTimeout(t.Context(), 4*electionTimeout)
		defer cancel()
		require.ErrorIs(t, n.Stop(ctx), context.DeadlineExceeded)
		require.ErrorIs(t, context.Cause(held.ctx), raft.ErrStopped)
		require.ErrorIs(t, held.end(), raft.ErrStopped)
		testenv.Await(t, n.Done(), "the stop")
	})
}
