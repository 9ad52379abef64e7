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

// A leader that removes itself is no member, and its address never returns to the log.
func TestWriteDoesNotWaitForALeaderThatLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		a := &api{newFollower{leader: "c"}, newStore(), nil, requestTimeout}
		require.Empty(t, a.awaitHTTPAddress(t.Context(), "c"))
		require.Zero(t, time.Since(began))
	})
}
