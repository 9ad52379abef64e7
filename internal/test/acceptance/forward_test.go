package raft_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// Followers forward commands, with and without sessions.

// A proposal on a follower gives the same results as on the leader.
func TestForwardedProposals(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		refusal := errors.New("no such account")
		c := startCluster(t, 3, clusterOptions{configure: forwarding, machine: func(id raft.NodeID) raft.StateMachine {
			return &recorder{before: func(command string) error {
				if command == "refused" {
					return refusal
				}
				if id != "a" { // the leader, whose answer is there long before
					time.Sleep(time.Second)
				}
				return nil
			}}
		}})
		c.makeLeader("a")
		for _, id := range c.others("a") {
			result := c.propose(id, "from "+string(id))
			require.Contains(t, c.applied(id), "from "+string(id), "it is applied here")
			require.NotZero(t, result.Term)
			require.NotEmpty(t, result.Response)

			refused, err := c.node(id).Propose(t.Context(), []byte("refused"))
			var apply *raft.ApplyError
			require.ErrorAs(t, err, &apply)
			require.Equal(t, result.Index+1, apply.Index)
			require.Equal(t, result.Index+1, refused.Index)
			require.EqualError(t, apply.Err, refusal.Error())
			require.NotErrorIs(t, err, raft.ErrNotAccepted)
			require.NotErrorIs(t, err, raft.ErrOutcomeUnknown)
		}
	})
}

// A1 with forwarding: an outcome has the same class as on the leader. If the call itself is lost, the error says
// whether it may have arrived.
//
// Scenario A1.
func TestForwardedOutcomes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: forwarding})
		a := c.leader()
		follower := c.others(a)[0]

		// The command arrives, and the answer does not.
		c.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			_, answer := forwardedAnswerIn(message)
			return raft.Verdict{Drop: answer}
		})
		timeout := errors.New("the caller gave up")
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Second, timeout)
		defer cancel()
		_, err := c.node(follower).Propose(ctx, []byte("arrived"))
		requireUnknown(t, err)
		require.ErrorIs(t, err, context.DeadlineExceeded, "as on the leader")
		require.ErrorIs(t, err, timeout)
		c.network.Intercept(nil)
		c.awaitApplied("arrived")

		// The leader is not there, and the follower does not know it yet.
		c.kill(a)
		_, err = c.node(follower).Propose(t.Context(), []byte("not handed over"))
		requireRefused(t, err)
		require.ErrorIs(t, err, raft.ErrUnreachable)
		c.start(a)
		c.propose(c.leader(), "after")
		c.awaitApplied("arrived", "after")
	})
}

// A2, A8 with forwarding: if the leader loses leadership, a forwarded proposal ends with an unknown outcome, and
// not with the result of the entry that overwrites it.
//
// Scenario A8.
func TestForwardedWaiterOfAnOverwrittenEntry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 5, clusterOptions{configure: forwarding})
		a := c.leader()
		follower, rest := c.others(a)[0], c.others(a)[1:]
		c.network.Partition([]raft.NodeID{a, follower}, rest)
		pending := c.proposeLater(context.Background(), follower, "a's")
		synctest.Wait()
		require.Empty(t, pending)
		b := c.leaderOf(rest...)
		first := c.propose(b, "b's")
		time.Sleep(electionTimeout)
		unknown := requireUnknown(t, receive(t, pending, "the outcome").err)
		require.LessOrEqual(t, unknown.Index, first.Index)
		require.Less(t, unknown.Term, first.Term)
		c.network.Heal()
		c.awaitApplied("b's")
	})
}

// A follower refuses a command that is too large, and all calls while it knows no leader.
//
// Scenario A11.
func TestNothingToForwardTo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: forwarding})
		a := c.leader()
		lonely := c.others(a)[0]
		_, err := c.node(lonely).Propose(t.Context(), slices.Repeat([]byte("x"), 2<<20))
		require.ErrorIs(t, err, raft.ErrTooLarge)
		c.network.Isolate(lonely)
		c.eventually(convergeTime, "no leader is known", func() bool { return c.status(lonely).Leader == "" })
		_, err = c.node(lonely).Propose(t.Context(), []byte("x"))
		require.ErrorIs(t, err, raft.ErrNotLeader)
		_, err = c.node(lonely).ReadIndex(t.Context())
		require.ErrorIs(t, err, raft.ErrNotLeader)
	})
}

