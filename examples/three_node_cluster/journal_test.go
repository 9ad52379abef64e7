package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestCompare(t *testing.T) {
	ids := []raft.NodeID{"node1", "node2", "node3"}
	journals := func(second ...string) map[raft.NodeID][]string {
		return map[raft.NodeID][]string{"node1": {"x", "y"}, "node2": second, "node3": {"x", "y"}}
	}
	require.NoError(t, compare(journals("x", "y"), ids, []string{"x"}))
	require.ErrorContains(t, compare(journals("x"), ids, nil), `node1 has applied ["x" "y"], node2 ["x"]`)
	require.ErrorContains(t, compare(journals("y", "x"), ids, nil), "node2")
	require.ErrorContains(t, compare(journals("x", "y"), ids, []string{"z"}), `"z" was acknowledged once and applied 0 times`)
}

func TestJournalSurvivesASnapshot(t *testing.T) {
	for _, lines := range [][]string{nil, {"x"}, {"x", "y"}} {
		var from, to journal
		for i, line := range lines {
			response, err := from.Apply([]byte(line))
			require.NoError(t, err)
			require.Equal(t, string(rune('1'+i)), string(response))
		}
		snapshot, err := from.Snapshot()
		require.NoError(t, err)
		to.Apply([]byte("z"))
		require.NoError(t, to.Restore(snapshot))
		require.Equal(t, lines, to.all())
	}
}
