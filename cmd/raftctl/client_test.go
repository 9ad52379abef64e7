package main

import (
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCredentialsTravelOverTLS(t *testing.T) {
	s := newShell(t)
	server := httptest.NewTLSServer(asAdmin(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"leader":%q}`, r.Header.Get("Authorization"))
	}))
	defer server.Close()
	require.NoError(t, os.WriteFile("ca", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	s.env = map[string]string{"RAFTCTL_ADDR": server.URL, "RAFTCTL_USER": "a:b"}
	s.run("remove a", exitUnreachable, "certificate")
	s.run("status -cacert ca", 0, "Basic YTpi")
	s.env["RAFTCTL_TOKEN"] = "secret"
	s.run("status -cacert ca", 0, "Bearer secret")
	s.run("status -cert ca", exitUsage, "-key")
}

func TestApplicationIsNotMistakenForAnAdminHandler(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.serve(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"leader":"a"}`) })
		s.run("status", exitUnreachable, mountHint)
		s.run("events", exitUnreachable, mountHint)
		s.run("remove a", exitUsage, mountHint)
		s.serve(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, `{"error":"no such page"}`, http.StatusNotFound)
		})
		s.run("members", exitFailed, mountHint)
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