// loseAnswers drops the responses to forwarded calls until stop is called.
func (c *cluster) loseAnswers() (stop func()) {
	c.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
		_, answer := forwardedAnswerIn(message)
		return raft.Verdict{Drop: answer}
	})
	return func() { c.network.Intercept(nil) }
}

// countForwarded counts the calls of a kind that are forwarded from now on.
func (c *cluster) countForwarded(kind raft.ForwardKind) *atomic.Int64 {
	count := new(atomic.Int64)
	c.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
		if request, ok := message.(*raft.ForwardRequest); ok && request.Kind == kind {
			count.Add(1)
		}
		return raft.Verdict{}
	})
	return count
}

// The leader executes a follower's command. Its response is lost, and so is that of the next leader. The session
// retries, and the client gets the reply of the single execution.
//
// Scenario CS1.
func TestFollowersSession(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: forwarding, machine: recorders(refuseNo)})
		leader := c.leader()
		follower, next := c.others(leader)[0], c.others(leader)[1]
		s := c.session(follower)
		stop := c.loseAnswers()
		increment, no := inSession(t.Context(), s, "increment"), inSession(t.Context(), s, "no")
		synctest.Wait()
		require.Equal(t, []string{"increment"}, c.applied(leader))
		c.makeLeader(next)
		time.Sleep(10 * electionTimeout) // until it is known that no answer comes
		require.Empty(t, increment)
		require.Empty(t, no)
		stop()
		time.Sleep(20 * electionTimeout)
		replied := receive(t, increment, "the reply")
		require.NoError(t, replied.err)
		require.Equal(t, "1", string(replied.result.Response))
		var refused *raft.ApplyError
		require.ErrorAs(t, receive(t, no, "the refusal").err, &refused)
		require.EqualError(t, refused.Err, errMachine.Error())

		require.NoError(t, s.Close(t.Context()))
		_, err := s.Propose(t.Context(), []byte("after"))
		require.ErrorIs(t, err, raft.ErrSessionExpired)
		requireRefused(t, err)
		require.NoError(t, s.Close(t.Context()), "it is closed")
		c.awaitApplied("increment")
	})
}

// A session has the limits of the leader that opened it, whichever member it is used on. A dropped reply gives the
// same error on a follower as on the leader.
//
// Scenario CS3.
func TestFollowersSessionHasTheLeadersLimits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: forwarding, each: func(id raft.NodeID, config *raft.Config) {
			config.MaxSessions = map[raft.NodeID]int{"a": 1, "b": 1, "c": 3}[id]
			config.SessionReplyBytes = map[raft.NodeID]int{"a": 1 << 20, "b": 1 << 20, "c": 1}[id]
		}})
		c.makeLeader("c")
		for _, id := range []raft.NodeID{"a", "b"} {
			one, two := c.session(id), c.session(id)
			first, err := one.Propose(t.Context(), []byte("one of "+string(id)))
			require.NoError(t, err)
			require.Contains(t, c.applied(id), "one of "+string(id))
			_, err = two.Propose(t.Context(), []byte("two of "+string(id)))
			require.NoError(t, err)
			place := raft.SessionPlace{Session: one.ID(), Sequence: 1, FirstAwaited: 1}
			again, err := c.node(id).ProposeInSession(t.Context(), place, []byte("again"))
			require.ErrorIs(t, err, raft.ErrReplyDropped)
			require.NotErrorIs(t, err, raft.ErrNotAccepted)
			require.Equal(t, raft.Result{Index: first.Index, Term: first.Term}, again)
			require.NoError(t, c.node(id).CloseSession(t.Context(), one.ID()))
		}
		c.awaitApplied("one of a", "two of a", "one of b", "two of b")
	})
}

// A follower's command is executed, the response is lost, and the session expires. That command has an unknown
// outcome, and the next one is refused.
//
// Scenario CS4.
func TestFollowersSessionExpires(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: func(config *raft.Config) {
			forwarding(config)
			config.MaxSessions = 1
		}})
		leader := c.leader()
		s := c.session(c.others(leader)[0])
		stop := c.loseAnswers()
		pending := inSession(t.Context(), s, "first")
		synctest.Wait()
		c.session(leader)
		stop()
		time.Sleep(20 * electionTimeout)
		unknown := requireUnknown(t, receive(t, pending, "the outcome").err)
		require.ErrorIs(t, unknown, raft.ErrSessionExpired)
		require.Zero(t, unknown.Index)
		_, err := s.Propose(t.Context(), []byte("second"))
		require.ErrorIs(t, err, raft.ErrSessionExpired)
		requireRefused(t, err)
		c.awaitApplied("first")
	})
}

