package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/rafttest"
)

// summary returns the status code and the outcome of an answer.
func summary(t *testing.T, w *httptest.ResponseRecorder) string {
	var b body
	require.NoError(t, json.Unmarshal(w.Body.Bytes(), &b), w.Body)
	require.Equal(t, w.Code == http.StatusServiceUnavailable, w.Header().Get("Retry-After") != "")
	return fmt.Sprint(w.Code, " ", b.Outcome)
}

// ask sends a request such as "PUT /kv/k" to a member.
func ask(t *testing.T, c *rafttest.Cluster, member int, config raft.Config, request string) string {
	s := &server{config: config, node: c.Node(member), store: c.Machine(member).(*store), http: new(http.Server)}
	method, path, _ := strings.Cut(request, " ")
	w := httptest.NewRecorder()
	s.routes(false).ServeHTTP(w, httptest.NewRequest(method, path, nil))
	return summary(t, w)
}

func TestAnswersWhileMembersAreDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, config := rafttest.NewCluster(t, 3, openStore), raft.Config{}
		crashed := c.Leader()
		c.Crash(crashed)
		require.Equal(t, "200 applied", ask(t, c, (crashed+1)%3, config, "PUT /kv/k"), "a write waits for the election")
		require.Equal(t, "503 not_accepted", ask(t, c, crashed, config, "POST /snapshot"))

		alone := c.Leader()
		require.Equal(t, "200 applied", ask(t, c, alone, config, "PUT /kv/k"))
		c.Crash(3 - crashed - alone)
		require.Equal(t, "504 unknown", ask(t, c, alone, config, "PUT /kv/k"), "it is in the log of the last leader")
		for _, request := range []string{"PUT /kv/k", "GET /kv/k", "POST /sessions", "POST /transfer"} {
			require.Equal(t, "503 not_accepted", ask(t, c, alone, config, request), request)
		}
		require.Equal(t, "404 applied", ask(t, c, alone, config, "GET /kv/other?consistency=stale"))
	})
}

func TestSnapshotThatFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rafttest.NewCluster(t, 1, openStore)
		c.Propose(set("k", "v").encode())
		defer capture(t, c.Machine(0).(*store)).Close() // the store refuses a second view
		require.Equal(t, "500 not_accepted", ask(t, c, 0, raft.Config{}, "POST /snapshot"))
	})
}

func TestWitnessWaitsForTheAddressOfTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, config := rafttest.NewCluster(t, 3, openStore), raft.Config{Witness: true}
		leader, follower := c.Node(c.Leader()), (c.Leader()+1)%3
		require.Equal(t, "503 not_accepted", ask(t, c, follower, config, "PUT /kv/k"))
		time.AfterFunc(time.Second, func() {
			_ = leader.EnsureMember(t.Context(), raft.Member{ID: leader.Status().ID, Metadata: []byte("127.0.0.1:8001")})
		})
		require.Equal(t, "307 not_accepted", ask(t, c, follower, config, "PUT /kv/k"))
	})
}

func TestErrorsBecomeStatusCodes(t *testing.T) {
	for _, test := range []struct {
		err           error
		index         raft.Index
		want, withKey string // withKey is empty if an idempotency key makes no difference
	}{
		{&raft.NotLeaderError{Leader: "b"}, 0, "503 not_accepted", ""},
		{raft.ErrOverloaded, 0, "503 not_accepted", ""},
		{raft.ErrTooLarge, 0, "413 not_accepted", ""},
		{raft.ErrCannotFollow, 0, "502 not_accepted", ""},
		{raft.ErrTransferFailed, 0, "409 not_accepted", ""},
		{&raft.OutcomeUnknownError{Cause: &raft.NotLeaderError{Leader: "b"}}, 0, "504 unknown", ""},
		{&raft.OutcomeUnknownError{Cause: raft.ErrCannotFollow}, 0, "504 unknown", ""},
		{&raft.OutcomeUnknownError{Cause: raft.ErrSessionExpired}, 0, "504 unknown", "410 expired"},
		{errors.Join(raft.ErrNotAccepted, raft.ErrSessionExpired), 0, "503 not_accepted", "410 expired"},
		{raft.ErrReplyDropped, 0, "504 unknown", "410 expired"},
		{raft.ErrReplyDropped, 7, "409 applied", ""},
		{&raft.ApplyError{Index: 7, Err: errors.New("nonsense")}, 7, "500 applied", ""},
		{errors.New("surprise"), 0, "504 unknown", ""},
	} {
		for session, want := range []string{test.want, cmp.Or(test.withKey, test.want)} {
			w := httptest.NewRecorder()
			answerFailedWrite(w, raft.SessionPlace{Session: raft.Index(session)}, test.index, test.err)
			require.Equal(t, want, summary(t, w), test.err)
		}
	}
}
