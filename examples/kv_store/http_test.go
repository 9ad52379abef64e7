package main

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// TestHTTP tests the API with a cluster that keeps its leader, even on a slow machine. Node a wins the
// first election quickly, and then transfers leadership to b, which has a long election timeout.
func TestHTTP(t *testing.T) {
	t.Parallel()
	cluster := startCluster(t)
	await(t, "b to lead", func() bool {
		leader, _ := awaitLeader(t, cluster.members)
		if leader.id != "b" {
			do(t, client(t), leader.http, "POST", "/transfer?to=b", "")
		}
		return leader.id == "b"
	})
	for name, test := range map[string]func(*testing.T, *testCluster){
		"requests":  testRequests,
		"keys":      testKeysAreAnyBytes,
		"redirects": testAFollowerRedirects,
		"reads":     testReadsOfEachNode,
		"sessions":  testSessions,
		"readme":    testReadme,
		"status":    testStatus,
		"snapshot":  testSnapshot,
	} {
		t.Run(name, func(t *testing.T) { test(t, cluster) })
	}
}

const appliedJSON = `"outcome":"applied"`

// requests are sent in order, and build on each other.
var requests = []struct {
	method, path, content string
	code                  int
	want                  string // the value, or a part of the JSON
}{
	{"GET", "/kv/k", "", 404, "the key is absent"},
	{"PUT", "/kv/k", "v", 200, appliedJSON},
	{"GET", "/kv/k", "", 200, "v"},
	{"PUT", "/kv/k", "raw \x00\xff bytes\n", 200, appliedJSON},
	{"GET", "/kv/k", "", 200, "raw \x00\xff bytes\n"},
	{"POST", "/kv/k?if=other", "w", 409, "raw \x00\xff bytes\n"},
	{"POST", "/kv/k?if=raw+%00%ff%20bytes%0A", "w", 200, appliedJSON},
	{"GET", "/kv/k", "", 200, "w"},
	{"POST", "/kv/k?if-absent", "x", 409, "w"},
	{"GET", "/kv/k?consistency=linearizable", "", 200, "w"},
	{"GET", "/kv/k?consistency=lease", "", 200, "w"},
	{"GET", "/kv/k?max-staleness=0s&consistency=lease&min-index=1", "", 200, "w"},
	{"DELETE", "/kv/k", "", 200, appliedJSON},
	{"DELETE", "/kv/k", "", 404, "the key is absent"},
	{"POST", "/kv/k?if=", "x", 404, "the key is absent"},
	{"POST", "/kv/k?if-absent", "", 200, appliedJSON},
	{"GET", "/kv/k", "", 200, ""},
	{"POST", "/kv/k?if=", "x", 200, appliedJSON},
	{"HEAD", "/kv/k", "", 200, ""},
	{"POST", "/kv/sum?add=2", "ignored", 200, "2"},
	{"POST", "/kv/sum?add=-5", "", 200, "-3"},
	{"GET", "/kv/sum", "", 200, "-3"},
	{"POST", "/kv/sum?add=-9223372036854775806", "", 409, "-3"}, // it would overflow
	{"POST", "/kv/largest?add=9223372036854775807", "", 200, "9223372036854775807"},
	{"POST", "/kv/largest?add=1", "", 409, "9223372036854775807"},
	{"POST", "/kv/k?add=1", "", 409, "x"},
	{"PUT", "/kv/large", strings.Repeat("x", maxValueBytes), 200, appliedJSON},
	{"GET", "/kv/large", "", 200, strings.Repeat("x", maxValueBytes)},
	{"PUT", "/kv/large", strings.Repeat("x", maxValueBytes+1), 413, "want at most 1048576 bytes"},
	{"PUT", "/kv/" + strings.Repeat("k", 30000), strings.Repeat("x", maxValueBytes), 200, appliedJSON},
	{"PUT", "/kv/" + strings.Repeat("k", 80000), "", 431, ""},
	{"PUT", "/kv/", "v", 400, "the key is empty"},
	{"PUT", "/kv/k?if=x", "v", 400, "PUT takes no parameters"},
	{"GET", "/kv/", "", 400, "the key is empty"},
	{"GET", "/kv/k?if=x", "", 400, "want consistency, min-index and max-staleness"},
	{"GET", "/kv/k?consistency=eventual", "", 400, "want linearizable, lease or stale"},
	{"GET", "/kv/k?consistency=stale&consistency=lease", "", 400, "2 times"},
	{"GET", "/kv/k?min-index=-1&consistency=x", "", 400, "parameter min-index: strconv"},
	{"GET", "/kv/k?max-staleness=5", "", 400, "parameter max-staleness: time: missing unit"},
	{"GET", "/kv/k?max-staleness=-1s", "", 400, "is negative"},
	{"GET", "/kv/k?max-staleness=1s&consistency=stale", "", 400, "its staleness is unknown"},
	{"POST", "/kv/k", "v", 400, "either ?if=old, ?if-absent or ?add=number"},
	{"POST", "/kv/k?if=x&if-absent", "v", 400, "either ?if=old, ?if-absent or ?add=number"},
	{"POST", "/kv/k?if=x&if=y", "v", 400, "either ?if=old, ?if-absent or ?add=number"},
	{"POST", "/kv/k?add=1&if=x", "v", 400, "either ?if=old, ?if-absent or ?add=number"},
	{"POST", "/kv/k?add=x", "v", 400, "parameter add: strconv"},
	{"POST", "/kv/k?if=%zz", "v", 400, "the query does not parse"},
	{"PATCH", "/kv/k", "v", 405, "method PATCH"},
	{"DELETE", "/status", "", 405, "DELETE is not for /status"},
	{"GET", "/snapshot", "", 405, "GET is not for /snapshot"},
	{"GET", "/transfer", "", 405, "GET is not for /transfer: want POST"},
	{"PUT", "/members", "", 405, "PUT is not for /members: want GET, HEAD and POST"},
	{"GET", "/sessions", "", 405, "GET is not for /sessions: want POST"},
	{"DELETE", "/sessions/0", "", 400, "want a number from 1 on"},
	{"GET", "/members/a", "", 405, "GET is not for /members/{id}: want DELETE"},
	{"GET", "/nothing", "", 404, "use /kv/{key}, /sessions, /status"},
	{"GET", "/kv", "", 404, "use /kv/{key}, /sessions, /status"},
}

