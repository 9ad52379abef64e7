package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http/httptest"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// testReadsOfEachNode writes through one node, and reads from each node without redirects. Every read must
// see the write, and report an index at least as high.
func testReadsOfEachNode(t *testing.T, cluster *testCluster) {
	curl, direct := client(t), client(t, noRedirects)
	for i := range 20 {
		value := fmt.Sprint("value ", i)
		written := do(t, curl, cluster.members[i%3].http, "PUT", "/kv/read", value)
		require.Equal(t, 200, written.code)
		require.Equal(t, fmt.Sprint(written.json(t).Index), written.header.Get("Raft-Index"))
		query := []string{"", "?consistency=lease", "?consistency=stale&min-index=" + written.header.Get("Raft-Index")}[i%3]
		for _, m := range cluster.members {
			read := do(t, direct, m.http, "GET", "/kv/read"+query, "")
			require.Equal(t, 200, read.code, "%s: %s", query, read.body)
			require.Equal(t, value, read.body, query)
			index, err := strconv.ParseUint(read.header.Get("Raft-Index"), 10, 64)
			require.NoError(t, err)
			require.GreaterOrEqual(t, raft.Index(index), written.json(t).Index)
		}
	}
	absent := do(t, direct, cluster.members[0].http, "GET", "/kv/absent", "")
	require.Equal(t, 404, absent.code)
	require.NotEmpty(t, absent.header.Get("Raft-Index"))
	before, err := status(cluster.members[0].http)
	require.NoError(t, err)
	for i := range 60 {
		require.Equal(t, 200, do(t, direct, cluster.members[i%3].http, "GET", "/kv/read", "").code)
	}
	after, err := status(cluster.members[0].http)
	require.NoError(t, err)
	require.Equal(t, before.Last, after.Last, "nothing is written for reads")
}

// A failed read has changed nothing, so it may be retried whatever the error.
func TestReadsThatFail(t *testing.T) {
	for _, err := range []error{
		&raft.NotLeaderError{Leader: "b", Address: "raft-b"}, raft.ErrOverloaded, raft.ErrStopped,
		context.DeadlineExceeded, errors.New("surprise"),
	} {
		got := handle(failingNode{err}, "GET /kv/k", nil)
		require.Equal(t, 503, got.code)
		require.NotEmpty(t, got.header.Get("Retry-After"))
		require.Equal(t, "not_accepted", got.json(t).Outcome)
		require.Contains(t, got.json(t).Error, err.Error())
	}
}

// The consistency "linearizable" must not rely on a clock.
func TestReadOptions(t *testing.T) {
	for query, want := range map[string]raft.ReadOptions{
		"": {Level: raft.ReadConfirmed},
		"?consistency=linearizable&min-index=3&max-staleness=2s": {Level: raft.ReadConfirmed, MinIndex: 3, MaxStaleness: 2 * time.Second},
		"?consistency=lease":             {Level: raft.ReadLinearizable},
		"?consistency=stale&min-index=0": {Level: raft.ReadLocal},
	} {
		got, err := readOptions(httptest.NewRequest("GET", "/kv/k"+query, nil))
		require.NoError(t, err)
		require.Equal(t, want, got, query)
	}
	o, err := parseFlags(nil, io.Discard)
	require.NoError(t, err)
	require.False(t, o.config("a").LeaseReads)
	o, err = parseFlags([]string{"-lease-reads"}, io.Discard)
	require.NoError(t, err)
	require.True(t, o.config("a").LeaseReads)
}
