package raft_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// The leader of a restore holds calls while it campaigns again. It has no followers to choose from then.
func TestTransferIsRefusedWhileTheLeaderOfARestoreCampaigns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, plainKind, clusterOptions{})
		p := c.pauseRestore(campaigning)
		for _, to := range []raft.NodeID{"b", "a", ""} {
			require.ErrorIs(t, c.node("a").TransferLeadership(timeoutContext(t), to), raft.ErrNotLeader)
		}
		p.resume()
		require.NoError(t, c.awaitOutcome(p.ended).err)
		c.requireLasting(backupCommand)
	})
}

// No call outlasts the restore, and none changes its outcome.
func TestEveryCallEndsDuringARestore(t *testing.T) {
	atSomeStages(t, clusterOptions{configure: forwardingAll}, func(t *testing.T, c *restorable, _ restoreStage, p pausedRestore) {
		ended := map[string]chan error{}
		for _, id := range []raft.NodeID{"a", "b"} {
			for _, waiting := range waitingCalls {
				if slices.Contains([]string{"AddVoter", "AddLearner", "ChangeMembers", "RemoveMember", "TransferLeadership"}, waiting.name) {
					continue // they have tests of their own
				}
				node, result, ctx := c.node(id), make(chan error, 1), timeoutContext(t)
				ended[waiting.name+" on "+string(id)] = result
				go func() { result <- waiting.call(ctx, node) }()
			}
		}
		synctest.Wait()
		p.resume()
		require.NoError(t, c.awaitOutcome(p.ended).err)
		for name, result := range ended {
			require.NotErrorIs(t, <-result, context.DeadlineExceeded, name)
		}
		c.awaitApplied(backupCommand)
	})
}

// A command that has waited finds its session ended, on whichever node it was proposed.
func TestSessionDoesNotReachAcrossARestore(t *testing.T) {
	t.Parallel()
	for _, stage := range []restoreStage{tryingState, committingDecision, campaigning} {
		synctest.Test(t, func(t *testing.T) {
			c := startRestorable(t, 3, durableKind, clusterOptions{configure: forwarding})
			sessions := []*raft.Session{c.session("a"), c.session("b")}
			p := c.pauseRestore(stage)
			var waiting []<-chan outcome
			for _, s := range sessions {
				waiting = append(waiting, inSession(t.Context(), s, "has waited"))
			}
			synctest.Wait()
			p.resume()
			require.NoError(t, c.awaitOutcome(p.ended).err)
			for _, ended := range waiting {
				require.ErrorIs(t, c.awaitOutcome(ended).err, raft.ErrSessionExpired)
			}
			c.requireLasting(backupCommand)
		})
	}
}

// The command is either refused, or applied to the new state.
func TestForwardedCommandMeetsARestore(t *testing.T) {
	atSomeStages(t, clusterOptions{configure: forwarding}, func(t *testing.T, c *restorable, stage restoreStage, p pausedRestore) {
		waiting := c.proposeLater(t.Context(), "b", "forwarded")
		synctest.Wait()
		p.resume()
		restored, o := c.awaitOutcome(p.ended), c.awaitOutcome(waiting)
		require.NoError(t, restored.err)
		if o.err == nil && stage > readingBackup {
			require.Greater(t, o.result.Index, restored.result.Index)
			c.awaitApplied(backupCommand, "forwarded")
			return
		}
		require.True(t, o.err == nil || errors.Is(o.err, raft.ErrNotAccepted), o.err)
		c.awaitApplied(backupCommand)
	})
}
