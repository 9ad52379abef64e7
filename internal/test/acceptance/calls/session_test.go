package calls_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Sessions in clusters.

// An invalid SessionPlace is refused before any other check.
//
// Scenario CS1.
func TestInvalidPlacesAreRefused(t *testing.T) {
	t.Parallel()
	node, err := raft.NewNode(raft.NewConfig("a", "a", map[raft.NodeID]string{"a": "a"}), new(fixture.Recorder), raft.NewMemoryNetwork().Transport("a"))
	require.NoError(t, err)
	for _, p := range [][3]uint64{{}, {0, 1, 1}, {1, 0, 0}, {1, 0, 1}, {1, 1, 0}, {1, 1, 2}, {1, 257, 1}, {1, math.MaxUint64, 1}} {
		place := raft.SessionPlace{Session: raft.Index(p[0]), Sequence: p[1], FirstAwaited: p[2]}
		_, err := node.ProposeInSession(t.Context(), place, []byte("x"))
		require.Error(t, err, "%v", place)
		fixture.RequireRefused(t, err)
		require.NotErrorIs(t, err, raft.ErrStopped)
		require.ErrorContains(t, err, fmt.Sprintf("command %d of session %d", place.Sequence, place.Session))
	}
	require.NoError(t, node.Stop(t.Context()))
	_, err = node.ProposeInSession(t.Context(), raft.SessionPlace{Session: 1, Sequence: 256, FirstAwaited: 1}, []byte("x"))
	require.ErrorIs(t, err, raft.ErrStopped)
}

// Snapshots include the sessions, so a member that installs one or restarts from one gives the same replies as the
// others.
//
// Scenario CS2.
func TestSessionsAreInSnapshots(t *testing.T) {
	t.Parallel()
	for name, how := range map[string]struct{ streams, forwards bool }{
		"at once": {false, false}, "streaming": {true, false}, "forwarding": {false, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				options := fixture.Options{Machine: fixture.Recorders(fixture.RefuseNo), Configure: func(config *raft.Config) {
					fixture.FrequentSnapshots(config)
					config.ForwardProposals = how.forwards
				}}
				if how.streams {
					options.Machine = func(raft.NodeID) raft.StateMachine {
						return &fixture.Streamer{Before: fixture.RefuseNo}
					}
				}
				c := fixture.StartCluster(t, 3, options)
				leader := c.Leader()
				away := c.Others(leader)[0]
				at := leader
				if how.forwards {
					at = away
				}
				s, o := c.Session(at), c.Session(at)
				first, err := s.Propose(t.Context(), []byte("once"))
				require.NoError(t, err)
				no, err := o.Propose(t.Context(), []byte("no"))
				var refused *raft.ApplyError
				require.ErrorAs(t, err, &refused)
				c.Kill(away)
				time.Sleep(2 * electionTimeout)
				c.ProposeMany(leader, 0, 100)
				require.Greater(t, c.Status(leader).FirstIndex, no.Index)
				c.Start(away)
				c.AwaitEqual()
				require.Equal(t, 1, c.RestoreCount(away))
				retry := func(id raft.NodeID) {
					if !how.forwards {
						c.MakeLeader(id)
					}
					result, err := c.ProposeNth(id, s, 1, "once")
					require.NoError(t, err)
					require.Equal(t, first, result)
					_, err = c.ProposeNth(id, o, 1, "no")
					require.Equal(t, error(refused), err)
				}
				retry(away)
				require.Len(t, c.AwaitEqual(), 101)
				c.Restart(c.IDs...)
				c.Leader()
				for _, id := range c.IDs {
					retry(id)
				}
				require.Len(t, c.AwaitEqual(), 101)
			})
		})
	}
}

// The limits are in the log. When a leader with a lower MaxSessions opens a session, the same session expires on
// all members, whatever their settings.
//
// Scenario CS3.
func TestMembersWithOtherSettings(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Each: func(id raft.NodeID, config *raft.Config) {
			config.MaxSessions = map[raft.NodeID]int{"a": 1, "b": 2, "c": 100}[id]
		}})
		c.MakeLeader("c")
		one, two := c.Session("c"), c.Session("c")
		c.MakeLeader("b")
		three := c.Session("b")
		for _, id := range c.IDs {
			c.MakeLeader(id)
			_, err := c.ProposeNth(id, one, 1, "expired")
			require.ErrorIs(t, err, raft.ErrSessionExpired)
			_, err = c.ProposeNth(id, three, 1, "three")
			require.NoError(t, err)
		}
		c.MakeLeader("c")
		_, err := c.ProposeNth("c", two, 1, "two")
		require.NoError(t, err)
		c.AwaitApplied("three", "two")
	})
}

