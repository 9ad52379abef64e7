package calls_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Followers forward commands, with and without sessions.

// A proposal on a follower gives the same results as on the leader.
func TestForwardedProposals(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		refusal := errors.New("no such account")
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.Forwarding, Machine: func(id raft.NodeID) raft.StateMachine {
			return &fixture.Recorder{Before: func(command string) error {
				if command == "refused" {
					return refusal
				}
				if id != "a" { // the leader, whose answer is there long before
					time.Sleep(time.Second)
				}
				return nil
			}}
		}})
		c.MakeLeader("a")
		for _, id := range c.Others("a") {
			result := c.Propose(id, "from "+string(id))
			require.Contains(t, c.Applied(id), "from "+string(id), "it is applied here")
			require.NotZero(t, result.Term)
			require.NotEmpty(t, result.Response)

			refused, err := c.Node(id).Propose(t.Context(), []byte("refused"))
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

// loseAnswers drops the responses to forwarded calls until stop is called.
func loseAnswers(c *fixture.Cluster) (stop func()) {
	c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
		_, answer := fixture.ForwardedAnswerIn(message)
		return raft.Verdict{Drop: answer}
	})
	return func() { c.Network.Intercept(nil) }
}

// A session has the limits of the leader that opened it, whichever member it is used on. A dropped reply gives the
// same error on a follower as on the leader.
//
// Scenario CS3.
func TestFollowersSessionHasTheLeadersLimits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.Forwarding, Each: func(id raft.NodeID, config *raft.Config) {
			config.MaxSessions = map[raft.NodeID]int{"a": 1, "b": 1, "c": 3}[id]
			config.SessionReplyBytes = map[raft.NodeID]int{"a": 1 << 20, "b": 1 << 20, "c": 1}[id]
		}})
		c.MakeLeader("c")
		for _, id := range []raft.NodeID{"a", "b"} {
			one, two := c.Session(id), c.Session(id)
			first, err := one.Propose(t.Context(), []byte("one of "+string(id)))
			require.NoError(t, err)
			require.Contains(t, c.Applied(id), "one of "+string(id))
			_, err = two.Propose(t.Context(), []byte("two of "+string(id)))
			require.NoError(t, err)
			place := raft.SessionPlace{Session: one.ID(), Sequence: 1, FirstAwaited: 1}
			again, err := c.Node(id).ProposeInSession(t.Context(), place, []byte("again"))
			require.ErrorIs(t, err, raft.ErrReplyDropped)
			require.NotErrorIs(t, err, raft.ErrNotAccepted)
			require.Equal(t, raft.Result{Index: first.Index, Term: first.Term}, again)
			require.NoError(t, c.Node(id).CloseSession(t.Context(), one.ID()))
		}
		c.AwaitApplied("one of a", "two of a", "one of b", "two of b")
	})
}

// A follower's command is executed, the response is lost, and the session expires. That command has an unknown
// outcome, and the next one is refused.
//
// Scenario CS4.
func TestFollowersSessionExpires(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: func(config *raft.Config) {
			fixture.Forwarding(config)
			config.MaxSessions = 1
		}})
		leader := c.Leader()
		s := c.Session(c.Others(leader)[0])
		stop := loseAnswers(c)
		pending := fixture.InSession(t.Context(), s, "first")
		synctest.Wait()
		c.Session(leader)
		stop()
		time.Sleep(20 * electionTimeout)
		unknown := fixture.RequireUnknown(t, fixture.Receive(t, pending, "the outcome").Err)
		require.ErrorIs(t, unknown, raft.ErrSessionExpired)
		require.Zero(t, unknown.Index)
		_, err := s.Propose(t.Context(), []byte("second"))
		require.ErrorIs(t, err, raft.ErrSessionExpired)
		fixture.RequireRefused(t, err)
		c.AwaitApplied("first")
	})
}

