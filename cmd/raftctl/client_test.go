package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/errcode"
	"github.com/raft/raft/internal/test/testenv"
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
			{400, "<html><center>The plain HTTP request was sent to HTTPS port</center>", "Request: The plain .* with https://"},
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

func TestAdviceForAPortWithTLSThatIsNoAdminHandler(t *testing.T) {
	s, config := newShell(t), testenv.TLSConfig(t)
	key, err := x509.MarshalPKCS8PrivateKey(config.Certificates[0].PrivateKey)
	require.NoError(t, err)
	both := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: config.Certificates[0].Certificate[0]}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	require.NoError(t, os.WriteFile("pem", both, 0o600))

	port, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	peers := map[raft.NodeID]string{"a": port.Addr().String()}
	node, err := raft.NewNode(raft.Config{ID: "a", Address: peers["a"], Peers: peers, Storage: raft.NewMemoryStorage()}, constantMachine{},
		raft.NewTCPTransport(peers, time.Second, raft.WithListener(port), raft.WithTLS(config)))
	require.NoError(t, err)
	require.NoError(t, node.Start(t.Context()))
	defer node.Stop(t.Context())
	s.env["RAFTCTL_ADDR"] = peers["a"]
	s.run("status -cacert pem -cert pem -key pem", exitUnreachable, `not the Raft address\)`)
	s.run("status -cert pem -key pem", exitUnreachable, "check -cacert.*not the Raft address")
	s.run("status -cacert pem", exitUnreachable, "not the Raft address.*needs -cert and -key")

	proxy := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadRequest) }))
	proxy.TLS = &tls.Config{Certificates: config.Certificates}
	proxy.StartTLS()
	defer proxy.Close()
	s.run("status -cacert pem -addr "+proxy.URL, exitFailed, "check -cert and -key")
}

// A handler of version 0.4.0 sends no code, and a later one may send a new one.
func TestExitCodeOfARefusalNeedsNoKnownCode(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		for _, body := range []string{`{"error":"words"}`, `{"error":"words","code":"of_a_later_version"}`} {
			for status, want := range map[int]int{
				400: exitFailed, 401: exitFailed, 403: exitFailed, 404: exitFailed, 409: exitFailed, 421: exitUnhealthy,
				422: exitDamaged, 500: exitFailed, 501: exitFailed, 503: exitUnhealthy, 504: exitUnknown,
			} {
				clear(s.env)
				s.serve(asAdmin(func(w http.ResponseWriter, r *http.Request) {
					if r.Method == http.MethodGet {
						io.WriteString(w, `{"id":"a"}`)
					} else {
						http.Error(w, body, status)
					}
				}))
				s.run("remove b", want, "words")
			}
		}
	})
}

func TestRefusalsMatchTheSentinelsAndNameTheFlags(t *testing.T) {
	remove := request{method: http.MethodDelete, path: "/members/b"}
	for _, c := range []struct {
		request  request
		code     errcode.Code
		sentinel error
		advice   string
	}{
		{remove, errcode.NeedsForce, raft.ErrInvalidChange, "; to do it anyway, use -force"},
		{post("/members", nil), errcode.NeedsForce, raft.ErrInvalidChange, ""},
		{post("/members", nil), errcode.Witness, raft.ErrWitness, ""},
		{remove, errcode.ChangeInProgress, raft.ErrChangeInProgress, ""},
		{remove, errcode.NoLeader, raft.ErrNotLeader, ""},
		{post("/backup", nil), errcode.Stale, raft.ErrNotAccepted, "; accept that with -stale"},
		{post("/backup", nil), errcode.Diverged, raft.ErrDiverged, "; accept that with -diverged"},
		{post(restorePath, nil), errcode.Foreign, raft.ErrNotAccepted, "; accept that with -force"},
	} {
		w := httptest.NewRecorder()
		w.Header().Set("Raft-Admin", "1")
		http.Error(w, fmt.Sprintf(`{"error":"raft: words","code":%q,"advice":"for HTTP"}`, c.code), c.code.Status())
		response := w.Result()
		response.Request = httptest.NewRequest(c.request.method, "http://a:1", nil)
		err := c.request.refusal(response)
		require.EqualError(t, err, "a:1: words"+c.advice)
		require.ErrorIs(t, err, c.code)
		require.ErrorIs(t, err, c.sentinel)
	}
}
