package admin

import (
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestBackupOfASplitStateNeedsTheFlag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, peers := raft.NewMemoryNetwork(), map[raft.NodeID]string{"a": "a:1", "b": "b:1"}
		var s servedNode
		for id, address := range peers {
			config := raft.Config{ID: id, Address: address, Peers: peers, Storage: raft.NewMemoryStorage()}
			node, err := raft.NewNode(config, checksumMachine{sum: uint64(id[0])}, network.Transport(id))
			require.NoError(t, err)
			require.NoError(t, node.Start(t.Context()))
			defer node.Stop(t.Context())
			s = servedNode{Handler: Handler(node, Options{AllowChanges: true}), node: node}
		}
		diverged := func() string {
			w := httptest.NewRecorder()
			s.ServeHTTP(w, httptest.NewRequest("POST", "/backup?diverged=true", nil))
			require.Equal(t, 200, w.Code)
			return w.Header().Get("Raft-Diverged")
		}
		time.Sleep(5 * time.Second)
		assert.Equal(t, "false", diverged())
		time.Sleep(75 * time.Second)
		assert.Regexp(t, `no majority agrees.*\?diverged=true`, expect(t, s, 409, "POST /backup"))
		assert.Equal(t, "true", diverged())
	})
}
