package hosts_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/fixture"
)

func TestStartReturnsOnceStateMachinesHaveCaughtUp(t *testing.T) {
	t.Parallel()
	slow := func(_ raft.NodeID, _ raft.GroupID, _ *raft.Config, r *recorder) (raft.StateMachine, error) {
		r.before = func([]byte) { time.Sleep(heartbeat) }
		return r, nil
	}
	inBubble(t, 3, options{open: slow}, func(t *testing.T, f *fleet) {
		groups := f.found(3)
		for _, group := range groups {
			f.propose(group, "second") // its write records that the first is committed
			f.awaitEqual(group, abc...)
		}
		f.stop(abc...)
		f.start("a")
		for _, group := range groups {
			require.Contains(t, f.recorder("a", group).Seen(), "first")
		}
		require.ElementsMatch(t, []opening{{1, false}, {2, false}, {3, false}}, f.opened("a")[2*3:])
	})
}

func TestGroupsShareSyncs(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		groups := f.found(40)
		var syncs atomic.Int64
		f.machines["a"].disk.Inject(func(op vfs.Op) error {
			if op.Kind == vfs.OpSync {
				syncs.Add(1)
				time.Sleep(time.Millisecond)
			}
			return nil
		})
		var callers sync.WaitGroup
		for _, group := range groups {
			leader := f.leading(group)
			callers.Go(func() {
				_, err := leader.Propose(t.Context(), []byte("second"))
				assert.NoError(t, err)
			})
		}
		callers.Wait()
		f.awaitEqual(1, abc...)
		require.LessOrEqual(t, syncs.Load(), int64(6))
	})
}

func TestCreateMayBeRepeatedAndRestartsAStoppedReplica(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.found(1)
		first := f.node("a", 1)
		require.Same(t, first, f.create("a", 1, abc...))
		require.ErrorIs(t, first.Run(t.Context()), raft.ErrAlreadyRun)
		require.NoError(t, first.Stop(t.Context()))
		f.propose(1, "meanwhile")
		time.Sleep(convergeTime)
		require.Same(t, first, f.node("a", 1), "no leader starts what the application has stopped")
		require.Equal(t, 1, f.host("a").Status().Stopped)
		require.NotSame(t, first, f.create("a", 1, abc...))
		require.Equal(t, []string{"first", "meanwhile"}, f.awaitEqual(1, abc...))
		require.Equal(t, []opening{{1, false}, {1, true}, {1, false}}, f.opened("a"))
	})
}

func TestConcurrentCreatesOpenOneReplica(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, options{}, func(t *testing.T, f *fleet) {
		nodes := make([]*raft.Node, 8)
		var callers sync.WaitGroup
		for i := range nodes {
			callers.Go(func() { nodes[i], _ = f.host("a").Create(t.Context(), 0, peers("a")) })
		}
		callers.Wait()
		for _, n := range nodes {
			require.Same(t, f.node("a", 0), n)
		}
		require.Equal(t, []opening{{0, false}, {0, true}}, f.opened("a"))
		f.propose(0, "alone")
	})
}

func TestBeyondMaxGroupsTheRefusalIsQuickAndClear(t *testing.T) {
	t.Parallel()
	inBubble(t, 4, options{configure: func(c *raft.HostConfig) { c.MaxGroups = 2 }}, func(t *testing.T, f *fleet) {
		f.found(2)
		f.create("d", 8, "d")
		f.create("d", 9, "d")
		began := time.Now()
		_, err := f.host("d").Create(t.Context(), 10, peers("d"))
		require.ErrorIs(t, err, raft.ErrOverloaded)
		require.ErrorContains(t, err, "MaxGroups is 2")
		err = f.leading(1).AddVoter(f.context(), fixture.Member("d"))
		require.ErrorIs(t, err, raft.ErrCannotFollow)
		require.ErrorContains(t, err, "MaxGroups is 2")
		require.Less(t, time.Since(began), heartbeat)
		require.Equal(t, []opening{{8, false}, {8, true}, {9, false}, {9, true}}, f.opened("d"))

		f.remove("d", 9)
		require.NoError(t, f.leading(1).AddVoter(f.context(), fixture.Member("d")), "a tombstone takes no place")
	})
}

func TestOpenMayRefuseOrChangeSettings(t *testing.T) {
	t.Parallel()
	errNotHere := errors.New("not on this host")
	open := func(id raft.NodeID, group raft.GroupID, config *raft.Config, r *recorder) (raft.StateMachine, error) {
		switch {
		case id == "d" && group == 1:
			return nil, errNotHere
		case group == 2:
			config.MaxCommandBytes = 10
		case group == 3:
			config.ElectionTimeout, config.Cluster = time.Hour, "other"
		case group == 4:
			panic("no such group")
		case group == 5:
			return nil, nil
		}
		return r, nil
	}
	inBubble(t, 4, options{open: open}, func(t *testing.T, f *fleet) {
		f.found(2)
		_, err := f.leading(2).Propose(t.Context(), make([]byte, 11))
		require.ErrorIs(t, err, raft.ErrTooLarge)
		f.propose(1, strings.Repeat("x", 11))

		_, err = f.host("d").Create(t.Context(), 1, nil)
		require.ErrorIs(t, err, errNotHere)
		began := time.Now()
		err = f.leading(1).AddVoter(f.context(), fixture.Member("d"))
		require.ErrorIs(t, err, raft.ErrCannotFollow)
		require.ErrorContains(t, err, errNotHere.Error())
		require.Less(t, time.Since(began), heartbeat)

		for group, text := range map[raft.GroupID]string{3: "Open has changed Cluster, ElectionTimeout", 4: "no such group", 5: "no state machine"} {
			_, err = f.host("d").Create(t.Context(), group, nil)
			require.ErrorContains(t, err, text)
		}
		require.Zero(t, f.host("d").Status().Groups)
		f.stop("d")
		calls := len(f.opened("d"))
		f.start("d")
		require.Len(t, f.opened("d"), calls, "a refused replica leaves nothing on the disk")
	})
}

func TestReplicaIsNotDeletedUnderAView(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.found(2)
		n, deleted := f.node("c", 1), make(chan error, 1)
		err := n.View(f.context(), raft.ReadOptions{Retry: true}, func(ctx context.Context) error {
			require.ErrorContains(t, n.Stop(ctx), "still stopping")
			go func() { deleted <- f.host("c").Delete(f.context(), 1) }()
			_, err := f.node("c", 2).Execute(f.context(), []byte("in another group"))
			require.NoError(t, err)
			time.Sleep(electionTimeout)
			require.Empty(t, deleted)
			return nil
		})
		require.ErrorIs(t, err, raft.ErrStopped)
		require.NoError(t, <-deleted)
	})
}

func TestRepeatedDeleteWaitsForTheFirst(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.found(1)
		require.NoError(t, f.node("c", 1).Stop(f.context()))
		f.slowDisks(2 * heartbeat)
		ctx, cancel := context.WithTimeout(t.Context(), heartbeat)
		defer cancel()
		require.ErrorContains(t, f.host("c").Delete(ctx, 1), "still deleting")
		require.NoError(t, f.host("c").Delete(f.context(), 1))
		require.Zero(t, f.host("c").Status().Groups)
	})
}
