package admin

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Middleware that guards /raft/backup must see every request that gets a backup.
func TestEndpointIsServedUnderOnePathOnly(t *testing.T) {
	withLeader(t, Options{AllowChanges: true}, func(t *testing.T, s servedNode) {
		for _, prefix := range []string{"/raft", "/raft/"} {
			h := http.StripPrefix(prefix, s)
			for _, request := range []string{"GET /raft/", "GET /raft/status", "POST /raft/backup", "GET http://localhost/raft/status"} {
				expect(t, h, 200, request)
			}
			for _, path := range []string{"/raft/backup/", "/raft/../backup", "/raft/metrics/%2e%2e/backup"} {
				assert.Contains(t, expect(t, h, 404, "POST "+path), `{"error":`)
			}
			for path, want := range map[string]string{
				"/raft/metrics/../backup": "/raft/backup", "/raft//backup?stale": "/raft/backup?stale", "/raft/./backup": "/raft/backup",
				"/raft/backup/.": "/raft/backup", "/raft//backup/": "/raft/backup/", "/raft//": "/raft/", "/raft/members//a%2Fb": "/raft/members/a%2Fb",
			} {
				assert.Equal(t, want, redirectOf(t, h, path))
			}
		}
		h := http.StripPrefix("/raft", s)
		expect(t, h, 404, "POST /raftbackup")
		expect(t, h, 404, "POST /raft%2Fbackup")
		assert.Equal(t, "/raft/", redirectOf(t, h, "/raft"))
		assert.Equal(t, "/backup", redirectOf(t, s, "http://localhost//backup"))
	})
}

// redirectOf returns where a client goes after it has posted to a target.
func redirectOf(t *testing.T, h http.Handler, target string) string {
	r, w := localRequest("POST", target, nil), httptest.NewRecorder()
	h.ServeHTTP(w, r)
	require.Equal(t, http.StatusTemporaryRedirect, w.Code, target)
	next, err := r.URL.Parse(w.Header().Get("Location"))
	require.NoError(t, err)
	return next.RequestURI()
}
