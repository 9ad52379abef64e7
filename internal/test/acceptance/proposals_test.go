package raft_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// The outcomes of proposals.

// Scenario A1.
func TestOnlyWhatWasAcceptedMayAppear(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		a := c.leader()
		bc := c.others(a)

		_, err := c.node(bc[0]).Propose(t.Context(), []byte("refused"))
		requireRefused(t, err)

		// a's entry reaches its followers, but their answers do not reach a.
		c.network.Cut(bc[0], a)
		c.network.Cut(bc[1], a)
		pending := c.proposeLater(t.Context(), a, "unknown")
		synctest.Wait()
		c.network.Isolate(a)
		b := c.leaderOf(bc...)
		require.Equal(t, []string{"unknown"}, c.applied(b), "b commits what a had accepted")
		unknown := requireUnknown(t, receive(t, pending, "the outcome").err)
		require.NotZero(t, unknown.Index)
		require.NotZero(t, unknown.Term)

		c.network.Heal()
		c.propose(b, "after")
		c.awaitApplied("unknown", "after")
	})
}

// A1: Resolve determines an outcome that Propose reported as unknown.
//
// Scenario A1.
func TestOutcomeIsResolvedLater(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		a := c.leader()
		bc := c.others(a)
		resolve := func(id raft.NodeID, u *raft.OutcomeUnknownError) bool {
			committed, err := c.node(id).Resolve(t.Context(), u.Index, u.Term)
			require.NoError(t, err)
			return committed
		}
		c.network.Cut(bc[0], a)
		c.network.Cut(bc[1], a)
		kept := c.proposeLater(t.Context(), a, "kept")
		synctest.Wait()
		c.network.Isolate(a)
		lost := c.proposeLater(t.Context(), a, "lost")
		b := c.leaderOf(bc...)
		one := requireUnknown(t, receive(t, kept, "the outcome").err)
		two := requireUnknown(t, receive(t, lost, "the outcome").err)
		require.True(t, resolve(b, one))
		require.False(t, resolve(b, two), "the new leader's own entry is in its place")

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.node(a).Resolve(ctx, two.Index, two.Term)
		require.ErrorIs(t, err, context.DeadlineExceeded, "an isolated node cannot know")
		waits := make(chan bool, 2)
		for _, u := range []*raft.OutcomeUnknownError{one, two} {
			go func() { waits <- resolve(a, u) }()
		}
		synctest.Wait()
		require.Empty(t, waits)
		c.network.Heal()
		c.awaitApplied("kept")
		require.NotEqual(t, <-waits, <-waits)
		for _, id := range c.ids {
			require.True(t, resolve(id, one))
			require.False(t, resolve(id, two))
		}

		_, err = c.node(a).Resolve(t.Context(), 0, 0)
		require.ErrorContains(t, err, "is not known")
		stopped := make(chan error, 1)
		node := c.node(a)
		go func() {
			_, err := node.Resolve(t.Context(), 1000, c.status(b).Term)
			stopped <- err
		}()
		synctest.Wait()
		c.stop(a)
		require.ErrorIs(t, <-stopped, raft.ErrStopped)
		_, err = node.Resolve(t.Context(), one.Index, one.Term)
		require.ErrorIs(t, err, raft.ErrStopped)
	})
}

// inFlight fills a leader that cannot commit with proposals of both kinds.
func inFlight(c *cluster, leader raft.NodeID) chan outcome {
	each := testenv.Size(50, 500)
	outcomes := make(chan outcome, 2*each)
	node := c.node(leader)
	for i := range each {
		go func() {
			result, err := node.Propose(context.Background(), fmt.Append(nil, "p", i))
			outcomes <- outcome{result, err}
		}()
		node.ProposeAsync(fmt.Append(nil, "a", i), func(result raft.Result, err error) { outcomes <- outcome{result, err} })
	}
	synctest.Wait()
	require.Empty(c.t, outcomes)
	return outcomes
}

