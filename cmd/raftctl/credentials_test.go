package main

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/admin"
)

func TestCredentialsImplyTLSBeyondLoopback(t *testing.T) {
	for address, want := range map[string]string{
		"db1:8001/raft": "https://", "10.0.0.1:1": "https://", "localhost.test:1": "https://", "127.0.0.1.test:1": "https://", "127.0.0.1:1@db1": "https://",
		"localhost:1": "http://", "127.0.0.2:1/raft": "http://", "[::1]:1": "http://", ":1": "http://", "0.0.0.0:1": "http://",
		"http://db1:1": "", "https://localhost": "",
	} {
		for _, variable := range []string{"RAFTCTL_TOKEN", "RAFTCTL_USER"} {
			env := map[string]string{"RAFTCTL_ADDR": address, variable: "a:b"}
			bases, err := (&tool{getenv: func(name string) string { return env[name] }}).baseURLs()
			require.NoError(t, err)
			assert.Equal(t, []string{want + address}, bases)
		}
	}
}

func TestServerWithoutTLSGetsCredentialsOnlyIfThatIsTyped(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		var requests atomic.Int32
		s.serve(asAdmin(func(w http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			fmt.Fprintf(w, `{"leader":%q}`, r.Header.Get("Authorization"))
		}))
		s.serve(func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, "http://pipe:1/raft/status", http.StatusTemporaryRedirect)
		})
		s.run("status -addr a:b@pipe:1/raft", exitUnreachable, "begin the address with http://")
		s.env["RAFTCTL_TOKEN"] = "secret"
		s.run("status -addr pipe:1/raft", exitUnreachable, "begin the address with http://")
		s.run("status -addr http://pipe:2/raft", exitFailed, "redirects")
		require.Zero(t, requests.Load())
		s.run("status -addr http://pipe:1/raft", 0, "Bearer secret")
	})
}

func TestTokenOfTheHandlerIsAccepted(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		node := s.start("a", false)
		clear(s.env)
		s.serve(admin.Handler(node, admin.Options{AllowChanges: true, Token: "secret"}).ServeHTTP)
		s.run("backup f", exitFailed, `check \$RAFTCTL_TOKEN`)
		s.env["RAFTCTL_USER"] = "me:secret"
		s.run("snapshot", 0, "")
		s.env["RAFTCTL_TOKEN"] = "secret"
		s.run("backup f", 0, "")
		s.env["RAFTCTL_TOKEN"] = "\ufeffsecret\r"
		s.run("snapshot", 0, "")
		s.env["RAFTCTL_TOKEN"] = "\xff\xfesecret\r" // what a shell leaves of UTF-16
		s.run("snapshot", exitUsage, `\$RAFTCTL_TOKEN begins with the mark of UTF-16`)
	})
}
