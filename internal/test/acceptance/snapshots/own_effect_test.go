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
