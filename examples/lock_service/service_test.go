package main

import (
	"context"
	"encoding/json"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/rafttest"
)

// watchedTable fails the test on a tick from a leader that did not know the time of the state. It can be slow.
type watchedTable struct {
	*table
	t        *testing.T
	delay    atomic.Int64 // of each command
	restores atomic.Int64
}

func (w *watchedTable) ApplyBatch(commands []raft.Command, results []raft.ApplyResult) {
	for i, entry := range commands {
		time.Sleep(time.Duration(w.delay.Load()))
		if c := (command{}); json.Unmarshal(entry.Data, &c) == nil && c.Op == "tick" {
			now, _ := w.clock()
			assert.Greater(w.t, c.Now, now, "the tick at index %d", entry.Index)
		}
		w.table.ApplyBatch(commands[i:i+1], results[i:i+1])
	}
}

func (w *watchedTable) Restore(snapshot []byte) error {
	w.restores.Add(1)
	return w.table.Restore(snapshot)
}

// scene is a cluster of three with a service on each member. The numbers are the roles at its start.
type scene struct {
	*rafttest.Cluster
	t                       *testing.T
	services                [3]*service
	tables                  [3]*watchedTable
	leader, follower, third int
}

func play(t *testing.T, test func(*testing.T, *scene)) {
	synctest.Test(t, func(t *testing.T) {
		s := &scene{t: t}
		open := func(string) (raft.StateMachine, error) { return &watchedTable{table: newTable(), t: t}, nil }
		settings := rafttest.WithConfig(func(_ int, config *raft.Config) {
			configure(config)
			config.SnapshotEntries, config.TrailingEntries, config.MaxSessions = 5, 1, 3
		})
		services := rafttest.WithService(func(ctx context.Context, i int, node *raft.Node, w *watchedTable) {
			s.services[i], s.tables[i] = newService(node, w.table), w
			go s.services[i].run(ctx)
		})
		s.Cluster = rafttest.NewCluster(t, 3, open, settings, services)
		s.leader = s.Leader()
		s.follower, s.third = (s.leader+1)%3, (s.leader+2)%3
		test(t, s)
	})
}

// acquire waits for the lock "door". Any goroutine may call it.
func (s *scene) acquire(member int, owner string, ttl time.Duration) lease {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	granted, err := s.services[member].Acquire(ctx, "door", owner, ttl)
	assert.NoError(s.t, err)
	assert.True(s.t, time.Now().Before(granted.Until), "the lease of %s has already ended", owner)
	return granted
}

func (s *scene) acquireLater(member int, owner string, ttl time.Duration) <-chan lease {
	granted := make(chan lease, 1)
	go func() { granted <- s.acquire(member, owner, ttl) }()
	synctest.Wait()
	return granted
}

// succeed has bob wait for a lock that is left to expire.
func (s *scene) succeed(member int, previous lease) {
	next := s.acquire(member, "bob", time.Second)
	require.False(s.t, time.Now().Before(previous.Until), "the lock ended %v early", time.Until(previous.Until))
	require.Greater(s.t, next.Token, previous.Token)
}

func (s *scene) isolate(member int) {
	s.Cut(member, (member+1)%3)
	s.Cut(member, (member+2)%3)
}

func (s *scene) transferTo(member int) {
	require.NoError(s.t, s.Node(s.Leader()).TransferLeadership(s.t.Context(), s.Node(member).Status().ID))
}

func TestRefusalsKeepTheirIdentityOnEveryMember(t *testing.T) {
	play(t, func(t *testing.T, s *scene) {
		alice := s.acquire(s.follower, "alice", time.Minute)
		for _, locks := range s.services {
			_, err := locks.TryAcquire(t.Context(), "door", "bob", time.Second)
			require.ErrorIs(t, err, errHeld)
			require.ErrorIs(t, locks.Release(t.Context(), "door", alice.Token+1), errNotHeld)
			_, err = locks.TryAcquire(t.Context(), "\xff", "bob", time.Second)
			require.ErrorIs(t, err, errInvalid)
		}
	})
}

func TestALockExpiresOnTimeAndTheClockThenRests(t *testing.T) {
	play(t, func(t *testing.T, s *scene) {
		time.Sleep(tickInterval / 3)
		s.acquire(s.leader, "alice", time.Second)
		time.Sleep(time.Second / 2)
		alice := s.acquire(s.leader, "alice", time.Second)
		s.succeed(s.follower, alice)
		require.LessOrEqual(t, time.Since(alice.Until), 2*tickInterval)

		time.Sleep(2 * time.Second)
		last := s.Node(s.leader).Status().LastIndex
		time.Sleep(2 * time.Second)
		require.Equal(t, last, s.Node(s.leader).Status().LastIndex)
	})
}

