package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// programVariable makes the test binary run the program.
const programVariable = "RAFT_TEST_SHARDED_KV"

func TestMain(m *testing.M) {
	if os.Getenv(programVariable) != "" {
		go func() {
			_, _ = io.Copy(io.Discard, os.Stdin) // until the test has ended
			os.Exit(1)
		}()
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
	at := testenv.FreeAddresses(t, "raft", "http")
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
		"host1":                                  "unexpected argument",
		"-dir d":                                 "need -id",
		"-id a -founders a":                      "want ID=HOST:PORT",
		"-id a -founders a=x:1,a=x:2":            "repeated",
		"-id b -founders a=x:1 -http x:2 -dir d": "also -raft",
		"-id a -founders A=x:1 -http x:2 -dir d": `"a" is not among the founders ["A"]`,
		"-id a -cacert ca.pem":                   "all of -cacert, -cert and -key",
		"-id a -groups 0":                        "want 1 to",
		"-base-port 70000":                       "another -base-port",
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

func TestProcessesGrowAndOutliveAKillAndAWipe(t *testing.T) {
	testenv.FullOnly(t, "kills real processes")
	ids := []raft.NodeID{"a", "b", "c", "d", "e"}
	dir, at := t.TempDir(), testenv.FreeAddresses(t, append(ids, "a-http", "b-http", "c-http", "d-http", "e-http")...)
	web := []string{at["a-http"], at["b-http"], at["c-http"], at["d-http"]}
	start := func(id raft.NodeID) (kill func()) {
		end := startProcess(t, "", "-id", string(id), "-dir", filepath.Join(dir, string(id)), "-raft", at[id], "-http", at[id+"-http"],
			"-founders", fmt.Sprintf("a=%s, b=%s, c=%s", at["a"], at["b"], at["c"]))
		return func() { _ = end(os.Kill) }
	}
	killA, killB, killC := start("a"), start("b"), start("c")
	awaitSettled(t, web[:3])
	writers := startLoad(t.Context(), plain, web)
	defer writers.stop()
	start("d")
	require.Eventually(t, func() bool { return len(overviewAt(web[3]).Groups) > 5 }, settleTimeout, 5*time.Millisecond)
	killB() // amid the moves
	start("b")
	awaitSettled(t, web)
	killA()
	require.NoError(t, os.RemoveAll(filepath.Join(dir, "a")))
	start("a")
	awaitSettled(t, web)
	keys := writers.stop()
	require.NotEmpty(t, keys)
	require.NoError(t, verify(t.Context(), plain, web[0], keys))
	checkKeys(t, web)

	killC() // for good, and e takes its place
	web[2] = at["e-http"]
	require.Eventually(t, func() bool {
		return slices.ContainsFunc(web, func(address string) bool {
			return send(t.Context(), address, request{method: "DELETE", path: "/raft/groups/1/members/c"}).status/100 == 2
		})
	}, settleTimeout, 100*time.Millisecond)
	start("e")
	awaitSettled(t, web)
	require.NoError(t, verify(t.Context(), plain, web[2], keys))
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

// startProcess runs a program, by default this one. end sends it a signal, and waits for its exit.
func startProcess(t *testing.T, program string, args ...string) (end func(os.Signal) error) {
	self, err := os.Executable()
	require.NoError(t, err)
	var log strings.Builder
	process := exec.Command(cmp.Or(program, self), args...)
	process.Env, process.Stderr = append(os.Environ(), programVariable+"=1"), &log
	_, err = process.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, process.Start())
	end = func(signal os.Signal) error {
		_ = process.Process.Signal(signal) // it may have ended
		return process.Wait()
	}
	t.Cleanup(func() {
		_ = end(os.Kill)
		if t.Failed() || strings.Contains(log.String(), "DATA RACE") {
			t.Error(args, log.String())
		}
	})
	return end
}

const settleTimeout = 2 * time.Minute

// overviewAt returns the zero value while a host does not answer.
func overviewAt(address string) (o raft.HostOverview) {
	_ = json.Unmarshal(send(context.Background(), address, request{method: "GET", path: "/raft/groups"}).body, &o)
	return o
}

func awaitSettled(t *testing.T, web []string) {
	t.Helper()
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		all := 0
		for _, address := range web {
			o := overviewAt(address)
			require.Greater(t, len(o.Groups), defaultGroups/2)
			require.Equal(t, raft.GroupHealthy, o.Groups[0].State, "%s: %+v", o.Status.ID, o.Groups[0])
			require.NoError(t, o.Readiness.Err())
			all += len(o.Groups)
		}
		require.Equal(t, (defaultGroups-1)*replicas+len(web), all)
	}, settleTimeout, 100*time.Millisecond)
}

// plain is for hosts without TLS and without a token.
var plain = newClient(nil, "")

var send = plain.send
