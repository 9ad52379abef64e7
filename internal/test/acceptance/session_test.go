package raft_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// Sessions in clusters.

// inSession proposes in the background.
func inSession(ctx context.Context, s *raft.Session, command string) <-chan outcome {
	ended := make(chan outcome, 1)
	go func() {
		result, err := s.Propose(ctx, []byte(command))
		ended <- outcome{result, err}
	}()
	return ended
}

// proposeNth proposes the nth command of a session, like a client that numbers its own commands and has one in
// flight at a time.
func (c *cluster) proposeNth(id raft.NodeID, s *raft.Session, n uint64, command string) (raft.Result, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	place := raft.SessionPlace{Session: s.ID(), Sequence: n, FirstAwaited: n}
	return c.node(id).ProposeInSession(ctx, place, []byte(command))
}

// The followers have a command, but their responses are lost. The session retries on the old leader while the
// client retries on the next one. The command is executed once, and both get the same reply.
//
// Scenario CS1.
func TestRetryIsExecutedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{machine: recorders(refuseNo)})
		a := c.leader()
		bc := c.others(a)
		s := c.session(a)
		var expected []string
		for i, command := range []string{"increment", "no"} {
			c.awaitEqual()
			synctest.Wait() // nothing is under way
			c.network.Cut(bc[0], a)
			c.network.Cut(bc[1], a)
			first := inSession(t.Context(), s, command)
			synctest.Wait()
			c.network.Isolate(a)
			b := c.leaderOf(bc...)
			if command != "no" {
				expected = append(expected, command)
			}
			c.eventually(convergeTime, "an entry of the new leader", func() bool { return c.status(b).AppliedIndex == c.status(b).LastIndex })
			require.Equal(t, expected, c.applied(b), "what the old leader has accepted is executed")
			c.network.Heal()
			c.makeLeader(bc[0])
			retried, retriedErr := c.proposeNth(bc[0], s, uint64(i+1), command)
			c.makeLeader(a)
			replied := c.awaitOutcome(first)
			require.Equal(t, replied.result, retried)
			if command == "no" {
				var one, two *raft.ApplyError
				require.ErrorAs(t, replied.err, &one)
				require.ErrorAs(t, retriedErr, &two)
				require.Equal(t, *one, *two)
				require.EqualError(t, one.Err, errMachine.Error())
			} else {
				require.NoError(t, replied.err)
				require.NoError(t, retriedErr)
				require.Equal(t, "1", string(replied.result.Response))
			}
		}
		c.awaitApplied(expected...)
	})
}

// Many clients, each with several commands under way in one session, while leaders come and
// go: each command is executed once. With forwarding the sessions live on all members.
//
// Scenario CS1.
func TestManyCommandsWhileLeadersChange(t *testing.T) {
	t.Parallel()
	for _, forwards := range []bool{false, true} {
		t.Run(fmt.Sprintf("forwarding %t", forwards), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 3, clusterOptions{configure: func(config *raft.Config) {
					frequentSnapshots(config)
					config.ForwardProposals = forwards
				}})
				a := c.leader()
				sessions := []*raft.Session{c.session(a)}
				if forwards {
					sessions = append(sessions, c.session(c.others(a)[0]), c.session(c.others(a)[1]))
				}
				clients, each := testenv.Size(3, 6), testenv.Size(8, 30)
				var all sync.WaitGroup
				for client := range clients {
					all.Go(func() {
						s := sessions[client%len(sessions)]
						for i := range each {
							result, err := s.Propose(t.Context(), fmt.Appendf(nil, "%d.%d", client, i))
							require.NoError(t, err)
							require.NotEmpty(t, result.Response)
							time.Sleep(20 * time.Millisecond)
						}
					})
				}
				done := make(chan struct{})
				go func() { all.Wait(); close(done) }()
				for over := false; !over; {
					c.network.Isolate(a)
					c.leaderOf(c.others(a)...)
					c.network.Heal()
					c.makeLeader(a)
					select {
					case <-done:
						over = true
					case <-time.After(100 * time.Millisecond):
					}
				}
				seen := map[string]int{}
				for _, command := range c.awaitEqual() {
					seen[command]++
					require.Equal(t, 1, seen[command], command)
				}
				require.Len(t, seen, clients*each)
			})
		})
	}
}

