package admin

import (
	"context"
	"encoding/base64"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

const elsewhere = "192.0.2.1:1234"

// from gives the requests to a handler another RemoteAddr.
func from(remote string, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.RemoteAddr = remote
		h.ServeHTTP(w, r)
	})
}

func password(user, secret string) string {
	return "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+secret))
}

func guarded(o Options) http.Handler {
	o.AllowChanges = true
	return o.guard(view(func(context.Context) any { return nil }))
}

// withBothHandlers runs a test on the handler of a node, and on that of a host with group 1.
func withBothHandlers(t *testing.T, options Options, test func(t *testing.T, h http.Handler, prefix string)) {
	options.AllowChanges, options.AllowRestore = true, true
	withLeader(t, options, func(t *testing.T, s servedNode) { test(t, s, "") })
	synctest.Test(t, func(t *testing.T) {
		host, err := raft.NewHost(raft.HostConfig{
			ID: "a", Address: "a:1", DataDir: t.TempDir(), SegmentBytes: 64 << 10,
			Open: func(raft.GroupID, bool, *raft.Config) (raft.StateMachine, error) { return megabyteMachine{}, nil },
		}, raft.NewMemoryNetwork().Transport("a"))
		require.NoError(t, err)
		h := HostHandler(host, options)
		require.NoError(t, host.Start(t.Context()))
		defer host.Stop(context.Background())
		node, err := host.Create(t.Context(), 1, map[raft.NodeID]string{"a": "a:1"})
		require.NoError(t, err)
		_, err = node.Execute(t.Context(), []byte("x"))
		require.NoError(t, err)
		test(t, h, "/groups/1")
	})
}

func TestStrangersOnlyReadByDefault(t *testing.T) {
	withBothHandlers(t, Options{}, func(t *testing.T, h http.Handler, prefix string) {
		for _, path := range []string{"/backup", "/restore", "/found", "/members", "/snapshot", "/transfer", "/actions/x", "/drain", "/stop"} {
			assert.Contains(t, expect(t, from(elsewhere, h), 403, "POST "+prefix+path), "admin.Options.Token")
		}
		expect(t, from(elsewhere, h), 403, "DELETE "+prefix+"/members/a")
		expect(t, from(elsewhere, h), 200, "GET "+prefix+"/status")
		expect(t, h, 200, "POST "+prefix+"/backup")
	})
}

func TestWhoIsLocal(t *testing.T) {
	h := guarded(Options{})
	for _, remote := range []string{"127.0.0.1:1", "127.9.9.9:1", "[::1]:1", "[::ffff:127.0.0.1]:1"} {
		expect(t, from(remote, h), 200, "POST /")
	}
	for _, remote := range []string{"", "@", "pipe", "localhost:1", "127.0.0.1", "0.0.0.0:1", "10.0.0.1:1", "[fe80::1%lo]:1"} {
		expect(t, from(remote, h), 403, "POST /")
	}
	for _, header := range []string{"Forwarded: for=127.0.0.1", "X-Forwarded-For: 127.0.0.1", "X-Forwarded-For: ", "X-Real-IP: ::1", "Via: 1.1 proxy"} {
		assert.Contains(t, expect(t, h, 403, "POST /", header), "through a proxy")
		expect(t, guarded(Options{Authenticated: true}), 200, "POST /", header)
	}
	expect(t, from(elsewhere, guarded(Options{Authenticated: true})), 200, "POST /")

	named := guarded(Options{Hosts: []string{"db.test", "localhost"}})
	assert.Contains(t, expect(t, named, 403, "POST http://db.test/"), "public name")
	expect(t, named, 200, "POST http://localhost/")

	overUnix := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		from("@", h).ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, &net.UnixAddr{Net: "unix"})))
	})
	expect(t, overUnix, 200, "POST /")
	expect(t, overUnix, 403, "POST /", "X-Forwarded-For: 192.0.2.1")
}

func TestTokenGuardsAllButTheProbes(t *testing.T) {
	withBothHandlers(t, Options{Token: "secret\n"}, func(t *testing.T, h http.Handler, prefix string) {
		for _, request := range []string{
			"GET /", "GET /metrics", "GET /events", "GET /nothing", "GET /healthz/../status", "GET /groups/1/readyz", "POST /healthz",
			"GET " + prefix + "/status", "POST " + prefix + "/backup", "POST " + prefix + "/restore",
		} {
			assert.NotContains(t, expect(t, h, 401, request), "secret")
		}
		far := from(elsewhere, h)
		expect(t, http.StripPrefix("/raft", far), 200, "GET /raft/healthz")
		expect(t, http.StripPrefix("/raft/", far), 200, "HEAD /raft/readyz")
		expect(t, far, 200, "GET /status", password("anybody", "secret"))
		expect(t, far, 200, "POST "+prefix+"/backup", "Authorization: Bearer secret", "X-Forwarded-For: 192.0.2.2")
	})
}

func TestOnlyTheWholeTokenCounts(t *testing.T) {
	h := guarded(Options{Token: "secret", Authenticated: true})
	for _, header := range []string{"Authorization: Bearer secre", "Authorization: Bearer secrets", "Authorization: secret", password("secret", "")} {
		expect(t, h, 401, "GET /", header)
	}
	expect(t, h, 200, "GET /", "Authorization: bearer  secret")
	expect(t, guarded(Options{Token: "\n"}), 401, "GET /", password("", ""))

	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
	assert.Contains(t, w.Header().Get("WWW-Authenticate"), "Basic ")
}

// A browser sends its password with the requests of other sites too.
func TestBrowserWithTheTokenWorksUnderAnyNameButNotForOtherSites(t *testing.T) {
	h := guarded(Options{Token: "secret"})
	expect(t, h, 200, "POST http://db.test/", "Origin: http://db.test", password("", "secret"))
	expect(t, h, 403, "POST http://db.test/", "Origin: http://other.test", password("", "secret"))
	expect(t, guarded(Options{Token: "secret", Hosts: []string{"db.test"}}), 403, "GET http://rebound.test/")
}
