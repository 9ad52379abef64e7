package main

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWitnessNeedsJoin(t *testing.T) {
	_, err := parseFlags([]string{"-id", "c", "-witness"}, io.Discard)
	require.ErrorContains(t, err, "-witness goes with -id and -join")

	for i, line := range readmeLines(t, "## Two nodes and a witness", "create the cluster once") {
		o, err := parseFlags(strings.Fields(line)[3:], io.Discard)
		require.NoError(t, err, line)
		require.Equal(t, i == 2, o.config(o.local[0].id).Witness, line)
	}
}

func TestWitnessRedirectsClients(t *testing.T) {
	t.Parallel()
	addresses := freeAddresses(4)
	peers := fmt.Sprintf("a=%s=%s", addresses[0], addresses[1])
	start := func(args ...string) member {
		o, err := parseFlags(append(args, "-peers", peers, "-data", t.TempDir()), io.Discard)
		require.NoError(t, err)
		serveInBackground(t, o)
		return o.local[0]
	}
	a := start("-id", "a")
	w := start("-id", "w", "-witness", "-raft", addresses[2], "-http", addresses[3], "-join", "a="+a.raft)
	await(t, "the witness to be ready", func() bool { return isReady(w) })

	curl := client(t)
	require.Equal(t, http.StatusOK, do(t, curl, w.http, "PUT", "/kv/hello", "world").code)
	for _, path := range []string{"/kv/hello", "/kv/hello?consistency=stale", "/kv/hello?max-staleness=1h"} {
		r := do(t, client(t, noRedirects), w.http, "GET", path, "")
		require.Equal(t, http.StatusTemporaryRedirect, r.code, path)
		require.Equal(t, "http://"+a.http+path, r.header.Get("Location"))
		require.Equal(t, "world", do(t, curl, w.http, "GET", path, "").body)
	}
	require.Equal(t, 1, strings.Count(do(t, curl, w.http, "GET", "/members", "").body, `"witness": true`))

	r := do(t, curl, w.http, "POST", "/transfer?to=w", "")
	require.Equal(t, http.StatusBadRequest, r.code)
	require.Contains(t, r.json(t).Error, "witness")
}
