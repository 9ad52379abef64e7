package raft_test

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// Calls whose own effect ends the leadership, the job or the node that they depend on.

// inJob makes a call with a context that is derived from that of a job of a.
func (c *cluster) inJob(call memberCall) error {
	node, ended := c.node("a"), make(chan error, 1)
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	c.lead(ctx, "a", func(ctx context.Context) {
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
	preferred := raft.Member{ID: "d", Address: addressOf("d"), Role: raft.Voter, Priority: 1}
	swap := changing(raft.MemberChange{Kind: raft.ChangeRemove, Member: newMember("a")}, raft.MemberChange{Kind: raft.ChangeUpdate, Member: preferred})
	for name, call := range sample(map[string]memberCall{
		"transfer":           transferringTo("b"),
		"transfer to any":    transferringTo(""),
		"removal":            removing("a"),
		"swap":               swap,
		"demotion":           updating("a", raft.Learner, 0),
		"ensured demotion":   ensuring(raft.Member{ID: "a", Role: raft.Learner}),
		"preferred voter":    addingVoter(preferred),
		"ensured promotion":  ensuring(preferred),
		"promotion":          updating("d", raft.Voter, 1),
		"ensured preference": ensuring(raft.Member{ID: "b", Role: raft.Voter, Priority: 1}),
	}, "transfer", "preferred voter", "ensured preference") {
		for where, invoke := range map[string]func(*cluster) error{
			"on the leader": func(c *cluster) error { return call(c.t.Context(), c.node("a")) },
			"forwarded":     func(c *cluster) error { return call(c.t.Context(), c.node("c")) },
			"in a job":      func(c *cluster) error { return c.inJob(call) },
		} {
			t.Run(name+", "+where, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := startForwarders(t)
					time.Sleep(10 * electionTimeout) // a new leader ignores preferences
					for _, far := range []raft.NodeID{"b", "c"} {
						c.network.Delay("a", far, heartbeat, heartbeat)
					}
					require.NoError(t, invoke(c))
					c.eventually(convergeTime, "another leader", func() bool { return c.isLeader("b") || c.isLeader("c") || c.isLeader("d") })
				})
			})
		}
	}
}

func TestStopInAJobHandsOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, clusterOptions{})
		c.delayAll(heartbeat / 10)
		require.NoError(t, c.inJob(func(ctx context.Context, n *raft.Node) error { return n.Stop(ctx) }))
		require.True(t, c.isLeader("b") || c.isLeader("c"))
	})
}

func TestRestoreInAJobSucceeds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, plainKind, clusterOptions{})
		c.delayAll(heartbeat / 10)
		backup := c.backupOf(0, "restored")
		require.NoError(t, c.inJob(func(ctx context.Context, n *raft.Node) error {
			_, err := n.Restore(ctx, bytes.NewReader(backup))
			return err
		}))
		c.awaitApplied("restored")
	})
}

func TestJobStillCancelsItsTransfer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, clusterOptions{})
		c.delayAll(heartbeat)
		require.ErrorIs(t, c.inJob(func(ctx context.Context, n *raft.Node) error {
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
			c := startForwarders(t)
			c.network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
				_, answers := forwardedAnswerIn(message)
				return raft.Verdict{Drop: answers && from == "a"}
			})
			index, err := c.node("b").ChangeMembers(t.Context(), 0, raft.MemberChange{Kind: raft.ChangeRemove, Member: newMember(id)},
				raft.MemberChange{Kind: raft.ChangeUpdate, Member: raft.Member{ID: "d", Address: addressOf("d"), Role: raft.Voter}})
			require.NoError(t, err)
			require.Equal(t, c.status("c").ConfigurationIndex, index)
		})
	}
}

func TestTransferToAnyVoterAcceptsAThirdLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, clusterOptions{})
		next := c.status("a").Term + 1
		c.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict { // a never hears that its successor leads
			beat, isBeat := message.(*raft.Heartbeat)
			entries, isAppend := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: to == "a" && (isBeat && beat.Term == next || isAppend && entries.Term == next)}
		})
		node, ended := c.node("a"), make(chan error, 1)
		go func() { ended <- node.TransferLeadership(t.Context(), "") }()
		time.Sleep(heartbeat)
		successor, third := raft.NodeID("b"), raft.NodeID("c")
		if c.isLeader(third) {
			successor, third = third, successor
		}
		require.NoError(t, c.node(successor).TransferLeadership(t.Context(), third))
		require.NoError(t, <-ended)
	})
}
