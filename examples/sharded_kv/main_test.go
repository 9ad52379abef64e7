package main

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/process"
	"github.com/raft/raft/internal/test/testenv"
)

func TestMain(m *testing.M) {
	if process.Task() != "" {
		main()
		return
	}
	testenv.Begin()
	m.Run()
}

func TestFourthHostTakesItsShareUnderLoad(t *testing.T) {
	testenv.FullOnly(t, "takes ten seconds of real time")
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	var out strings.Builder
	require.NoError(t, run(t.Context(), []string{"-exit", "-base-port", "0"}, &out, &out))
	require.Regexp(t, `(?s)page is at http://127.0.0.1:\d+/raft/.*(has 64 replicas.*){3}joins.*(has [45]\d replicas.*){4}\n[1-9]\d+ writes`, out.String())
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestOneHostServesAllKeys(t *testing.T) {
	at := testenv.FreeAddresses("raft", "http")
	ctx, stop := context.WithCancel(t.Context())
	args, ended := []string{"-id", "a", "-founders", "a=" + at["raft"], "-http", at["http"], "-dir", testenv.TempDir(t)}, make(chan error, 1)
	go func() { ended <- run(ctx, args, io.Discard, io.Discard) }()
	defer func() {
		stop()
		require.NoError(t, <-ended)
	}()
	require.Eventually(t, func() bool { return overviewAt(at["http"]).Status.Leading == defaultGroups }, settleTimeout, 50*time.Millisecond)
	checkKeys(t, slices.Repeat([]string{at["http"]}, replicas))
}

func TestWrongFlagsAreExplained(t *testing.T) {
	for args, want := range map[string]string{
		"host1":                                        "unexpected argument",
		"-dir d":                                       "need -id",
		"-id a -founders a":                            "want ID=HOST:PORT",
		"-id a -founders a=x:1,a=x:2":                  "repeated",
		"-id b -founders a=x:1 -http x:2 -dir d":       "also -raft",
		"-id a -founders A=x:1 -http x:2 -dir d":       `"a" is not among the founders ["A"]`,
		"-id a -founders \ufeffB=x:1 -http x:2 -dir d": `founders ["B"]`,
		"-id a -cacert ca.pem":                         "all of -cacert, -cert and -key",
		"-id a -groups 0":                              "want 1 to",
		"-base-port 70000":                             "another -base-port",
	} {
		require.ErrorContains(t, run(t.Context(), strings.Fields(args), io.Discard, io.Discard), want)
	}
}

func TestSnapshotReplacesAShard(t *testing.T) {
	for _, values := range []map[string][]byte{{}, {"\xff": []byte("v")}} {
		snapshot, err := (&shard{values: values}).Snapshot()
		require.NoError(t, err)
		other := &shard{values: map[string][]byte{"old": nil}}
		require.NoError(t, other.Restore(snapshot))
		require.Equal(t, values, other.values)
	}
}

func checkKeys(t *testing.T, web []string) {
	call := func(host int, method, key, value string) (a answer) {
		for a.status == 0 || a.status == http.StatusGatewayTimeout { // leaders still move
			a = send(t.Context(), web[host], request{method, "/kv/" + url.PathEscape(key), []byte(value)})
		}
		return a
	}
	for key, value := range map[string]string{"a//b?c&d=%": "<b>", "\xff ü+": "", "large": strings.Repeat("x", maxValueBytes)} {
		require.Equal(t, http.StatusNoContent, call(0, "PUT", key, value).status)
		require.Equal(t, http.StatusOK, call(0, "HEAD", key, "").status)
		for host := range web {
			require.Equal(t, answer{http.StatusOK, []byte(value)}, call(host, "GET", key, ""))
		}
		require.Equal(t, http.StatusNoContent, call(1, "DELETE", key, "").status)
		require.Equal(t, http.StatusNotFound, call(2, "GET", key, "").status)
	}
	require.Equal(t, http.StatusNoContent, call(0, "PUT", "x//../y", "as typed").status)
	require.Equal(t, answer{http.StatusOK, []byte("as typed")}, send(t.Context(), web[0], request{"GET", "/kv/x//../y", nil}))
	require.Equal(t, http.StatusBadRequest, call(0, "PUT", "", "").status)
	require.Equal(t, http.StatusBadRequest, call(0, "PUT", "k", strings.Repeat("x", maxValueBytes+1)).status)
}