func TestWaitersTakeTurns(t *testing.T) {
	play(t, func(t *testing.T, s *scene) {
		var clients sync.WaitGroup
		var fence atomic.Uint64
		began := time.Now()
		for i, owner := range []string{"alice", "bob", "carol", "dave", "erin", "frank"} {
			clients.Go(func() {
				token := s.acquire(i%3, owner, time.Minute).Token
				assert.Less(t, fence.Swap(uint64(token)), uint64(token))
				time.Sleep(time.Second)
				assert.NoError(t, s.services[i%3].Release(t.Context(), "door", token))
			})
		}
		clients.Wait()
		require.Equal(t, 6*time.Second, time.Since(began).Truncate(time.Second))
		s.WaitEqual()
	})
}

func TestAWaitEndsWithItsContextOrItsNode(t *testing.T) {
	play(t, func(t *testing.T, s *scene) {
		s.acquire(s.leader, "alice", time.Hour)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := s.services[s.follower].Acquire(ctx, "door", "bob", time.Second)
		require.ErrorIs(t, err, context.DeadlineExceeded)

		node := s.Node(s.follower)
		time.AfterFunc(time.Second, func() { node.Stop(t.Context()) })
		_, err = s.services[s.follower].Acquire(t.Context(), "door", "bob", time.Second)
		require.ErrorIs(t, err, raft.ErrStopped)
	})
}

func TestALateReplyGrantsNoExpiredLock(t *testing.T) {
	play(t, func(t *testing.T, s *scene) {
		require.ErrorIs(t, s.services[s.follower].Release(t.Context(), "door", 0), errNotHeld) // opens the session
		s.tables[s.leader].delay.Store(int64(time.Millisecond))
		alice := s.acquireLater(s.follower, "alice", 5*time.Second)
		s.isolate(s.follower)
		time.Sleep(time.Second)
		lost, err := s.services[s.leader].Holder(t.Context(), "door")
		require.NoError(t, err)
		require.Equal(t, "alice", lost.Owner)

		time.Sleep(10 * time.Second)
		s.Heal()
		granted := <-alice
		require.Greater(t, granted.Token, lost.Token)
		s.succeed(s.leader, granted)
	})
}

func TestALeaderThatLagsEndsNoLockEarly(t *testing.T) {
	play(t, func(t *testing.T, s *scene) {
		s.tables[s.follower].delay.Store(int64(2 * tickInterval))
		alice := s.acquire(s.leader, "alice", 5*time.Second)
		time.Sleep(time.Second)
		s.transferTo(s.follower)
		require.Less(t, s.Node(s.follower).Status().AppliedIndex+1, s.Node(s.follower).Status().LastIndex)
		s.succeed(s.third, alice)
	})
}

func TestTicksOfAnEndedTermAreNotForwarded(t *testing.T) {
	play(t, func(t *testing.T, s *scene) {
		alice := s.acquire(s.leader, "alice", 2*time.Second)
		jobs := make(chan context.Context, 1)
		go s.Node(s.leader).WhileLeading(t.Context(), func(ctx context.Context) { jobs <- ctx })
		unaware, cancel := context.WithCancel(context.WithoutCancel(<-jobs)) // of the end of its term
		defer cancel()
		s.transferTo(s.follower)
		go s.services[s.leader].keepTime(unaware)
		s.succeed(s.third, alice)
	})
}

func TestAReadWaitsForTheNextLeader(t *testing.T) {
	play(t, func(t *testing.T, s *scene) {
		alice := s.acquire(s.leader, "alice", time.Minute)
		s.Crash(s.leader)
		holder, err := s.services[s.follower].Holder(t.Context(), "door")
		require.NoError(t, err)
		require.Equal(t, alice.Token, holder.Token)
		_, err = s.services[s.leader].Holder(t.Context(), "door")
		require.ErrorIs(t, err, raft.ErrStopped)
	})
}

func TestAnExpiredSessionIsReplaced(t *testing.T) {
	play(t, func(t *testing.T, s *scene) {
		alice := s.acquire(s.follower, "alice", time.Minute)
		for range 3 {
			_, err := s.Node(s.leader).OpenSession(t.Context())
			require.NoError(t, err)
		}
		require.NoError(t, s.services[s.follower].Release(t.Context(), "door", alice.Token))
	})
}

func TestARestoreWakesWaiters(t *testing.T) {
	play(t, func(t *testing.T, s *scene) {
		alice := s.acquire(s.leader, "alice", 2*time.Second)
		bob := s.acquireLater(s.follower, "bob", time.Second)
		s.isolate(s.follower)
		time.Sleep(5 * time.Second)
		_, err := s.Node(s.leader).TakeSnapshot(t.Context())
		require.NoError(t, err)
		s.Heal()
		require.Greater(t, (<-bob).Token, alice.Token)
		require.Positive(t, s.tables[s.follower].restores.Load())
	})
}

func TestLocksAndTokensOutlastARestartOfAll(t *testing.T) {
	play(t, func(t *testing.T, s *scene) {
		alice := s.acquire(s.leader, "alice", 10*time.Second)
		time.Sleep(3 * time.Second)
		for i := range 3 {
			s.Crash(i)
		}
		for i := range 3 {
			s.Restart(i)
			require.Positive(t, s.tables[i].restores.Load())
		}
		s.succeed(s.follower, alice)
	})
}