func testRequests(t *testing.T, cluster *testCluster) {
	curl := client(t)
	for i, test := range requests {
		name := fmt.Sprintf("%s %.30s", test.method, test.path)
		got := do(t, curl, cluster.members[i%3].http, test.method, test.path, test.content)
		require.Equal(t, test.code, got.code, "%s: %.200s", name, got.body)
		if got.header.Get("Content-Type") == "application/json" {
			require.Contains(t, got.body, test.want, name)
		} else if test.code != 431 { // net/http's own
			require.True(t, test.want == got.body, "%s: %.200q", name, got.body)
		}
	}
}

func testKeysAreAnyBytes(t *testing.T, cluster *testCluster) {
	curl := client(t)
	keys := []string{
		"plain", "a/b", "a//b", "/", "//", "a/", ".", "..", "../..", "a/../b", "a b", "a+b", "%", "%2F", "a%b",
		"?", "a?if=b", "#", "ключ/鍵/é", "\x00", "\xff\xfe", "'\"<&>", "http://b/kv/x", "status",
	}
	for i, key := range keys {
		r := do(t, curl, cluster.members[i%3].http, "PUT", "/kv/"+url.PathEscape(key), "value of "+key)
		require.Equal(t, 200, r.code, "%q: %s", key, r.body)
	}
	for i, key := range keys {
		r := do(t, curl, cluster.members[(i+1)%3].http, "GET", "/kv/"+url.PathEscape(key), "")
		require.Equal(t, 200, r.code, "%q: %s", key, r.body)
		require.Equal(t, "value of "+key, r.body)
	}
	// A slash need not be escaped.
	for _, path := range []string{"/kv/a/b", "/kv/a%2fb"} {
		require.Equal(t, "value of a/b", do(t, curl, cluster.members[0].http, "GET", path, "").body)
	}
}

func testStatus(t *testing.T, cluster *testCluster) {
	leader, followers := awaitLeader(t, cluster.members)
	s, err := status(followers[0].http)
	require.NoError(t, err)
	require.Equal(t, followers[0].id, s.ID)
	require.Equal(t, raft.Follower.String(), s.Role)
	require.Equal(t, leader.id, s.Leader)
	for _, m := range cluster.members {
		require.Equal(t, m.http, s.HTTP[m.id])
	}
	require.Len(t, s.HTTP, len(cluster.members))
}

