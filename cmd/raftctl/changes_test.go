package main

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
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
				{"/backup", "backup f", "^The backup is intact.*from a, and has every"},
				{"/snapshot", "snapshot", "^The newest snapshot of a"},
				{"/cluster", "members", "a +a:1"},
				{"/events", "events", "snapshot taken"},
			} {
				s.env["RAFTCTL_TOKEN"] = c.token
				s.run(c.line, 0, c.want)
			}
			s.run("promote a", exitFailed, "not for you")
			s.run("members -addr http://pipe:2/raft,http://pipe:1/raft", 0, "no status from pipe:2: .*not for you")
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
		s.run("snapshot -addr http://pipe:1", exitFailed, "the change is not sent")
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

func TestUnansweredChangeIsNotSentAgain(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.serve(asAdmin(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"leader":"a\u001b\n"}`) }))
		s.serve(asAdmin(func(_ http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet {
				panic(http.ErrAbortHandler)
			}
		}))
		s.run("remove a", exitUnknown, "may still happen")
		s.serve(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
		s.env["RAFTCTL_ADDR"] = "pipe:3/raft,pipe:1/raft"
		s.run("status", 0, `Leader +a\\x1b\\n\n`)
		clear(s.env)
		s.serve(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		s.run("status -timeout 20ms", exitUnreachable, "timeout")
	})
}

func TestPromoteDoesNotMoveAMemberBack(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.start("b", true)
		a := s.start("a", false)
		s.run("add b b:1 -learner", 0, "b is a member")
		leader := admin.Handler(a, admin.Options{AllowChanges: true})
		s.serve(func(w http.ResponseWriter, r *http.Request) { // a follower that lags
			if r.URL.Path == "/status" {
				fmt.Fprint(w, `{"leader":"a","members":[{"id":"b","address":"old:1"}]}`)
			} else {
				leader.ServeHTTP(w, r)
			}
		})
		s.run("promote b", 0, "b is a voter")
		assert.Equal(t, "b:1", a.Status().Members[1].Address)
	})
}

func TestForcedRemovalEntersTheLog(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		a, _, c := s.startThree()
		require.NoError(t, c.Stop(t.Context()))
		time.Sleep(time.Second)
		s.run("remove b -force", exitUnknown, "may still happen")
		require.Len(t, a.Status().Members, 2)
	})
}

func TestPriorityAndMetadataAreCleared(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.startThree()
		s.run("add a a:1 -priority 010 -metadata x", 0, "")
		s.run("add a a:1", 0, "")
		s.run("status a", 0, `a at a:1, voter, priority 10, metadata "x"`)
		s.run("add a a:1 -priority 0", 0, "")
		s.run("status a", 0, `a at a:1, voter, metadata "x"`)
		s.run("add a a:1 -metadata=", 0, "")
		s.run("status a", 0, "a at a:1, voter\n")
	})
}