// Scenario A2.
func TestEveryWaitEnds(t *testing.T) {
	t.Parallel()
	ends := map[string]struct {
		end    func(c *cluster, leader raft.NodeID)
		ending error
	}{
		"quorum lost":   {func(c *cluster, leader raft.NodeID) {}, nil},
		"stopped":       {func(c *cluster, leader raft.NodeID) { c.stop(leader) }, nil},
		"killed":        {func(c *cluster, leader raft.NodeID) { c.kill(leader) }, nil},
		"storage fails": {func(c *cluster, leader raft.NodeID) { c.disk(leader).lose() }, errDisk},
	}
	for name, end := range ends {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 3, clusterOptions{ended: func(t *testing.T, _ raft.NodeID, err error) {
					if err != nil {
						require.ErrorIs(t, err, end.ending)
					}
				}})
				leader := c.leader()
				for _, id := range c.others(leader) {
					c.kill(id)
				}
				if end.ending != nil {
					c.disk(leader).stall()
				}
				outcomes := inFlight(c, leader)
				end.end(c, leader)
				time.Sleep(electionTimeout + time.Second)
				require.Len(t, outcomes, cap(outcomes))
				for range cap(outcomes) {
					requireUnknown(t, (<-outcomes).err)
				}
			})
		})
	}
}

// A call that waits in the queue, because the unapplied entries are too many,
// ends too when leadership is lost.
//
// Scenario A2.
func TestQueuedProposalsEndWithLeadership(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: func(config *raft.Config) { config.MaxUnappliedBytes = 1 }})
		leader := c.leader()
		c.network.Isolate(leader)
		accepted := c.proposeLater(t.Context(), leader, "in the log")
		synctest.Wait()
		queued := c.proposeLater(t.Context(), leader, "in the queue")
		synctest.Wait()
		c.eventually(2*electionTimeout, "the leader's step down", func() bool { return !c.isLeader(leader) })
		requireUnknown(t, receive(t, accepted, "the accepted one's outcome").err)
		err := receive(t, queued, "the queued one's outcome").err
		requireRefused(t, err)
		require.ErrorIs(t, err, raft.ErrNotLeader)
		c.network.Heal()
		require.NotContains(t, c.awaitEqual(), "in the queue")
	})
}

// Scenario A3.
func TestErrorOfApplyIsAResult(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		refusal := fmt.Errorf("no such account: %w", raft.ErrNotAccepted)
		c := startCluster(t, 3, clusterOptions{machine: recorders(func(command string) error {
			if command == "withdraw" {
				return refusal
			}
			return nil
		})})
		leader := c.leader()
		_, err := c.node(leader).Propose(t.Context(), []byte("withdraw"))
		var refused *raft.ApplyError
		require.ErrorAs(t, err, &refused)
		require.Equal(t, c.status(leader).AppliedIndex, refused.Index)
		require.Equal(t, refusal, refused.Err)
		require.NotErrorIs(t, err, raft.ErrNotAccepted, "it is in the log")
		c.propose(leader, "deposit")
		c.awaitApplied("deposit")
	})
}

// Scenario A8.
func TestWaiterOfAnOverwrittenEntry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		a := c.leader()
		c.network.Isolate(a)
		tenth := c.proposeLater(t.Context(), a, "a's tenth")
		synctest.Wait()
		eleventh := c.proposeLater(t.Context(), a, "a's eleventh")
		b := c.leaderOf(c.others(a)...)
		first := c.propose(b, "b's first")
		c.propose(b, "b's second")
		c.network.Heal()
		require.Equal(t, b, c.leader())
		c.awaitApplied("b's first", "b's second")

		unknown := requireUnknown(t, receive(t, tenth, "the tenth's outcome").err)
		requireUnknown(t, receive(t, eleventh, "the eleventh's outcome").err)
		require.LessOrEqual(t, unknown.Index, first.Index, "the index holds another entry now")
		require.Less(t, unknown.Term, first.Term)
		c.propose(b, "later")
		c.awaitApplied("b's first", "b's second", "later")
	})
}