// testSnapshot takes a snapshot on each node, whether it leads or not.
func testSnapshot(t *testing.T, cluster *testCluster) {
	curl := client(t)
	put := do(t, curl, cluster.members[0].http, "PUT", "/kv/snapshot", strings.Repeat("v", 1000))
	require.Equal(t, 200, put.code)
	for _, m := range cluster.members {
		await(t, "the value on each node", func() bool {
			s, err := status(m.http)
			return err == nil && s.Applied >= put.json(t).Index
		})
		r := do(t, curl, m.http, "POST", "/snapshot", "")
		require.Equal(t, 200, r.code, "%s", r.body)
		got := r.json(t)
		require.Equal(t, "applied", got.Outcome)
		require.GreaterOrEqual(t, got.Index, put.json(t).Index)
		require.Greater(t, got.Bytes, uint64(1000))
		after, err := status(m.http)
		require.NoError(t, err)
		require.Equal(t, got.Index, after.Snapshot)
	}
}

func TestErrorsBecomeStatusCodes(t *testing.T) {
	unknown := &raft.OutcomeUnknownError{Index: 7, Term: 2, Cause: context.DeadlineExceeded}
	tests := map[string]struct {
		err      error
		code     int
		outcome  string
		location string
	}{
		"another node leads":           {&raft.NotLeaderError{Leader: "b", Address: "raft-b"}, 307, "not_accepted", "http://web-b/kv/a%2Fb"},
		"a joined member leads":        {&raft.NotLeaderError{Leader: "c", Address: "raft-c"}, 307, "not_accepted", "http://web-c/kv/a%2Fb"},
		"a moved member leads":         {&raft.NotLeaderError{Leader: "d", Address: "raft-d"}, 503, "not_accepted", ""},
		"a leader without an address":  {&raft.NotLeaderError{Leader: "x"}, 503, "not_accepted", ""},
		"no leader":                    {&raft.NotLeaderError{}, 503, "not_accepted", ""},
		"wrapped":                      {fmt.Errorf("wrapped: %w", raft.ErrNotLeader), 503, "not_accepted", ""},
		"overloaded":                   {raft.ErrOverloaded, 503, "not_accepted", ""},
		"stopped":                      {raft.ErrStopped, 503, "not_accepted", ""},
		"not accepted":                 {raft.ErrNotAccepted, 503, "not_accepted", ""},
		"too large":                    {raft.ErrTooLarge, 413, "not_accepted", ""},
		"unknown":                      {unknown, 504, "unknown", ""},
		"unknown after stepping down":  {&raft.OutcomeUnknownError{Cause: &raft.NotLeaderError{Leader: "b"}}, 504, "unknown", ""},
		"refused by the store":         {&raft.ApplyError{Index: 7, Err: errors.New("nonsense")}, 500, "applied", ""},
		"a session that has expired":   {fmt.Errorf("%w: %w", raft.ErrNotAccepted, raft.ErrSessionExpired), 410, "expired", ""},
		"a session that expires later": {&raft.OutcomeUnknownError{Cause: raft.ErrSessionExpired}, 410, "expired", ""},
		"a dropped reply":              {raft.ErrReplyDropped, 410, "expired", ""},
		"an unclassified error":        {errors.New("surprise"), 504, "unknown", ""},
		"a malformed reply":            {nil, 504, "unknown", ""},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			got := handle(failingNode{test.err}, "PUT /kv/a%2Fb", nil)
			require.Equal(t, test.code, got.code, "%s", got.body)
			require.Equal(t, test.outcome, got.json(t).Outcome)
			require.NotEmpty(t, got.json(t).Error)
			require.Equal(t, test.location, got.header.Get("Location"))
			require.Equal(t, test.code == 503, got.header.Get("Retry-After") != "")

			again := handle(failingNode{test.err}, "PUT /kv/a%2Fb", withKey("7-1"))
			require.Equal(t, got.body, again.body, "in a session")
			require.Equal(t, got.code, again.code, "in a session")
		})
	}
}

func TestSnapshotsThatFail(t *testing.T) {
	tests := map[string]struct {
		err     error
		code    int
		outcome string
	}{
		"stopped":        {raft.ErrStopped, 503, "not_accepted"},
		"takes too long": {nil, 504, "unknown"},
		"a full disk":    {errors.New("no space left"), 500, "not_accepted"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			a := &api{failingNode{test.err}, newStore(), nil, time.Millisecond}
			w := httptest.NewRecorder()
			a.ServeHTTP(w, httptest.NewRequest("POST", "/snapshot", nil))
			got := response{w.Code, w.Body.String(), w.Header()}
			require.Equal(t, test.code, got.code, "%s", got.body)
			require.Equal(t, test.outcome, got.json(t).Outcome)
			require.NotEmpty(t, got.json(t).Error)
		})
	}
}