// A session on a learner waits until a leader is known, and retries a dead leader at most once per heartbeat.
//
// Scenario A2.
func TestFollowersSessionWaitsForALeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.Forwarding})
		leader := c.Leader()
		c.Join("d")
		require.NoError(t, c.Node(leader).AddLearner(t.Context(), fixture.Member("d")))
		c.Eventually(convergeTime, "the learner follows", func() bool { return c.Status("d").Leader == leader })
		s := c.Session("d")
		asked := c.CountForwarded(raft.ForwardSessionCommand)
		away := c.Others(leader)[0]
		c.Kill(leader)
		c.Network.Isolate(away)
		pending := fixture.InSession(t.Context(), s, "command")
		time.Sleep(10 * electionTimeout)
		require.Empty(t, pending)
		require.NotZero(t, asked.Load(), "the learner does not know that the leader is gone")
		require.LessOrEqual(t, asked.Load(), int64(1+10*electionTimeout/heartbeat), "once for each heartbeat at most")
		c.Network.Heal()
		require.NoError(t, c.AwaitOutcome(pending).Err)
		c.Start(leader)
		c.AwaitApplied("command")
	})
}

// A proposal outside a session is forwarded once, whatever its outcome, even if the network duplicates requests.
//
// Scenario A1.
func TestProposalsAreForwardedOnce(t *testing.T) {
	t.Parallel()
	for name, injectFault := range map[string]func(c *fixture.Cluster, leader raft.NodeID) (want error){
		"well": func(c *fixture.Cluster, _ raft.NodeID) error {
			c.Network.Duplicate("", "", 1)
			return nil
		},
		"deaf": func(c *fixture.Cluster, leader raft.NodeID) error {
			c.Network.Cut("", leader)
			return raft.ErrOutcomeUnknown
		},
		"gone": func(c *fixture.Cluster, leader raft.NodeID) error {
			c.Kill(leader)
			return raft.ErrUnreachable
		},
		"no leader any more": func(c *fixture.Cluster, leader raft.NodeID) error {
			c.Network.Cut("", leader)
			time.Sleep(electionTimeout * 9 / 10) // until just before it steps down
			return raft.ErrOutcomeUnknown
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.Forwarding})
				leader := c.Leader()
				follower := c.Others(leader)[0]
				asked := c.CountForwarded(raft.ForwardPropose)
				want := injectFault(c, leader)
				ctx, cancel := context.WithTimeout(t.Context(), 2*electionTimeout)
				defer cancel()
				_, err := c.Node(follower).Propose(ctx, []byte("once"))
				require.ErrorIs(t, err, want)
				require.EqualValues(t, 1, asked.Load())
				c.Network.Heal()
				c.Network.Duplicate("", "", 0)
				if !c.IsRunning(leader) {
					c.Start(leader)
				}
				c.Propose(c.Leader(), "after")
				once := 0
				for _, command := range c.AwaitEqual() {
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
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.Forwarding, Each: func(id raft.NodeID, config *raft.Config) {
			if id == "a" {
				config.MaxCommandBytes = 10
			}
		}})
		c.MakeLeader("a")
		before := c.Status("a").LastIndex
		s := c.Session("b")
		_, err := c.Node("b").Propose(t.Context(), []byte("more than ten bytes"))
		require.ErrorIs(t, err, raft.ErrTooLarge)
		fixture.RequireRefused(t, err)
		_, err = s.Propose(t.Context(), []byte("more than ten bytes"))
		require.ErrorIs(t, err, raft.ErrTooLarge)
		fixture.RequireRefused(t, err)

		var header raft.Header
		c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			if request, ok := fixture.ForwardedCallIn(message); ok {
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
			response, err := c.Node("a").HandleForward(t.Context(), &raft.ForwardRequest{Header: header, Kind: kind, Payload: []byte{0xc1}})
			if err == nil {
				require.Equal(t, raft.CodeInvalidMessage, response.Code, "kind %d", kind)
			} else {
				require.ErrorIs(t, err, raft.ErrUnsupported, "kind %d", kind)
			}
		}
		require.Equal(t, before+2, c.Status("a").LastIndex, "the session, and one command")
		c.AwaitApplied("ten bytes.")
	})
}

// A program opens a session as soon as its node runs. There is no leader yet, and with forwarding
// the call waits for one.
func TestSessionIsOpenedBeforeThereIsALeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 3, fixture.Options{Configure: func(config *raft.Config) { config.ForwardProposals = true }})
		c.Start(c.IDs...)
		for _, id := range c.IDs {
			_, err := c.Session(id).Propose(t.Context(), []byte(id))
			require.NoError(t, err)
		}
		c.AwaitApplied("a", "b", "c")
		c.Stop(c.IDs[1:]...)
		brief, cancel := context.WithTimeout(t.Context(), 10*electionTimeout)
		defer cancel()
		_, err := c.Node("a").OpenSession(brief)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

