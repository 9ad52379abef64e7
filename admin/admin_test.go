package admin

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestChangingAStatusDoesNotChangeTheNode(t *testing.T) {
	withLeader(t, Options{}, func(t *testing.T, s servedNode) {
		require.NoError(t, s.node.EnsureMember(t.Context(), raft.Member{ID: "a", Address: "a:1", Metadata: []byte("x")}))
		s.node.Status().Members[0].Metadata[0] = 'y'
		assert.Equal(t, "x", string(s.node.Status().Members[0].Metadata))
		require.NoError(t, s.node.Stop(t.Context()))
		s.node.Status().Members[0].Address = "changed"
		assert.NotContains(t, expect(t, s, 200, "GET /status"), "changed")
	})
}
