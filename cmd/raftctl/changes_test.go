package main

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/admin"
)

func TestTokenForOneEndpointIsEnough(t *testing.T) {
	for _, status := range []int{http.StatusUnauthorized, http.StatusForbidden} {
		inBubble(t, func(t *testing.T, s *shell) {
			handler := admin.Handler(s.start("a", false), admin.Options{AllowChanges: true})
			clear(s.env)
			s.serve(func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get("Authorization") != "Bearer "+r.URL.Path {
					http.Error(w, "not for you", status)
					return
				}
				handler.ServeHTTP(w, r)
			})
			s.run("backup f", exitFailed, "not for you")
			for _, c := range []struct{ token, line, want string }{
				{"/backup", "backup f", "^The backup is whole.*from a, and has every"},
				{"/snapshot", "snapshot", "^The newest snapshot of a"},
				{"/cluster", "members", "a +a:1"},
				{"/events", "events", "snapshot taken"},
			} {
				s.env["RAFTCTL_TOKEN"] = c.token
				s.run(c.line, 0, c.want)
			}
			s.run("promote a", exitFailed, "not for you")
			s.run("members -addr pipe:2/raft,pipe:1/raft", 0, "no status from pipe:2: .*not for you")
		})
	}
}

func TestApplicationThatDeniesItsStatusGetsNoChange(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			require.Equal(t, "/status", r.URL.Path)
			w.WriteHeader(http.StatusForbidden)
		})}
		go server.Serve(s.pipes.Listen("pipe:1"))
		defer server.Close()
		s.env["RAFTCTL_TOKEN"] = "secret"
		s.run("snapshot -addr pipe:1", exitFailed, "the change is not sent")
	})
}
