package raft_test

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// allRun reports whether every member answers, and runs this version of the application or a later one.
func allRun(ctx context.Context, node *raft.Node, version int) bool {
	members := node.ClusterStatus(ctx)
	for _, m := range members {
		if has, _ := strconv.Atoi(m.Status.ApplicationVersion); m.Err != nil || has < version {
			return false
		}
	}
	return len(members) > 0
}

func TestNewCommandIsHeldBackUntilAllMembersKnowIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, peers := raft.NewMemoryNetwork(), map[raft.NodeID]string{"a": "a", "b": "b"}
		start := func(id raft.NodeID, version string, storage raft.Storage) *raft.Node {
			config := raft.NewConfig(id, peers[id], peers)
			config.Storage, config.ApplicationVersion = storage, version
			node, err := raft.NewNode(config, new(counter), network.Transport(id))
			require.NoError(t, err)
			require.NoError(t, node.Start(t.Context()))
			t.Cleanup(func() { require.NoError(t, node.Stop(context.Background())) })
			return node
		}
		storage := raft.NewMemoryStorage()
		a, b := start("a", "2", raft.NewMemoryStorage()), start("b", "", storage)
		require.False(t, allRun(t.Context(), a, 2))
		require.NoError(t, b.Stop(t.Context()))
		require.False(t, allRun(t.Context(), a, 2))
		start("b", "2", storage)
		require.True(t, allRun(t.Context(), a, 2))
	})
}
