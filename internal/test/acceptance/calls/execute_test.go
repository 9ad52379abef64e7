package calls_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Node.Execute, and the session that it keeps.

func withMaxSessions(n int) fixture.Options {
	return fixture.Options{Configure: func(config *raft.Config) { config.MaxSessions = n }}
}

// entriesDuring returns how many entries a leader appends while f runs.
func entriesDuring(c *fixture.Cluster, leader raft.NodeID, f func()) int {
	before := c.Status(leader).LastIndex
	f()
	return int(c.Status(leader).LastIndex - before)
}

// executeAtOnce has callers execute one command each, and returns these.
func executeAtOnce(ctx context.Context, t *testing.T, n *raft.Node, name string, callers int) (commands []string) {
	var all sync.WaitGroup
	for i := range callers {
		command := fmt.Sprint(name, i)
		commands = append(commands, command)
		all.Go(func() {
			_, err := n.Execute(ctx, []byte(command))
			assert.NoError(t, err)
		})
	}
	all.Wait()
	return commands
}

// Sessions are forwarded whatever the settings say. A plain command is not.
func TestSessionsWorkOnAnyMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 3, fixture.Options{Configure: func(config *raft.Config) { config.ForwardProposals, config.ForwardAll = false, false }})
		c.Start(c.IDs...)
		var expected []string
		for i, id := range c.IDs { // the first before there is a leader
			command := []byte(id)
			result, err := c.Node(id).Execute(t.Context(), command)
			require.NoError(t, err)
			command[0] = '!'
			require.Equal(t, fmt.Sprint(i+1), string(result.Response))
			expected = append(expected, string(id))
			require.Equal(t, expected, c.Applied(id))
		}
		followers := c.Others(c.Leader())
		s := c.Session(followers[0])
		_, err := s.Propose(t.Context(), []byte("once"))
		require.NoError(t, err)
		_, err = c.ProposeNth(followers[1], s, 1, "once")
		require.NoError(t, err)
		require.NoError(t, c.Node(followers[1]).CloseSession(t.Context(), s.ID()))
		_, err = s.Propose(t.Context(), []byte("closed"))
		require.ErrorIs(t, err, raft.ErrSessionExpired)
		require.NoError(t, s.Close(t.Context()))

		var notLeader *raft.NotLeaderError
		require.ErrorAs(t, fixture.Propose(t.Context(), c.Node(followers[0])), &notLeader)
		require.Equal(t, c.Leader(), notLeader.Leader)
		c.AwaitApplied(append(expected, "once")...)
	})
}

// More callers than a session has places share one opening, and one renewal. Only those that had a place try the expired session.
func TestCallersOfExecuteShareOneOpeningAndOneRenewal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const callers, places = 600, 256
		c := fixture.StartCluster(t, 3, withMaxSessions(1))
		a := c.Leader()
		c.DelayAll(time.Millisecond)
		follower := c.Node(c.Others(a)[0])
		var expected []string
		burst := func() {
			expected = append(expected, executeAtOnce(t.Context(), t, follower, fmt.Sprint(len(expected), "+"), callers)...)
		}
		require.Equal(t, 1+callers, entriesDuring(c, a, burst))
		c.Session(a)
		require.Equal(t, places+1+callers, entriesDuring(c, a, burst))
		require.Equal(t, slices.Sorted(slices.Values(expected)), slices.Sorted(slices.Values(c.AwaitEqual())))
	})
}

// loseOutcomes drops the answers to forwarded calls while the result is set.
func loseOutcomes(c *fixture.Cluster) *atomic.Bool {
	var isLosing atomic.Bool
	isLosing.Store(true)
	c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
		answer, isAnswer := fixture.ForwardedAnswerIn(message)
		return raft.Verdict{Drop: isAnswer && answer.Index > 0 && isLosing.Load()}
	})
	return &isLosing
}

// The leader executes the command, and its answer is lost. If the session is gone by the next attempt, a new one would execute
// the command again.
//
// Scenario CS4.
func TestExecuteAfterALostAnswer(t *testing.T) {
	t.Parallel()
	for _, expires := range []bool{false, true} {
		t.Run(fmt.Sprint("session expires: ", expires), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, 3, withMaxSessions(1))
				a := c.Leader()
				b := c.Others(a)[0]
				c.Execute(b, "first")
				isLosing := loseOutcomes(c)
				pending := c.ExecuteLater(t.Context(), b, "second")
				synctest.Wait()
				require.Equal(t, []string{"first", "second"}, c.Applied(a))
				if expires {
					c.Session(a)
				}
				isLosing.Store(false)
				if outcome := <-pending; expires {
					require.ErrorIs(t, fixture.RequireUnknown(t, outcome.Err), raft.ErrSessionExpired)
				} else {
					require.NoError(t, outcome.Err)
					require.Equal(t, "2", string(outcome.Result.Response))
				}
				c.Execute(b, "third")
				c.AwaitApplied("first", "second", "third")
			})
		})
	}
}

// Whether a session was opened says nothing about the command.
func TestUnknownOpeningIsNotTheOutcomeOfTheCommand(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		bc := c.Others(c.Leader())
		isLosing := loseOutcomes(c)
		ctx, cancel := context.WithTimeout(t.Context(), 12*fixture.ElectionTimeout)
		defer cancel()
		brief, stopped := c.ExecuteLater(ctx, bc[0], "brief"), c.ExecuteLater(t.Context(), bc[1], "stopped")
		patient := c.ExecuteLater(t.Context(), bc[0], "patient")
		err := (<-brief).Err
		fixture.RequireRefused(t, err)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		c.Stop(bc[1])
		err = (<-stopped).Err
		fixture.RequireRefused(t, err)
		require.ErrorIs(t, err, raft.ErrStopped)
		isLosing.Store(false)
		require.NoError(t, (<-patient).Err)
		c.AwaitApplied("patient")
	})
}

func TestExecuteReturnsWhatNoRetryWouldChange(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{
			Machine: fixture.Recorders(func(string) error { return raft.ErrSessionExpired }),
			Configure: func(config *raft.Config) {
				config.MaxCommandBytes, config.ApplyErrors = 10, []error{raft.ErrSessionExpired}
			},
		})
		a := c.Leader()
		n := c.Node(a)
		require.Zero(t, entriesDuring(c, a, func() {
			_, err := n.Execute(t.Context(), make([]byte, 11))
			require.ErrorIs(t, err, raft.ErrTooLarge)
		}))
		require.Equal(t, 1+2, entriesDuring(c, a, func() { // the state machine's error ends no session
			for range 2 {
				_, err := n.Execute(t.Context(), []byte("x"))
				require.ErrorAs(t, err, new(*raft.ApplyError))
			}
		}))
		c.Stop(a)
		began := time.Now()
		_, err := n.Execute(t.Context(), []byte("x"))
		require.ErrorIs(t, err, raft.ErrStopped)
		require.Zero(t, time.Since(began))
	})
}

// Each member's opening expires the session of another before that is used.
func TestMembersThatCompeteForOneSessionAllExecute(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 5, withMaxSessions(1))
		a := c.Leader()
		c.DelayAll(time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.Less(t, entriesDuring(c, a, func() {
			var all sync.WaitGroup
			for _, id := range c.Others(a) {
				all.Go(func() { executeAtOnce(ctx, t, c.Node(id), "from", 1) })
				time.Sleep(2 * time.Millisecond) // half of the time that an entry takes
			}
			all.Wait()
		}), 100)
		require.Len(t, c.AwaitEqual(), 4)
	})
}
