package calls_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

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

// Each answer takes longer than the first attempt may, because the leader always has other commands to apply first.
func TestSessionOutlastsALeaderThatIsAlwaysSlow(t *testing.T) {
	t.Parallel()
	for _, hasDeadline := range []bool{true, false} {
		t.Run(fmt.Sprint("deadline ", hasDeadline), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var isSlow atomic.Bool
				c := fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.Forwarding, Machine: func(id raft.NodeID) raft.StateMachine {
					return &fixture.Recorder{Before: func(string) error {
						if id == "a" && isSlow.Load() {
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
				last := c.Status("a").LastIndex
				load(raft.Result{}, nil)
				load(raft.Result{}, nil)

				result, err := session.Propose(ctx, []byte("once"))
				require.NoError(t, err)
				require.Equal(t, last+3, result.Index, "the first attempt was executed")
				require.Equal(t, "3", string(result.Response))
				require.NotContains(t, c.Applied("b")[3:], "once")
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
