package main

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
)

func TestBrowsersAreServedUnderKnownNamesOnly(t *testing.T) {
	t.Parallel()
	one, _, _ := strings.Cut(freePeers(t), ",")
	fields := strings.Split(one, "=")
	address := fields[2]
	peers := fields[0] + "=" + fields[1] + "=" + withHost("own.test", address)
	o, err := parseFlags([]string{"-peers", peers, "-listen", "127.0.0.1", "-hosts", "KV-client, other.test", "-data", t.TempDir()}, io.Discard)
	require.NoError(t, err)
	o.segment = 1 << 20
	ended := make(chan error, 1) // serveInBackground would look own.test up
	go func() { ended <- serve(t.Context(), o, zap.NewNop(), io.Discard) }()
	t.Cleanup(func() { require.NoError(t, <-ended) })
	curl := client(t)
	send := func(method, path, host, origin string) int {
		r, err := http.NewRequest(method, "http://"+address+path, nil)
		require.NoError(t, err)
		r.Host = withHost(host, address)
		if origin != "" {
			r.Header.Set("Origin", "http://"+withHost(origin, address))
		}
		response, err := curl.Do(r)
		require.NoError(t, err)
		response.Body.Close()
		return response.StatusCode
	}
	await(t, "readiness", func() bool { return isReady(member{http: address}) })
	for _, path := range []string{"/raft/snapshot", "/snapshot", "/kv/k?add=1"} {
		for _, host := range []string{"own.test", "kv-client", "localhost", "10.0.0.1"} {
			assert.Equal(t, 200, send("POST", path, host, host), "%s at %s", path, host)
			assert.Equal(t, 403, send("POST", path, host, "rebound.test"), "%s at %s, for another site", path, host)
		}
		assert.Equal(t, 403, send("POST", path, "rebound.test", "rebound.test"), path)
	}
	assert.Equal(t, 403, send("GET", "/kv/k", "rebound.test", ""), "a browser sends no Origin with a read")
}
