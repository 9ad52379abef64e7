package main

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/examples/access"
)

func TestDemoMovesAReplicaAndLeavesNoFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var out strings.Builder
	require.NoError(t, runDemo(t.Context(), dir, access.Rules{}, &out))
	for _, line := range []string{"host4 has received", "host4 votes", "has 0 keys of group 1", "has 32 keys of group 2"} {
		require.Contains(t, out.String(), line)
	}
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
}