// A8: a snapshot covers the index of the entry that a caller waits for.
//
// Scenario A8.
func TestWaiterOfAnEntryUnderASnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: func(config *raft.Config) { config.TrailingEntries = 1 }})
		a := c.leader()
		others := c.others(a)
		c.network.Isolate(a)
		tenth := c.proposeLater(t.Context(), a, "a's tenth")
		synctest.Wait()
		eleventh := c.proposeLater(t.Context(), a, "a's eleventh")
		synctest.Wait()
		own := c.status(a)
		b := c.leaderOf(others...)
		c.proposeMany(b, 0, 20)
		time.Sleep(2 * electionTimeout) // nothing is kept for the other any more
		covered, err := c.node(b).TakeSnapshot(t.Context())
		require.NoError(t, err)
		require.Greater(t, c.status(b).FirstIndex, own.LastIndex, "no entry is left to overwrite its own with")
		c.network.Heal()
		require.Len(t, c.awaitEqual(), 20)
		require.Equal(t, covered, c.status(a).SnapshotIndex)
		require.Equal(t, 1, c.restoreCount(a))

		unknown := requireUnknown(t, receive(t, tenth, "the tenth's outcome").err)
		require.Equal(t, own.LastIndex-1, unknown.Index)
		requireUnknown(t, receive(t, eleventh, "the eleventh's outcome").err)
		c.propose(b, "later")
		require.Len(t, c.awaitEqual(), 21)
	})
}

// Scenario A11.
func TestProposalsThatAreRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		leader := c.leader()
		follower := c.others(leader)[0]

		_, err := c.node(follower).Propose(t.Context(), []byte("to a follower"))
		requireRefused(t, err)
		require.ErrorIs(t, err, raft.ErrNotLeader)
		var elsewhere *raft.NotLeaderError
		require.ErrorAs(t, err, &elsewhere)
		require.Equal(t, raft.NotLeaderError{Leader: leader, Address: c.addresses()[leader]}, *elsewhere)
		require.ErrorIs(t, proposeAsync(t.Context(), c.node(follower)), raft.ErrNotLeader)

		_, err = c.node(leader).Propose(t.Context(), make([]byte, 1<<20+1))
		requireRefused(t, err)
		require.ErrorIs(t, err, raft.ErrTooLarge)

		largest := c.propose(leader, strings.Repeat("x", 1<<20))
		empty := c.propose(leader, "")
		require.Equal(t, largest.Index+1, empty.Index, "an empty command is a command")
		c.awaitApplied(strings.Repeat("x", 1<<20), "")

		c.network.Isolate(c.ids...)
		c.eventually(convergeTime, "an election", func() bool { return c.status(follower).Role == raft.PreCandidate })
		_, err = c.node(follower).Propose(t.Context(), []byte("during an election"))
		require.ErrorAs(t, err, &elsewhere)
		require.Empty(t, elsewhere.Leader)
		c.network.Heal()
	})
}

// A11: learners refuse commands, and removed members report their removal.
//
// Scenario A11.
func TestLearnersAndRemovedMembersTakeNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: mayBeRemoved})
		leader := c.leader()
		c.join("d")
		require.NoError(t, c.node(leader).AddLearner(timeoutContext(t), newMember("d")))
		c.eventually(convergeTime, "the learner follows", func() bool { return c.status("d").Leader == leader })
		for _, way := range []func(context.Context, *raft.Node) error{propose, proposeAsync} {
			err := way(t.Context(), c.node("d"))
			requireRefused(t, err)
			var elsewhere *raft.NotLeaderError
			require.ErrorAs(t, err, &elsewhere)
			require.Equal(t, raft.NotLeaderError{Leader: leader, Address: addressOf(leader)}, *elsewhere)
		}
		require.NoError(t, c.node(leader).RemoveMember(timeoutContext(t), "d"))
		c.awaitEnd("d")
		for _, way := range []func(context.Context, *raft.Node) error{propose, proposeAsync} {
			err := way(t.Context(), c.node("d"))
			requireRefused(t, err)
			require.ErrorIs(t, err, raft.ErrStopped)
			require.ErrorContains(t, err, raft.ErrRemoved.Error())
		}
		c.checkExit(c.members["d"])
		require.Empty(t, c.awaitEqual())
	})
}