// A session on a learner waits until a leader is known, and retries a dead leader at most once per heartbeat.
//
// Scenario A2.
func TestFollowersSessionWaitsForALeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: forwarding})
		leader := c.leader()
		c.join("d")
		require.NoError(t, c.node(leader).AddLearner(t.Context(), newMember("d")))
		c.eventually(convergeTime, "the learner follows", func() bool { return c.status("d").Leader == leader })
		s := c.session("d")
		asked := c.countForwarded(raft.ForwardSessionCommand)
		away := c.others(leader)[0]
		c.kill(leader)
		c.network.Isolate(away)
		pending := inSession(t.Context(), s, "command")
		time.Sleep(10 * electionTimeout)
		require.Empty(t, pending)
		require.NotZero(t, asked.Load(), "the learner does not know that the leader is gone")
		require.LessOrEqual(t, asked.Load(), int64(1+10*electionTimeout/heartbeat), "once for each heartbeat at most")
		c.network.Heal()
		require.NoError(t, c.awaitOutcome(pending).err)
		c.start(leader)
		c.awaitApplied("command")
	})
}

// A2 with forwarding: a call in a follower's session ends with its ctx or with the node, at any stage.
//
// Scenario A2.
func TestWaitsInFollowersSessionsEnd(t *testing.T) {
	t.Parallel()
	for name, injectFault := range map[string]func(c *cluster, leader, follower raft.NodeID){
		"no answer": func(c *cluster, _, _ raft.NodeID) { c.loseAnswers() },
		"no leader": func(c *cluster, _, follower raft.NodeID) {
			c.network.Isolate(follower)
			c.eventually(convergeTime, "no leader is known", func() bool { return c.status(follower).Leader == "" })
		},
		"a leader that is gone": func(c *cluster, leader, _ raft.NodeID) { c.kill(leader) },
		"not applied here": func(c *cluster, leader, follower raft.NodeID) {
			c.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
				_, append := message.(*raft.AppendEntries)
				return raft.Verdict{Drop: append && to == follower}
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 3, clusterOptions{configure: forwarding})
				leader := c.leader()
				follower := c.others(leader)[0]
				s, other := c.session(follower), c.session(follower)
				injectFault(c, leader, follower)
				ctx, cancel := context.WithTimeout(t.Context(), electionTimeout/4)
				defer cancel()
				brief, long := inSession(ctx, s, "brief"), inSession(context.Background(), s, "long")
				closed := make(chan error, 1)
				go func() { closed <- other.Close(ctx) }()
				time.Sleep(electionTimeout / 4)
				requireUnknownOrRefused(t, receive(t, brief, "the end with ctx").err)
				requireUnknownOrRefused(t, receive(t, closed, "the end with ctx"))
				require.Empty(t, long)
				c.stop(follower)
				requireUnknownOrRefused(t, receive(t, long, "the end with the node").err)
			})
		})
	}
}

// A8 with forwarding: the entry of a follower's session is overwritten. The client gets the result of its own
// command, which is executed once.
//
// Scenario A8.
func TestFollowersSessionWhoseEntryIsOverwritten(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 5, clusterOptions{configure: forwarding})
		a := c.leader()
		follower, rest := c.others(a)[0], c.others(a)[1:]
		s := c.session(follower)
		c.network.Partition([]raft.NodeID{a, follower}, rest)
		pending := inSession(t.Context(), s, "a's")
		synctest.Wait()
		require.Empty(t, pending)
		c.propose(c.leaderOf(rest...), "b's")
		time.Sleep(electionTimeout)
		require.Empty(t, pending)
		c.network.Heal()
		replied := c.awaitOutcome(pending)
		require.NoError(t, replied.err)
		require.Equal(t, "2", string(replied.result.Response))
		c.awaitApplied("b's", "a's")
	})
}

