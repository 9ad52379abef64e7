package snapshots_test

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Calls whose own effect ends the leadership, the job or the node that they depend on.

// inJob makes a call with a context that is derived from that of a job of a.
func inJob(c *fixture.Cluster, call fixture.MemberCall) error {
	node, ended := c.Node("a"), make(chan error, 1)
	ctx, cancel := context.WithCancel(c.T.Context())
	defer cancel()
	c.Lead(ctx, "a", func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		select {
		case ended <- call(ctx, node):
		default:
		}
	})
	return <-ended
}

func TestCallThatEndsTheLeadershipSucceeds(t *testing.T) {
	t.Parallel()
	preferred := raft.Member{ID: "d", Address: fixture.AddressOf("d"), Role: raft.Voter, Priority: 1}
	swap := fixture.Changing(raft.MemberChange{Kind: raft.ChangeRemove, Member: fixture.Member("a")}, raft.MemberChange{Kind: raft.ChangeUpdate, Member: preferred})
	for name, call := range fixture.Sample(map[string]fixture.MemberCall{
		"transfer":           fixture.TransferringTo("b"),
		"transfer to any":    fixture.TransferringTo(""),
		"removal":            fixture.Removing("a"),
		"swap":               swap,
		"demotion":           fixture.Updating("a", raft.Learner, 0),
		"ensured demotion":   fixture.Ensuring(raft.Member{ID: "a", Role: raft.Learner}),
		"preferred voter":    fixture.AddingVoter(preferred),
		"ensured promotion":  fixture.Ensuring(preferred),
		"promotion":          fixture.Updating("d", raft.Voter, 1),
		"ensured preference": fixture.Ensuring(raft.Member{ID: "b", Role: raft.Voter, Priority: 1}),
	}, "transfer", "preferred voter", "ensured preference") {
		for where, invoke := range map[string]func(*fixture.Cluster) error{
			"on the leader": func(c *fixture.Cluster) error { return call(c.T.Context(), c.Node("a")) },
			"forwarded":     func(c *fixture.Cluster) error { return call(c.T.Context(), c.Node("c")) },
			"in a job":      func(c *fixture.Cluster) error { return inJob(c, call) },
		} {
			t.Run(name+", "+where, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := fixture.StartForwarders(t)
					time.Sleep(10 * electionTimeout) // a new leader ignores preferences
					for _, far := range []raft.NodeID{"b", "c"} {
						c.Network.Delay("a", far, heartbeat, heartbeat)
					}
					require.NoError(t, invoke(c))
					c.Eventually(convergeTime, "another leader", func() bool { return c.IsLeader("b") || c.IsLeader("c") || c.IsLeader("d") })
				})
			})
		}
	}
}

func TestStopInAJobHandsOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{})
		c.DelayAll(heartbeat / 10)
		require.NoError(t, inJob(c, func(ctx context.Context, n *raft.Node) error { return n.Stop(ctx) }))
		require.True(t, c.IsLeader("b") || c.IsLeader("c"))
	})
}

func TestRestoreInAJobSucceeds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, plainKind, fixture.Options{})
		c.DelayAll(heartbeat / 10)
		backup := c.backupOf(0, "restored")
		require.NoError(t, inJob(c.Cluster, func(ctx context.Context, n *raft.Node) error {
			_, err := n.Restore(ctx, bytes.NewReader(backup))
			return err
		}))
		c.AwaitApplied("restored")
	})
}

func TestJobStillCancelsItsTransfer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{})
		c.DelayAll(heartbeat)
		require.ErrorIs(t, inJob(c, func(ctx context.Context, n *raft.Node) error {
			ctx, cancel := context.WithCancel(ctx)
			defer time.AfterFunc(heartbeat/2, cancel).Stop()
			return n.TransferLeadership(ctx, "b")
		}), context.Canceled)
	})
}

func TestChangeThatRemovesEitherEndNeedsNoAnswer(t *testing.T) {
	t.Parallel()
	for _, id := range []raft.NodeID{"a", "b"} {
		synctest.Test(t, func(t *testing.T) {
			c := fixture.StartForwarders(t)
			c.Network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
				_, answers := fixture.ForwardedAnswerIn(message)
				return raft.Verdict{Drop: answers && from == "a"}
			})
			index, err := c.Node("b").ChangeMembers(t.Context(), 0, raft.MemberChange{Kind: raft.ChangeRemove, Member: fixture.Member(id)},
				raft.MemberChange{Kind: raft.ChangeUpdate, Member: raft.Member{ID: "d", Address: fixture.AddressOf("d"), Role: raft.Voter}})
			require.NoError(t, err)
			require.Equal(t, c.Status("c").ConfigurationIndex, index)
		})
	}
}

func TestTransferToAnyVoterAcceptsAThirdLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{})
		next := c.Status("a").Term + 1
		c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict { // a never hears that its successor leads
			beat, isBeat := message.(*raft.Heartbeat)
			entries, isAppend := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: to == "a" && (isBeat && beat.Term == next || isAppend && entries.Term == next)}
		})
		node, ended := c.Node("a"), make(chan error, 1)
		go func() { ended <- node.TransferLeadership(t.Context(), "") }()
		time.Sleep(heartbeat)
		successor, third := raft.NodeID("b"), raft.NodeID("c")
		if c.IsLeader(third) {
			successor, third = third, successor
		}
		require.NoError(t, c.Node(successor).TransferLeadership(t.Context(), third))
		require.NoError(t, <-ended)
	})
}