// Scenario A11.
func TestQueueIsBoundedInBytes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const size = 1000
		c := startCluster(t, 3, clusterOptions{configure: func(config *raft.Config) {
			config.MaxCommandBytes, config.MaxPendingBytes, config.MaxUnappliedBytes = size, 100*(size+70), 1
		}})
		leader := c.leader()
		node := c.node(leader)
		c.disk(c.others(leader)[0]).stall()
		c.disk(c.others(leader)[1]).stall()
		command := func(i int) []byte { return fmt.Appendf(nil, "%0*d", size, i) }

		first := c.proposeLater(t.Context(), leader, "in the log") // beyond MaxUnappliedBytes: the rest is queued
		synctest.Wait()
		accepted := 0
		for i := range testenv.Size(1000, 10_000) {
			node.ProposeAsync(command(i), func(_ raft.Result, err error) {
				if err == nil {
					accepted++
					return
				}
				requireRefused(t, err)
				require.ErrorIs(t, err, raft.ErrOverloaded)
			})
		}
		synctest.Wait()

		short, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		began := time.Now()
		_, err := node.Propose(short, command(-1))
		requireRefused(t, err)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, 100*time.Millisecond, time.Since(began))
		waiting := c.proposeLater(t.Context(), leader, "patient")
		time.Sleep(100 * time.Millisecond)
		require.Empty(t, waiting)

		c.disk(c.others(leader)[0]).resume()
		c.disk(c.others(leader)[1]).resume()
		time.Sleep(time.Second)
		require.NoError(t, receive(t, first, "the first's outcome").err)
		require.NoError(t, receive(t, waiting, "the patient one's outcome").err)
		require.InDelta(t, 100, accepted, 1)
		applied := c.awaitEqual()
		require.Equal(t, "patient", applied[len(applied)-1])
		require.Len(t, applied, accepted+2)
	})
}

func TestContextEndsInTheQueue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: func(config *raft.Config) { config.MaxUnappliedBytes = 1 }})
		leader := c.leader()
		for _, id := range c.others(leader) {
			c.disk(id).stall()
		}
		first := c.proposeLater(t.Context(), leader, "in the log")
		synctest.Wait()
		before := c.proposeLater(t.Context(), leader, "before")
		synctest.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		leaves := c.proposeLater(ctx, leader, "leaves")
		synctest.Wait()
		after := c.proposeLater(t.Context(), leader, "after")
		synctest.Wait()
		cancel()
		err := receive(t, leaves, "the outcome").err
		requireRefused(t, err)
		require.ErrorIs(t, err, context.Canceled)
		_, err = c.node(leader).Propose(ctx, []byte("never starts"))
		requireRefused(t, err)
		require.ErrorIs(t, err, context.Canceled)

		for _, id := range c.others(leader) {
			c.disk(id).resume()
		}
		time.Sleep(time.Second)
		results := []raft.Result{receive(t, first, "first").result, receive(t, before, "before").result, receive(t, after, "after").result}
		require.Equal(t, []string{"1", "2", "3"}, []string{string(results[0].Response), string(results[1].Response), string(results[2].Response)})
		c.awaitApplied("in the log", "before", "after")
	})
}

func TestContextEndsAfterAcceptance(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		leader := c.leader()
		for _, id := range c.others(leader) {
			c.disk(id).stall()
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		_, err := c.node(leader).Propose(ctx, []byte("accepted"))
		unknown := requireUnknown(t, err)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, c.status(leader).LastIndex, unknown.Index)
		require.Equal(t, c.status(leader).Term, unknown.Term)
		for _, id := range c.others(leader) {
			c.disk(id).resume()
		}
		c.awaitApplied("accepted")
		require.Equal(t, unknown.Index, c.status(leader).AppliedIndex)
	})
}