// A client that numbers its own commands gets the same reply from every leader. A command below FirstAwaited is
// not executed.
//
// Scenario CS1.
func TestClientsThatKeepTheirNumbers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{machine: recorders(refuseNo)})
		id := c.session(c.leader()).ID()
		propose := func(sequence, awaited uint64, command string) (raft.Result, error) {
			return c.node(c.leader()).ProposeInSession(t.Context(),
				raft.SessionPlace{Session: id, Sequence: sequence, FirstAwaited: awaited}, []byte(command))
		}
		first, err := propose(256, 1, "first")
		require.NoError(t, err)
		refused, refusal := propose(3, 1, "no")
		require.ErrorContains(t, refusal, errMachine.Error())
		for _, leader := range c.ids {
			c.makeLeader(leader)
			again, err := propose(256, 1, "something else")
			require.NoError(t, err)
			require.Equal(t, first, again)
			again, err = propose(3, 1, "no")
			require.Equal(t, refusal, err)
			require.Equal(t, refused, again)
		}
		_, err = propose(300, 256, "second")
		require.NoError(t, err)
		late, err := propose(4, 1, "not awaited")
		require.ErrorIs(t, err, raft.ErrReplyDropped)
		require.Zero(t, late)

		c.makeLeader(c.others(c.leader())[0])
		for range 2 {
			require.NoError(t, c.node(c.leader()).CloseSession(t.Context(), id))
		}
		_, err = propose(301, 256, "third")
		require.ErrorIs(t, err, raft.ErrSessionExpired)
		requireRefused(t, err)
		c.awaitApplied("first", "second")
	})
}

// An invalid SessionPlace is refused before any other check.
//
// Scenario CS1.
func TestInvalidPlacesAreRefused(t *testing.T) {
	t.Parallel()
	node, err := raft.NewNode(raft.NewConfig("a", "a", map[raft.NodeID]string{"a": "a"}), new(recorder), raft.NewMemoryNetwork().Transport("a"))
	require.NoError(t, err)
	for _, p := range [][3]uint64{{}, {0, 1, 1}, {1, 0, 0}, {1, 0, 1}, {1, 1, 0}, {1, 1, 2}, {1, 257, 1}, {1, math.MaxUint64, 1}} {
		place := raft.SessionPlace{Session: raft.Index(p[0]), Sequence: p[1], FirstAwaited: p[2]}
		_, err := node.ProposeInSession(t.Context(), place, []byte("x"))
		require.Error(t, err, "%v", place)
		requireRefused(t, err)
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
				options := clusterOptions{machine: recorders(refuseNo), configure: func(config *raft.Config) {
					frequentSnapshots(config)
					config.ForwardProposals = how.forwards
				}}
				if how.streams {
					options.machine = func(raft.NodeID) raft.StateMachine {
						return &streamer{recorder: recorder{before: refuseNo}}
					}
				}
				c := startCluster(t, 3, options)
				leader := c.leader()
				away := c.others(leader)[0]
				at := leader
				if how.forwards {
					at = away
				}
				s, o := c.session(at), c.session(at)
				first, err := s.Propose(t.Context(), []byte("once"))
				require.NoError(t, err)
				no, err := o.Propose(t.Context(), []byte("no"))
				var refused *raft.ApplyError
				require.ErrorAs(t, err, &refused)
				c.kill(away)
				time.Sleep(2 * electionTimeout)
				c.proposeMany(leader, 0, 100)
				require.Greater(t, c.status(leader).FirstIndex, no.Index)
				c.start(away)
				c.awaitEqual()
				require.Equal(t, 1, c.restoreCount(away))
				retry := func(id raft.NodeID) {
					if !how.forwards {
						c.makeLeader(id)
					}
					result, err := c.proposeNth(id, s, 1, "once")
					require.NoError(t, err)
					require.Equal(t, first, result)
					_, err = c.proposeNth(id, o, 1, "no")
					require.Equal(t, error(refused), err)
				}
				retry(away)
				require.Len(t, c.awaitEqual(), 101)
				c.restart(c.ids...)
				c.leader()
				for _, id := range c.ids {
					retry(id)
				}
				require.Len(t, c.awaitEqual(), 101)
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
		c := startCluster(t, 3, clusterOptions{each: func(id raft.NodeID, config *raft.Config) {
			config.MaxSessions = map[raft.NodeID]int{"a": 1, "b": 2, "c": 100}[id]
		}})
		c.makeLeader("c")
		one, two := c.session("c"), c.session("c")
		c.makeLeader("b")
		three := c.session("b")
		for _, id := range c.ids {
			c.makeLeader(id)
			_, err := c.proposeNth(id, one, 1, "expired")
			require.ErrorIs(t, err, raft.ErrSessionExpired)
			_, err = c.proposeNth(id, three, 1, "three")
			require.NoError(t, err)
		}
		c.makeLeader("c")
		_, err := c.proposeNth("c", two, 1, "two")
		require.NoError(t, err)
		c.awaitApplied("three", "two")
	})
}

