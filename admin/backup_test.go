package admin

import (
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

type hookedWriter struct {
	http.ResponseWriter
	hook func()
}

func (w hookedWriter) Write(p []byte) (int, error) {
	w.hook()
	return w.ResponseWriter.Write(p)
}

func (w hookedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func TestBackupThatFailsHalfwayBreaksTheResponse(t *testing.T) {
	withLeader(t, Options{AllowChanges: true}, func(t *testing.T, s servedNode) {
		recovering := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w = hookedWriter{w, func() { assert.NoError(t, s.node.Stop(t.Context())) }}
			assert.PanicsWithValue(t, http.ErrAbortHandler, func() { s.ServeHTTP(w, r) })
		})}
		response, err := pipeClient(t, recovering).Post("http://pipe:1/backup", "", nil)
		require.NoError(t, err)
		defer response.Body.Close()
		_, err = io.ReadAll(response.Body)
		assert.ErrorIs(t, err, io.ErrUnexpectedEOF)
		expect(t, s, 503, "POST /backup")
	})
}

func TestBackupsAndSummaryFollowTheClustersHealth(t *testing.T) {
	withThreeNodes(t, func(t *testing.T, all map[raft.NodeID]servedNode) {
		assert.Contains(t, expect(t, all["b"], 200, "GET /summary"), `"state":"healthy"`)
		time.Sleep(compareInterval)
		assert.Contains(t, expect(t, all["b"], 200, "GET /summary"), `"state":"degraded"`)
		expect(t, all["c"], 409, "POST /backup?stale")
		expect(t, all["c"], 200, "POST /backup?diverged&stale=false")
		require.NoError(t, all["c"].node.Stop(t.Context()))
		require.NoError(t, all["b"].node.Stop(t.Context()))
		expect(t, all["a"], 503, "POST /backup?stale=false")
		expect(t, all["a"], 200, "POST /backup")
		assert.Contains(t, expect(t, all["a"], 200, "GET /summary"), `"state":"down"`)
	})
}
