package main

import (
	"bytes"
	"fmt"
	"io"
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

func TestAddSaysThatAMemberHasNotAnswered(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.startThree()
		s.run("add c c:1", 0, "^c is a member at c:1.\n$")
		s.network.Isolate("c")
		require.NotContains(t, s.run("add c wrong:1 -addr pipe:1/raft", 0, "c has not answered at wrong:1 yet"), "is a member at")
	})
}

func TestHandlerThatCanNeitherClearNorForce(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		a := s.start("a", false)
		s.run("add a a:1 -metadata x", 0, "")
		handler := admin.Handler(a, admin.Options{AllowChanges: true})
		s.serve(asAdmin(func(w http.ResponseWriter, r *http.Request) { // as version 0.2.0
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			refusal := "raft: no working majority would be left; set Force to do it anyway"
			if bytes.Contains(body, []byte("clear_")) {
				refusal = `bad request: json: unknown field "clear_metadata"`
			} else if r.Method != http.MethodDelete {
				handler.ServeHTTP(w, r)
				return
			}
			http.Error(w, fmt.Sprintf(`{"error":%q}`, refusal), http.StatusBadRequest)
		}))
		s.run("add a a:1 -metadata= -priority 3 -addr pipe:2/raft", 0, "(?s)nothing is cleared.*too old.*a is a member")
		s.run("status", 0, `priority 3, metadata "x"`)
		s.run("remove a -force -addr pipe:2/raft", exitFailed, "would be left; the node is too old to force")
		s.run("add a a:1 -metadata=", 0, "^a is a member") // by the second address
		s.run("status", 0, "priority 3\n")
	})
}