func TestCausesOfContextsDoNotChangeTheClass(t *testing.T) {
	t.Parallel()
	causes := map[string]error{
		"unknown":  &raft.OutcomeUnknownError{Index: 1, Cause: context.Canceled},
		"refused":  fmt.Errorf("another call: %w", raft.ErrStopped),
		"applied":  &raft.ApplyError{Index: 1, Err: errors.New("what another command led to")},
		"anything": errors.New("the caller has changed its mind"),
	}
	for name, cause := range causes {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 3, clusterOptions{configure: func(config *raft.Config) { config.MaxUnappliedBytes = 1 }})
				leader := c.leader()
				for _, id := range c.others(leader) {
					c.disk(id).stall()
				}
				ctx, cancel := context.WithCancelCause(t.Context())
				accepted := c.proposeLater(ctx, leader, "accepted")
				synctest.Wait()
				queued := c.proposeLater(ctx, leader, "queued")
				synctest.Wait()
				cancel(cause)
				for _, err := range []error{receive(t, accepted, "its outcome").err, receive(t, queued, "its outcome").err} {
					require.ErrorIs(t, err, context.Canceled)
					require.ErrorContains(t, err, cause.Error())
					require.NotEqual(t, errors.Is(err, raft.ErrNotAccepted), errors.Is(err, raft.ErrOutcomeUnknown), "%v", err)
					var apply *raft.ApplyError
					require.False(t, errors.As(err, &apply), "%v", err)
					require.NotEqual(t, raft.CodeApply, raft.CodeOf(err))
				}
			})
		})
	}
}

func TestCommandMayBeReusedAfterTheCall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		leader := c.leader()
		var want []string
		buffer := make([]byte, 8)
		for i := range 100 {
			copy(buffer, fmt.Appendf(nil, "%08d", i))
			want = append(want, string(buffer))
			if i%2 == 0 {
				_, err := c.node(leader).Propose(t.Context(), buffer)
				require.NoError(t, err)
			} else {
				c.node(leader).ProposeAsync(buffer, nil)
			}
			clear(buffer)
		}
		c.awaitApplied(want...)
	})
}

func TestNoErrorIsOfBothClasses(t *testing.T) {
	base := []error{
		raft.ErrNotAccepted, raft.ErrNotLeader, raft.ErrOverloaded, raft.ErrTooLarge, raft.ErrStopped, raft.ErrUnreachable,
		raft.ErrOutcomeUnknown, context.Canceled, errDisk, raft.ErrConfig, raft.ErrUnsupported, nil,
		&raft.NotLeaderError{Leader: "a", Address: "there"},
		&raft.RemoteError{Peer: "b", Code: raft.CodeOverloaded}, &raft.RemoteError{Peer: "b", Code: raft.CodeOutcomeUnknown},
	}
	refused := base[:6]
	for _, err := range append(refused[:6:6], base[12], base[13]) {
		requireRefused(t, err)
	}
	for _, cause := range base {
		causes := []error{cause, fmt.Errorf("wrapped: %w", cause), errors.Join(cause, errDisk), &raft.OutcomeUnknownError{Cause: cause},
			&raft.ApplyError{Err: cause}}
		for _, cause := range causes {
			requireUnknown(t, &raft.OutcomeUnknownError{Index: 1, Term: 2, Cause: cause})
			requireUnknown(t, fmt.Errorf("on the way: %w", &raft.OutcomeUnknownError{Cause: cause}))
			applied := &raft.ApplyError{Index: 1, Err: cause}
			require.NotErrorIs(t, applied, raft.ErrNotAccepted, "%v", cause)
			require.NotErrorIs(t, applied, raft.ErrOutcomeUnknown, "%v", cause)
			require.NotEmpty(t, applied.Error())
		}
	}
	for code := raft.CodeOK; code <= raft.CodeInvalidMessage; code++ {
		err := &raft.RemoteError{Peer: "b", Code: code, Message: "no"}
		require.False(t, errors.Is(err, raft.ErrNotAccepted) && errors.Is(err, raft.ErrOutcomeUnknown), "code %d", code)
	}
}
