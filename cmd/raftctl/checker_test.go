package main

import (
	"context"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
)

func (constantMachine) CheckBackup(context.Context, io.Reader) (raft.Index, error) { return 0, nil }

func TestReplaceStateNamesAMissingChecker(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		config := raft.Config{ID: "a", Address: "a:1", Peers: map[raft.NodeID]string{"a": "a:1"}, Storage: raft.NewMemoryStorage()}
		node, err := raft.NewNode(config, struct{ raft.StateMachine }{constantMachine{}}, s.network.Transport("a"))
		require.NoError(t, err)
		s.serve(admin.Handler(node, admin.Options{AllowRestore: true}).ServeHTTP)
		require.NoError(t, node.Start(t.Context()))
		defer node.Stop(context.Background())
		s.propose(node)
		s.writeBackup(100)
		s.run("replace-state f -yes", exitFailed, "add the method CheckBackup.*nothing is changed")
	})
}
