package raft_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// The leader of a restore holds calls while it campaigns again. It has no followers to choose from then.
func TestTransferIsRefusedWhileTheLeaderOfARestoreCampaigns(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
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
