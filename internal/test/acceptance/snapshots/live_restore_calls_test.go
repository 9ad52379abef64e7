package snapshots_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// The leader of a restore holds calls while it campaigns again. It has no followers to choose from then.
func TestTransferIsRefusedWhileTheLeaderOfARestoreCampaigns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, plainKind, fixture.Options{})
		p := c.pauseRestore(campaigning)
		for _, to := range []raft.NodeID{"b", "a", ""} {
			require.ErrorIs(t, c.Node("a").TransferLeadership(fixture.TimeoutContext(t), to), raft.ErrNotLeader)
		}
		p.resume()
		require.NoError(t, c.AwaitOutcome(p.ended).Err)
		requireLasting(c.Cluster, backupCommand)
	})
}

// No call outlasts the restore, and none changes its outcome.
func TestEveryCallEndsDuringARestore(t *testing.T) {
	atSomeStages(t, fixture.Options{Configure: fixture.ForwardingAll}, func(t *testing.T, c *restorable, _ restoreStage, p pausedRestore) {
		ended := map[string]chan error{}
		for _, id := range []raft.NodeID{"a", "b"} {
			for _, waiting := range fixture.WaitingCalls {
				if slices.Contains([]string{"AddVoter", "AddLearner", "ChangeMembers", "RemoveMember", "TransferLeadership"}, waiting.Name) {
					continue // they have tests of their own
				}
				node, result, ctx := c.Node(id), make(chan error, 1), fixture.TimeoutContext(t)
				ended[waiting.Name+" on "+string(id)] = result
				go func() { result <- waiting.Call(ctx, node) }()
			}
		}
		synctest.Wait()
		p.resume()
		require.NoError(t, c.AwaitOutcome(p.ended).Err)
		for name, result := range ended {
			require.NotErrorIs(t, <-result, context.DeadlineExceeded, name)
		}
		c.AwaitApplied(backupCommand)
	})
}

// A command that has waited finds its session ended, on whichever node it was proposed.
func TestSessionDoesNotReachAcrossARestore(t *testing.T) {
	t.Parallel()
	for _, stage := range []restoreStage{checkingBackup, committingDecision, campaigning} {
		synctest.Test(t, func(t *testing.T) {
			c := startRestorable(t, 3, durableKind, fixture.Options{Configure: fixture.Forwarding})
			sessions := []*raft.Session{c.Session("a"), c.Session("b")}
			p := c.pauseRestore(stage)
			var waiting []<-chan fixture.Outcome
			for _, s := range sessions {
				waiting = append(waiting, fixture.InSession(t.Context(), s, "has waited"))
			}
			synctest.Wait()
			p.resume()
			require.NoError(t, c.AwaitOutcome(p.ended).Err)
			for _, ended := range waiting {
				require.ErrorIs(t, c.AwaitOutcome(ended).Err, raft.ErrSessionExpired)
			}
			requireLasting(c.Cluster, backupCommand)
		})
	}
}

// The command is either refused, or applied to the new state.
func TestForwardedCommandMeetsARestore(t *testing.T) {
	atSomeStages(t, fixture.Options{Configure: fixture.Forwarding}, func(t *testing.T, c *restorable, stage restoreStage, p pausedRestore) {
		waiting := c.ProposeLater(t.Context(), "b", "forwarded")
		synctest.Wait()
		p.resume()
		restored, o := c.AwaitOutcome(p.ended), c.AwaitOutcome(waiting)
		require.NoError(t, restored.Err)
		if o.Err == nil && stage > readingBackup {
			require.Greater(t, o.Result.Index, restored.Result.Index)
			c.AwaitApplied(backupCommand, "forwarded")
			return
		}
		require.True(t, o.Err == nil || errors.Is(o.Err, raft.ErrNotAccepted), o.Err)
		c.AwaitApplied(backupCommand)
	})
}
