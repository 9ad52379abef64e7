package main

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// newFollower follows a leader. The HTTP address of b, its only member, reaches the log at a given time.
type newFollower struct {
	failingNode
	leader raft.NodeID
	known  time.Time
}

func (n newFollower) Status() raft.Status {
	s := raft.Status{Leader: n.leader, Members: []raft.Member{{ID: "b"}}}
	if !time.Now().Before(n.known) {
		s.Members[0].Metadata = []byte("b:8001")
	}
	return s
}

func TestWriteWaitsForTheAddressOfTheFirstLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for delay, want := range map[time.Duration]int{time.Second: http.StatusTemporaryRedirect, time.Hour: http.StatusServiceUnavailable} {
			n, w := newFollower{failingNode{&raft.NotLeaderError{Leader: "b"}}, "b", time.Now().Add(delay)}, httptest.NewRecorder()
			(&api{n, newStore(), nil, requestTimeout}).ServeHTTP(w, httptest.NewRequest("PUT", "/kv/k", nil))
			require.Equal(t, want, w.Code)
		}
	})
}

func testAFollowerRedirects(t *testing.T, cluster *testCluster) {
	direct := client(t, noRedirects)
	tests := []struct{ method, path, location string }{
		{"POST", "/kv/k?if=a%20b&", "/kv/k?if=a%20b&"},
		{"POST", "/kv/a%2Fb/%C3%A9//x?add=1", "/kv/a%2Fb/%C3%A9//x?add=1"},
		{"PUT", "/kv/%FF%25?", "/kv/%FF%25?"},
		{"DELETE", "/kv/a/../.b", "/kv/a/%2E./%2Eb"},
	}
	for _, test := range tests {
		await(t, "a redirect to the leader", func() bool {
			leader, followers := awaitLeader(t, cluster.members)
			r, err := try(direct, followers[0].http, test.method, test.path, "v")
			require.NoError(t, err)
			if r.code != http.StatusTemporaryRedirect {
				return false // the leadership has just changed
			}
			require.Equal(t, "not_accepted", r.json(t).Outcome)
			return r.header.Get("Location") == "http://"+leader.http+test.location
		})
	}
	// An invalid request is refused, and not redirected.
	_, followers := awaitLeader(t, cluster.members)
	r, err := try(direct, followers[0].http, "PUT", "/kv/k?if=x", "v")
	require.NoError(t, err)
	require.Equal(t, http.StatusBadRequest, r.code)
}