// A2: a call in a session ends with its ctx or with the node.
//
// Scenario A2.
func TestWaitsInSessionsEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		a := c.Leader()
		s, single := c.Session(a), c.Session(a)
		c.Network.Isolate(a)
		var waits []<-chan fixture.Outcome
		for i := range 300 { // more than there is room for
			waits = append(waits, fixture.InSession(t.Context(), s, fmt.Sprint(i)))
		}
		brief, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		unknown := fixture.RequireUnknown(t, c.AwaitOutcome(fixture.InSession(brief, single, "brief")).Err)
		require.ErrorIs(t, unknown, context.DeadlineExceeded)
		brief, stop = context.WithTimeout(t.Context(), time.Second)
		defer stop()
		leaderless := c.AwaitOutcome(fixture.InSession(brief, single, "without a leader")).Err
		fixture.RequireRefused(t, leaderless)
		require.ErrorIs(t, leaderless, raft.ErrNotLeader)
		require.ErrorIs(t, leaderless, context.DeadlineExceeded)
		synctest.Wait()
		c.Stop(a)
		refused := 0
		for _, wait := range waits {
			if err := c.AwaitOutcome(wait).Err; errors.Is(err, raft.ErrNotAccepted) {
				refused++
			} else {
				fixture.RequireUnknown(t, err)
			}
		}
		require.Less(t, refused, 300)
		_, err := s.Propose(t.Context(), []byte("after"))
		require.ErrorIs(t, err, raft.ErrStopped)
	})
}

// crashAll kills and restarts all nodes, which must have durable state machines. If synced is set, these sync
// first and lose nothing.
func crashAll(c *fixture.Cluster, synced bool) {
	for _, id := range c.IDs {
		c.Kill(id)
		if synced {
			_, err := c.DurableMachine(id).Sync()
			require.NoError(c.T, err)
		}
		c.DurableMachine(id).Crash()
	}
	c.Start(c.IDs...)
}

// A DurableStateMachine executes a command of a session once across crashes of all members, even if it applied the
// command before the crash.
//
// Scenario CS1.
func TestDurableStateMachineExecutesOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.DurableMachines(nil))
		leader := c.Leader()
		c.Propose(leader, "synced") // as the first command is
		c.AwaitApplied("synced")
		s := c.Session(leader)
		first, err := s.Propose(t.Context(), []byte("once"))
		require.NoError(t, err)
		retry := func(want error) {
			for _, id := range c.IDs {
				c.MakeLeader(id)
				result, err := c.ProposeNth(id, s, 1, "once")
				require.ErrorIs(t, err, want)
				require.Equal(t, first.Index, result.Index)
				if want == nil {
					require.Equal(t, first, result)
				}
			}
		}
		retry(nil)
		crashAll(c, false)
		retry(nil) // all of them were given it again
		crashAll(c, true)
		retry(raft.ErrReplyDropped) // they have it, and the reply is nowhere
		require.Equal(t, []string{"synced", "once"}, c.AwaitEqual())
	})
}

// The sessions of a DurableStateMachine outlast a compaction and a crash, and cause no snapshot.
//
// Scenario CS2.
func TestSessionsOfADurableStateMachineNeedNoSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.DurableMachines(fixture.FrequentSnapshots))
		leader := c.Leader()
		c.ProposeMany(leader, 0, 50)
		s := c.Session(leader)
		first, err := s.Propose(t.Context(), []byte("once"))
		require.NoError(t, err)
		c.ProposeMany(leader, 50, 150)
		c.AwaitEqual()
		for _, id := range c.IDs {
			c.Eventually(convergeTime, "a compacted log", func() bool { return c.Status(id).FirstIndex > first.Index })
			c.DurableMachine(id).With(func(a *fixture.DurableMachine) { require.Zero(t, a.Taken) })
		}
		crashAll(c, true)
		for _, id := range c.IDs {
			c.MakeLeader(id)
			result, err := c.ProposeNth(id, s, 1, "once")
			require.NoError(t, err)
			require.Equal(t, first, result)
		}
		require.Len(t, c.AwaitEqual(), 201)
	})
}

// The ID of a session means one session, in one cluster.
func TestSessionOfAnotherClusterIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		start := func() *fixture.Cluster {
			return fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.Forwarding})
		}
		here, there := start(), start()
		if here.Session("a").ID()>>48 == there.Session("a").ID()>>48 { // by chance
			there = start()
		}
		for _, id := range here.IDs {
			own, foreign := here.Session(id), there.Session(id)
			for own.ID()%(1<<48) != foreign.ID()%(1<<48) {
				if own.ID()%(1<<48) < foreign.ID()%(1<<48) {
					own = here.Session(id)
				} else {
					foreign = there.Session(id)
				}
			}
			first, err := own.Propose(t.Context(), []byte("own"))
			require.NoError(t, err)
			_, err = here.ProposeNth(id, foreign, 1, "foreign")
			require.ErrorIs(t, err, raft.ErrSessionExpired)
			fixture.RequireRefused(t, err)
			require.NoError(t, here.Node(id).CloseSession(t.Context(), foreign.ID()))
			again, err := here.ProposeNth(here.Others(id)[0], own, 1, "own")
			require.NoError(t, err)
			require.Equal(t, first.Index, again.Index)
			require.NoError(t, here.Node(id).CloseSession(t.Context(), own.ID()))
			_, err = own.Propose(t.Context(), []byte("closed"))
			require.ErrorIs(t, err, raft.ErrSessionExpired)
		}
		here.AwaitApplied("own", "own", "own")
	})
}