// A proposal outside a session is forwarded once, whatever its outcome, even if the network duplicates requests.
//
// Scenario A1.
func TestProposalsAreForwardedOnce(t *testing.T) {
	t.Parallel()
	for name, injectFault := range map[string]func(c *cluster, leader raft.NodeID) (want error){
		"well": func(c *cluster, _ raft.NodeID) error {
			c.network.Duplicate("", "", 1)
			return nil
		},
		"deaf": func(c *cluster, leader raft.NodeID) error {
			c.network.Cut("", leader)
			return raft.ErrOutcomeUnknown
		},
		"gone": func(c *cluster, leader raft.NodeID) error {
			c.kill(leader)
			return raft.ErrUnreachable
		},
		"no leader any more": func(c *cluster, leader raft.NodeID) error {
			c.network.Cut("", leader)
			time.Sleep(electionTimeout * 9 / 10) // until just before it steps down
			return raft.ErrOutcomeUnknown
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 3, clusterOptions{configure: forwarding})
				leader := c.leader()
				follower := c.others(leader)[0]
				asked := c.countForwarded(raft.ForwardPropose)
				want := injectFault(c, leader)
				ctx, cancel := context.WithTimeout(t.Context(), 2*electionTimeout)
				defer cancel()
				_, err := c.node(follower).Propose(ctx, []byte("once"))
				require.ErrorIs(t, err, want)
				require.EqualValues(t, 1, asked.Load())
				c.network.Heal()
				c.network.Duplicate("", "", 0)
				if !c.isRunning(leader) {
					c.start(leader)
				}
				c.propose(c.leader(), "after")
				once := 0
				for _, command := range c.awaitEqual() {
					if command == "once" {
						once++
					}
				}
				require.LessOrEqual(t, once, 1)
			})
		})
	}
}

// A leader applies its own limits to forwarded commands, and refuses malformed requests.
//
// Scenario A11.
func TestWhatALeaderDoesNotProposeForOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: forwarding, each: func(id raft.NodeID, config *raft.Config) {
			if id == "a" {
				config.MaxCommandBytes = 10
			}
		}})
		c.makeLeader("a")
		before := c.status("a").LastIndex
		s := c.session("b")
		_, err := c.node("b").Propose(t.Context(), []byte("more than ten bytes"))
		require.ErrorIs(t, err, raft.ErrTooLarge)
		requireRefused(t, err)
		_, err = s.Propose(t.Context(), []byte("more than ten bytes"))
		require.ErrorIs(t, err, raft.ErrTooLarge)
		requireRefused(t, err)

		var header raft.Header
		c.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			if request, ok := forwardedCallIn(message); ok {
				header = request.Header
			}
			return raft.Verdict{}
		})
		_, err = s.Propose(t.Context(), []byte("ten bytes."))
		require.NoError(t, err)
		for kind := range raft.ForwardKind(20) {
			if kind == raft.ForwardPropose || kind == raft.ForwardReadIndex || kind == raft.ForwardOpenSession {
				continue
			}
			response, err := c.node("a").HandleForward(t.Context(), &raft.ForwardRequest{Header: header, Kind: kind, Payload: []byte{0xc1}})
			if err == nil {
				require.Equal(t, raft.CodeInvalidMessage, response.Code, "kind %d", kind)
			} else {
				require.ErrorIs(t, err, raft.ErrUnsupported, "kind %d", kind)
			}
		}
		require.Equal(t, before+2, c.status("a").LastIndex, "the session, and one command")
		c.awaitApplied("ten bytes.")
	})
}

// A program opens a session as soon as its node runs. There is no leader yet, and with forwarding
// the call waits for one.
func TestSessionIsOpenedBeforeThereIsALeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, clusterOptions{configure: func(config *raft.Config) { config.ForwardProposals = true }})
		c.start(c.ids...)
		for _, id := range c.ids {
			_, err := c.session(id).Propose(t.Context(), []byte(id))
			require.NoError(t, err)
		}
		c.awaitApplied("a", "b", "c")
		c.stop(c.ids[1:]...)
		brief, cancel := context.WithTimeout(t.Context(), 10*electionTimeout)
		defer cancel()
		_, err := c.node("a").OpenSession(brief)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

// The caller has no deadline, so it is the call to the leader that times out.
func TestForwardedCommandWhoseCallTimesOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: forwarding})
		c.makeLeader("a")
		c.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			_, isAnswer := forwardedAnswerIn(message)
			return raft.Verdict{Drop: isAnswer}
		})
		_, err := c.node("b").Propose(t.Context(), []byte("arrived"))
		requireUnknown(t, err)
		c.network.Intercept(nil)
		c.awaitApplied("arrived")
	})
}
