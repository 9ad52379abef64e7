package members_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// What TransferLeadership returns if the successor was asked to campaign, and does not answer.

// whenAsked calls f when a leader asks its successor.
func whenAsked(c *fixture.Cluster, f func()) {
	c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
		if _, isAsked := message.(*raft.TimeoutNow); isAsked {
			f()
		}
		return raft.Verdict{}
	})
}

// Scenario T1.
func TestLeaderThatHearsNobodyDoesNotKnowHowItsTransferEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{})
		whenAsked(c, func() { c.Network.Cut("", "a") })
		err := c.Node("a").TransferLeadership(t.Context(), "b")
		require.True(t, c.IsLeader("b"))
		fixture.RequireUnknown(t, err)
		require.NotErrorIs(t, err, raft.ErrTransferFailed)
	})
}

// The successor asks for votes only once its disk works again.
//
// Scenario T1.
func TestSuccessorCannotWinAfterItsTransferHasFailed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{})
		time.Sleep(convergeTime)
		c.Disk("b").Stall()
		require.ErrorIs(t, c.Node("a").TransferLeadership(t.Context(), "b"), raft.ErrTransferFailed)
		require.Equal(t, raft.Candidate, c.Status("b").Role)
		c.Disk("b").Resume()
		time.Sleep(heartbeat)
		require.False(t, c.IsLeader("b"))
	})
}

// Scenario T1.
func TestRequestThatArrivesAfterItsTransferHasFailedIsIgnored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{})
		var request *raft.TimeoutNow
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			r, isAsked := message.(*raft.TimeoutNow)
			if isAsked {
				request = r
			}
			return raft.Verdict{Drop: isAsked}
		})
		require.ErrorIs(t, c.Node("a").TransferLeadership(t.Context(), "b"), raft.ErrTransferFailed)
		c.AwaitStored()
		response, err := c.Node("b").HandleTimeoutNow(t.Context(), request)
		require.NoError(t, err)
		require.False(t, response.Started)
		c.RequireStableLeader("a", convergeTime, "after the late request")
	})
}

func TestLeaderThatStopsDoesNotKnowHowItsTransferEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{})
		whenAsked(c, func() { c.Network.Cut("", "a") })
		time.AfterFunc(heartbeat, c.Members["a"].Kill)
		err := c.Node("a").TransferLeadership(t.Context(), "b")
		require.True(t, c.IsLeader("b"))
		fixture.RequireUnknown(t, err)
	})
}
