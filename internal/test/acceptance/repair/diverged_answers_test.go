package repair_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

func requireNoAnswers(t *testing.T, n *raft.Node, advice string) {
	t.Helper()
	ctx, began := fixture.TimeoutContext(t), time.Now()
	refused := func(_ any, err error) {
		t.Helper()
		require.ErrorIs(t, err, raft.ErrDiverged)
		require.ErrorIs(t, err, raft.ErrNotAccepted)
		require.ErrorContains(t, err, advice)
	}
	for _, options := range []raft.ReadOptions{{}, {Retry: true}, {Level: raft.ReadConfirmed}, {Level: raft.ReadLocal}, {MaxStaleness: time.Hour}} {
		refused(n.Read(ctx, options))
	}
	refused(n.Propose(ctx, []byte("refused")))
	refused(n.Execute(ctx, []byte("refused")))
	refused(n.OpenSession(ctx))
	require.Less(t, time.Since(began), fixture.ElectionTimeout)
	require.Contains(t, n.Status().Causes, raft.CauseDiverged)
	require.Error(t, n.Status().Readiness(raft.ReadyOptions{WithoutLeader: true}).Err())
}

func TestDivergedMemberAnswersNothingAndStillVotes(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		change func(*raft.Config)
		advice string
	}{
		"same settings":  {func(*raft.Config) {}, "replace this member"},
		"new version":    {func(c *raft.Config) { c.ApplicationVersion = "2" }, "replace this member"},
		"no comparisons": {func(c *raft.Config) { c.ApplicationVersion, c.CompareInterval = "2", -1 }, "cannot be compared"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				isChanged := false
				c := fixture.StartCompared(t, 3, func(config *raft.Config) {
					if config.ForwardProposals = true; isChanged {
						test.change(config)
					}
				})
				c.InjectFlaw("c")
				requireNoAnswers(t, c.Node("c"), "replace this member")
				c.TakeSnapshot("c")
				isChanged = true
				c.Restart("c")
				time.Sleep(2 * fixture.CompareEvery)
				requireNoAnswers(t, c.Node("c"), test.advice)

				c.Stop("a")
				c.Eventually(time.Minute, "b leads", func() bool { return c.IsLeader("b") })
				c.Propose("b", "with the vote of c")
			})
		})
	}
}

func TestDivergedLeaderAnswersNothingUntilItAgreesAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		hasFlaw := map[raft.NodeID]*atomic.Bool{"a": {}, "b": {}, "c": {}}
		c := fixture.StartFilled(t, 3, fixture.Options{
			Configure: func(config *raft.Config) {
				fixture.Comparing(config)
				config.LeaseReads, config.ForwardProposals = true, true
			},
			Machine: func(id raft.NodeID) raft.StateMachine {
				return fixture.SummingDurable{DurableMachine: new(fixture.DurableMachine), HasFlaw: hasFlaw[id]}
			},
		})
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			_, isHandover := message.(*raft.TimeoutNow)
			return raft.Verdict{Drop: isHandover}
		})
		c.InjectFlaw("a")
		time.Sleep(fixture.ElectionTimeout)
		require.True(t, c.IsLeader("a"))
		for range 40 { // with and without a handover under way
			_, err := c.Node("a").ReadIndex(fixture.TimeoutContext(t))
			require.ErrorIs(t, err, raft.ErrDiverged)
			time.Sleep(fixture.Heartbeat)
		}
		_, err := c.Node("b").Propose(fixture.TimeoutContext(t), []byte("its result would be wrong"))
		require.ErrorIs(t, err, raft.ErrNotAccepted)
		require.NotErrorIs(t, err, raft.ErrDiverged, "b is sound")

		hasFlaw["a"].Store(false)
		c.Network.Intercept(nil)
		c.AwaitReady("a")
		_, err = c.Node("a").Read(fixture.TimeoutContext(t), raft.ReadOptions{Retry: true})
		require.NoError(t, err)
	})
}

func TestCommandThatWaitsOnALeaderWhichDivergesGetsNoResult(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCompared(t, 3, nil)
		_, err := c.Members["a"].Machine.Apply([]byte(fixture.Flaw))
		require.NoError(t, err)
		compared := make(chan struct{}, 1)
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			if call, ok := fixture.ForwardedCallIn(message); !ok || call.Kind != raft.ForwardChecksum {
				return raft.Verdict{}
			}
			select {
			case compared <- struct{}{}:
			default:
			}
			return raft.Verdict{Delay: fixture.Heartbeat}
		})
		<-compared
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			_, hasEntries := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: hasEntries}
		})
		_, err = c.Node("a").Propose(fixture.TimeoutContext(t), []byte("waits"))
		require.ErrorIs(t, err, raft.ErrOutcomeUnknown)
		require.ErrorIs(t, err, raft.ErrDiverged)
	})
}

// The lease ends by itself once a successor is asked to campaign. Here none is, because the followers lack the last entries.
func TestDivergedLeaderReadsNothingByItsLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCompared(t, 3, func(config *raft.Config) { config.LeaseReads = true })
		c.Network.Delay("", "", fixture.Heartbeat/4, fixture.Heartbeat/4)
		_, err := c.Members["a"].Machine.Apply([]byte(fixture.Flaw))
		require.NoError(t, err)
		mark := c.Status("a").LastIndex + 1
		c.Eventually(2*fixture.CompareEvery, "a comparison", func() bool { return c.Status("a").LastIndex == mark })
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			_, hasEntries := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: hasEntries}
		})
		c.ProposeLater(t.Context(), "a", "on no follower")
		c.Eventually(fixture.ElectionTimeout, "the finding", func() bool { return c.Differs("a") })
		_, err = c.Node("a").ReadIndex(fixture.TimeoutContext(t))
		require.ErrorIs(t, err, raft.ErrDiverged)
	})
}
