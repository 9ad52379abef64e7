package main

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
)

// startThree starts three voters. a leads, and the order of the addresses is c, b, a.
func (s *shell) startThree() (a, b, c *raft.Node) {
	a, b, c = s.start("a", false), s.start("b", true), s.start("c", true)
	s.run("add b b:1", 0, "b is a member")
	s.run("member add c c:1", 0, "c is a member")
	time.Sleep(time.Second)
	return a, b, c
}

// edited serves a node, but replaces old by new in its responses and drops the header Raft-Current.
func edited(node *raft.Node, old, new string) http.HandlerFunc {
	handler := admin.Handler(node, admin.Options{AllowChanges: true})
	return func(w http.ResponseWriter, r *http.Request) {
		answer := httptest.NewRecorder()
		r.URL.RawQuery = "stale=true"
		handler.ServeHTTP(answer, r)
		maps.Copy(w.Header(), answer.Header())
		w.Header().Del("Raft-Current")
		w.Write(bytes.ReplaceAll(answer.Body.Bytes(), []byte(old), []byte(new)))
	}
}

func TestBackupHasEveryAcknowledgedWrite(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		a, b, c := s.startThree()
		s.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			_, isAppend := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: isAppend && to == "c"}
		})
		s.propose(a)
		s.serve(edited(c, `"fingerprint"`, `"unknown"`)) // as version 0.2.0
		covers := fmt.Sprint("covers entry ", a.Status().CommitIndex)
		s.run("backup f", 0, covers+".* from b, and has every")
		s.run("backup f -addr pipe:3/raft", exitUnhealthy, "with -stale")
		s.run("verify f", 0, covers)
		s.run("backup f -addr pipe:3/raft -stale --json", 0, `(?s)may be old.*"current":false`)

		s.serve(edited(b, `"refused"`, `"comparison":{"differing":["b"]},"refused"`))
		s.run("backup f -addr pipe:5/raft", exitFailed, "with -diverged")
		s.run("backup f -addr pipe:5/raft,pipe:1/raft", 0, "from a")
		s.run("backup f -addr pipe:5/raft -diverged", 0, "Warning: the state of b differs")
		s.run("members -addr pipe:5/raft", exitUnhealthy, "The state of b differs")
		s.run("status", exitUnhealthy, "b is not ready: state")

		s.network.Isolate("a") // all still name a as their leader
		require.NoError(t, b.Stop(t.Context()))
		s.run("backup f", 0, "(?s)knows no leader.*"+covers+".* may be old")
	})
}

func TestTwoClustersAmongTheAddresses(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.start("a", false)
		s.start("b", false)
		s.run("members", exitUnhealthy, `(?s)b +b:1.*a +a:1.*2 different clusters, \[b\] \[a\]`)
		s.run("backup f", exitUnhealthy, "different clusters")
		s.run("remove a", exitUnhealthy, "nothing is done")
	})
}

func TestStoppedAndFrozenNodesAreSkipped(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		_, b, c := s.startThree()
		require.NoError(t, c.Stop(t.Context()))
		s.serve(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		began := time.Now()
		require.NotContains(t, s.run("members", exitUnhealthy, "2 of 3 voters are ready. Start or reconnect c"), "recover")
		require.Less(t, time.Since(began), 3*time.Second)
		require.NotContains(t, s.run("members -addr pipe:3/raft", exitUnhealthy, "c has stopped"), "recover")
		s.run("status", 0, "Node +b")
		s.run("promote b -timeout 3", 0, "b is a voter")
		s.run("remove b", exitFailed, "use -force")
		require.NoError(t, b.Stop(t.Context()))
		time.Sleep(2 * time.Second)
		s.run("members", exitUnhealthy, "1 of 3 voters runs, 2 are needed")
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

func TestOrdinaryVariantsOfInput(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.startThree()
		s.env["RAFTCTL_ADDR"] = " pipe:1/raft/ pipe:2/raft,\r\n"
		for _, line := range []string{"status -o JSON", "status -ojson", "STATUS --json", "status --output=json -timeout 5"} {
			s.run(line, 0, `^{"id":"a"`)
		}
		s.run("status c", 0, "Node +c")
		s.run("status x", exitFailed, "no member")
		s.run("member list", 0, "c +c:1")
		s.run("version", 0, "^raftctl ")
		s.run("status -timeout soon", exitUsage, "such as 500ms")
		clear(s.env)
		s.serve(asAdmin(func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintf(w, `{"leader":%q}`, r.Header.Get("Authorization"))
		}))
		s.env["RAFTCTL_USER"] = ":b\n"
		s.run("status", 0, "Basic OmI=")
		s.env["RAFTCTL_TOKEN"] = "secret\r\n"
		s.run("status", 0, "Bearer secret\n")
	})
}

func TestRefusalsOfOtherServersKeepTheirText(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		for _, c := range []struct {
			status     int
			body, want string
		}{
			{403, "not on call", "not on call"},
			{400, "Client sent an HTTP request to an HTTPS server.", "with https://"},
			{400, "<html><center>No required SSL certificate was sent</center>", "Request: No required .* -cert"},
			{301, "", "to https://pipe:9/raft:"},
		} {
			clear(s.env)
			s.serve(func(w http.ResponseWriter, r *http.Request) {
				require.Equal(t, http.MethodGet, r.Method, "no change is sent")
				w.Header().Set("Location", "https://pipe:9/raft/status")
				w.WriteHeader(c.status)
				io.WriteString(w, c.body)
			})
			require.NotContains(t, s.run("snapshot", exitFailed, c.want), mountHint)
		}
	})
}

func TestEventsAreFollowedThroughMiddlewareThatCannotFlush(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		a := s.start("a", false)
		handler := admin.Handler(a, admin.Options{})
		s.serve(func(w http.ResponseWriter, r *http.Request) { handler.ServeHTTP(struct{ http.ResponseWriter }{w}, r) })
		time.AfterFunc(3*time.Second, func() { _, _ = a.TakeSnapshot(t.Context()) })
		time.AfterFunc(time.Minute, func() { _ = a.Stop(t.Context()) })
		require.Equal(t, 1, strings.Count(s.run("events --follow", exitUnreachable, "a  stopped"), "snapshot taken"))
	})
}