// The caller has no deadline, so the call ends because nothing shows that the leader serves it.
func TestForwardedCommandWhoseCallTimesOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.Forwarding})
		c.MakeLeader("a")
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			_, isAnswer := fixture.ForwardedAnswerIn(message)
			return raft.Verdict{Drop: isAnswer}
		})
		_, err := c.Node("b").Propose(t.Context(), []byte("arrived"))
		fixture.RequireUnknown(t, err)
		c.Network.Intercept(nil)
		c.AwaitApplied("arrived")
	})
}

// loseNext silently drops the next message of type M.
func loseNext[M any](c *fixture.Cluster) {
	var isLost atomic.Bool
	c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
		_, is := message.(M)
		return raft.Verdict{Drop: is && isLost.CompareAndSwap(false, true)}
	})
}

func TestSessionRetriesACallThatIsSilentlyLost(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(*fixture.Cluster){"request": loseNext[*raft.ForwardRequest], "answer": loseNext[*raft.ForwardResponse]} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.Forwarding})
				c.MakeLeader("a")
				ctx, cancel := context.WithTimeout(t.Context(), 3*11*electionTimeout)
				defer cancel()
				lose(c)
				session, err := c.Node("b").OpenSession(ctx)
				require.NoError(t, err)
				lose(c)
				_, err = session.Propose(ctx, []byte("once"))
				require.NoError(t, err)
				lose(c)
				require.NoError(t, session.Close(ctx))
				c.AwaitApplied("once")
			})
		})
	}
}

// The leader always has other commands to apply first. The others are as slow, so it does not hand over.
func TestSessionOutlastsALeaderThatIsAlwaysSlow(t *testing.T) {
	t.Parallel()
	for _, hasDeadline := range []bool{true, false} {
		t.Run(fmt.Sprint("deadline ", hasDeadline), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var isSlow atomic.Bool
				c := fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.Forwarding, Machine: func(raft.NodeID) raft.StateMachine {
					return &fixture.Recorder{Before: func(string) error {
						if isSlow.Load() {
							time.Sleep(12 * electionTimeout)
						}
						return nil
					}}
				}})
				c.MakeLeader("a")
				session, leader := c.Session("b"), c.Node("a")
				ctx, cancel := context.WithCancel(t.Context())
				defer time.AfterFunc(time.Hour, cancel).Stop()
				defer cancel()
				if hasDeadline {
					ctx, cancel = context.WithTimeout(ctx, time.Hour)
					defer cancel()
				}
				isSlow.Store(true)
				defer isSlow.Store(false)
				var load func(raft.Result, error)
				load = func(raft.Result, error) {
					if isSlow.Load() {
						leader.ProposeAsync([]byte("load"), load)
					}
				}
				before := c.Status("a")
				load(raft.Result{}, nil)
				load(raft.Result{}, nil)

				result, err := session.Propose(ctx, []byte("once"))
				require.NoError(t, err)
				require.Equal(t, before.Term, c.Status("b").Term, "the slow leader has answered")
				require.Equal(t, before.LastIndex+3, result.Index, "the first attempt was executed")
				require.Equal(t, "3", string(result.Response))
				isSlow.Store(false)
				_, err = leader.Propose(ctx, []byte("last"))
				require.NoError(t, err)
				require.NotContains(t, c.Applied("a")[3:], "once")
			})
		})
	}
}

// A leader that is gone was not slow, so its silence does not lengthen the next attempt.
func TestSessionWaitsNoLongerAfterLeadersThatAreGone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const losses = 5
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.Forwarding})
		c.MakeLeader("a")
		session := c.Session("b")
		var calls atomic.Int32
		lost := make(chan raft.NodeID, losses)
		c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			if _, is := fixture.ForwardedCallIn(message); !is || calls.Add(1) > losses {
				return raft.Verdict{}
			}
			lost <- to
			return raft.Verdict{Drop: true}
		})
		ctx, cancel := context.WithTimeout(t.Context(), losses*11*electionTimeout)
		defer cancel()
		outcome := make(chan error, 1)
		go func() {
			_, err := session.Propose(ctx, []byte("once"))
			outcome <- err
		}()
		for {
			select {
			case leader := <-lost:
				c.MakeLeader(map[raft.NodeID]raft.NodeID{"a": "c", "c": "a"}[leader])
			case err := <-outcome:
				require.NoError(t, err)
				require.EqualValues(t, losses+1, calls.Load())
				c.AwaitApplied("once")
				return
			}
		}
	})
}