// A command in an expired session is not executed, and not retried in another session.
//
// Scenario CS4.
func TestExpiredSession(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: func(config *raft.Config) { config.MaxSessions = 2 }})
		a := c.leader()
		bc := c.others(a)
		s, other := c.session(a), c.session(a)
		_, err := s.Propose(t.Context(), []byte("first"))
		require.NoError(t, err)
		_, err = other.Propose(t.Context(), []byte("other"))
		require.NoError(t, err)

		// One command is in flight with an unknown outcome.
		synctest.Wait() // no other message is in flight
		c.network.Cut(bc[0], a)
		c.network.Cut(bc[1], a)
		pending := inSession(t.Context(), s, "second")
		synctest.Wait()
		c.network.Isolate(a)
		b := c.leaderOf(bc...)
		c.network.Heal()
		c.makeLeader(b)
		_, err = c.proposeNth(b, other, 2, "used")
		require.NoError(t, err)
		c.session(b)
		c.makeLeader(a)
		unknown := requireUnknown(t, c.awaitOutcome(pending).err)
		require.ErrorIs(t, unknown, raft.ErrSessionExpired)
		require.Zero(t, unknown.Index, "being in the log would not say that it was executed")

		_, err = s.Propose(t.Context(), []byte("third"))
		require.ErrorIs(t, err, raft.ErrSessionExpired)
		requireRefused(t, err)
		require.NoError(t, other.Close(t.Context()))
		_, err = other.Propose(t.Context(), []byte("fourth"))
		require.ErrorIs(t, err, raft.ErrSessionExpired)
		require.NoError(t, s.Close(t.Context()), "it is closed")
		c.awaitApplied("first", "other", "second", "used")
	})
}

// A2: a call in a session ends with its ctx or with the node.
//
// Scenario A2.
func TestWaitsInSessionsEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		a := c.leader()
		s, single := c.session(a), c.session(a)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.node(c.others(a)[0]).ProposeInSession(ctx, raft.SessionPlace{Session: s.ID(), Sequence: 1, FirstAwaited: 1},
			[]byte("at a follower"))
		requireRefused(t, err)
		require.ErrorIs(t, err, raft.ErrNotLeader)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		_, err = c.node(c.others(a)[0]).OpenSession(t.Context())
		require.ErrorIs(t, err, raft.ErrNotLeader)

		c.network.Isolate(a)
		var waits []<-chan outcome
		for i := range 300 { // more than there is room for
			waits = append(waits, inSession(t.Context(), s, fmt.Sprint(i)))
		}
		brief, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		unknown := requireUnknown(t, c.awaitOutcome(inSession(brief, single, "brief")).err)
		require.ErrorIs(t, unknown, context.DeadlineExceeded)
		synctest.Wait()
		c.stop(a)
		refused := 0
		for _, wait := range waits {
			if err := c.awaitOutcome(wait).err; errors.Is(err, raft.ErrNotAccepted) {
				refused++
			} else {
				requireUnknown(t, err)
			}
		}
		require.Less(t, refused, 300)
		_, err = s.Propose(t.Context(), []byte("after"))
		require.ErrorIs(t, err, raft.ErrStopped)
	})
}

// crashAll kills and restarts all nodes, which must have durable state machines. If synced is set, these sync
// first and lose nothing.
func (c *cluster) crashAll(synced bool) {
	for _, id := range c.ids {
		c.kill(id)
		if synced {
			_, err := c.durableMachine(id).Sync()
			require.NoError(c.t, err)
		}
		c.durableMachine(id).crash()
	}
	c.start(c.ids...)
}

// A DurableStateMachine executes a command of a session once across crashes of all members, even if it applied the
// command before the crash.
//
// Scenario CS1.
func TestDurableStateMachineExecutesOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, durableMachines(nil))
		leader := c.leader()
		s := c.session(leader)
		first, err := s.Propose(t.Context(), []byte("once"))
		require.NoError(t, err)
		retry := func(want error) {
			for _, id := range c.ids {
				c.makeLeader(id)
				result, err := c.proposeNth(id, s, 1, "once")
				require.ErrorIs(t, err, want)
				require.Equal(t, first.Index, result.Index)
				if want == nil {
					require.Equal(t, first, result)
				}
			}
		}
		retry(nil)
		c.crashAll(false)
		retry(nil) // all of them were given it again
		c.crashAll(true)
		retry(raft.ErrReplyDropped) // they have it, and the reply is nowhere
		require.Equal(t, []string{"once"}, c.awaitEqual())
	})
}

// Once there are sessions, compacting the log of a DurableStateMachine takes snapshots, because those store the
// sessions.
//
// Scenario CS2.
func TestSessionsOfADurableStateMachineAreInSnapshots(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, durableMachines(frequentSnapshots))
		leader := c.leader()
		c.proposeMany(leader, 0, 50)
		c.durableMachine(leader).with(func(a *durableMachine) { require.Zero(t, a.taken, "there is no session") })
		s := c.session(leader)
		first, err := s.Propose(t.Context(), []byte("once"))
		require.NoError(t, err)
		c.proposeMany(leader, 50, 150)
		c.awaitEqual()
		for _, id := range c.ids {
			c.eventually(convergeTime, "a compacted log", func() bool { return c.status(id).FirstIndex > first.Index })
			c.durableMachine(id).with(func(a *durableMachine) { require.Positive(t, a.taken) })
		}
		c.crashAll(true)
		for _, id := range c.ids {
			c.makeLeader(id)
			result, err := c.proposeNth(id, s, 1, "once")
			require.NoError(t, err)
			require.Equal(t, first, result)
		}
		require.Len(t, c.awaitEqual(), 201)
	})
}
