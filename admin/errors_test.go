package admin

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/errcode"
)

// expectCode is expect for an error.
func expectCode(t *testing.T, h http.Handler, code errcode.Code, request string) (body errorBody) {
	t.Helper()
	require.NoError(t, json.Unmarshal([]byte(expect(t, h, code.Status(), request)), &body))
	assert.Equal(t, code, body.Code, "%.80s: %s", request, body.Words)
	return body
}

func TestRefusalsHaveCodes(t *testing.T) {
	withThreeNodes(t, func(t *testing.T, all map[raft.NodeID]servedNode) {
		a := all["a"]
		expectCode(t, Handler(a.node, Options{}), errcode.ReadOnly, "POST /snapshot")
		expectCode(t, Handler(a.node, Options{Token: "x"}), errcode.Unauthorized, "GET /status")
		expectCode(t, a, errcode.Forbidden, "POST /restore")
		expectCode(t, a, errcode.NoEndpoint, "GET /nothing")
		expectCode(t, a, errcode.BadRequest, "GET /events?follow=perhaps")
		expectCode(t, a, errcode.UnknownMember, "DELETE /members/d")
		assert.Contains(t, expectCode(t, all["b"], errcode.NotLeader, "DELETE /members/c").Advice, "ForwardAll")
		time.Sleep(compareInterval)
		assert.Equal(t, "accept that with ?diverged=true", expectCode(t, all["c"], errcode.Diverged, "POST /backup").Advice)

		require.NoError(t, all["c"].node.Stop(t.Context()))
		time.Sleep(10 * time.Second)
		refusal := expectCode(t, a, errcode.NeedsForce, "DELETE /members/b")
		assert.Equal(t, "to do it anyway, use ?force=true", refusal.Advice)
		assert.NotContains(t, refusal.Words, "Force")
		assert.Empty(t, expectCode(t, all["b"], errcode.NeedsForce, `POST /members {"id":"b","role":"learner"}`).Advice, "it is forwarded")
		assert.ErrorContains(t, a.node.RemoveMember(t.Context(), "b"), "to do it anyway, set Force")
		var members []raft.MemberStatus
		require.NoError(t, json.Unmarshal([]byte(expect(t, a, 200, "GET /cluster")), &members))
		assert.ErrorIs(t, members[2].Err, raft.ErrUnreachable)

		require.NoError(t, a.node.Stop(t.Context()))
		time.Sleep(10 * time.Second)
		expectCode(t, all["b"], errcode.NoLeader, `POST /members {"id":"d","address":"d:1"}`)
		assert.Equal(t, "accept that with ?stale=true", expectCode(t, all["b"], errcode.Stale, "POST /backup?stale=false").Advice)
	})
}

func TestRefusedUploadIsNotReadToItsEnd(t *testing.T) {
	for _, options := range []Options{{}, {AllowChanges: true, AllowRestore: true}} {
		withLeader(t, options, func(t *testing.T, s servedNode) {
			dial := pipeClient(t, &http.Server{Handler: s}).Transport.(*http.Transport).DialContext
			for _, path := range []string{"/restore", "/members", "/found", "/transfer", "/snapshot", "/backup", "/actions/none", "/nothing"} {
				conn, err := dial(t.Context(), "tcp", "pipe:1")
				require.NoError(t, err)
				began, cutOff := time.Now(), make(chan time.Duration, 1)
				go func() {
					_, err := fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", path, int64(2<<30))
					for ; err == nil && time.Since(began) < 5*lingerTime; time.Sleep(100 * time.Millisecond) {
						_, err = conn.Write(make([]byte, 1024))
					}
					cutOff <- time.Since(began)
					conn.Close()
				}()
				response, err := http.ReadResponse(bufio.NewReader(conn), nil)
				require.NoError(t, err, path)
				var body errorBody
				require.NoError(t, json.NewDecoder(response.Body).Decode(&body), path)
				assert.NotEmpty(t, body.Code, path)
				assert.Less(t, time.Since(began), time.Second, path)
				assert.InDelta(t, lingerTime+time.Second, <-cutOff, float64(time.Second), path)
			}
		})
	}
}

func TestCodesTellOfWitnessesAndOfLostData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, all := raft.NewMemoryNetwork(), map[raft.NodeID]servedNode{}
		peers := map[raft.NodeID]string{"a": "a:1", "b": "b:1", "c": "c:1"}
		for id := range peers {
			all[id] = startNode(t, raft.Config{ID: id, Peers: peers, Priority: 'c' - id[0]}, megabyteMachine{}, network.Transport(id), Options{AllowChanges: true})
		}
		startNode(t, raft.Config{ID: "w", Address: "w:1", Join: true, Witness: true}, nil, network.Transport("w"), Options{})
		time.Sleep(15 * time.Second)
		for _, id := range []raft.NodeID{"a", "b"} { // b forwards it
			expectCode(t, all[id], errcode.Witness, `POST /members {"id":"w","address":"w:1","replaces":"c"}`)
		}

		require.NoError(t, all["c"].node.Stop(t.Context()))
		startNode(t, raft.Config{ID: "c", Address: "c:1", Join: true}, megabyteMachine{}, network.Transport("c"), Options{})
		var members []raft.MemberStatus
		require.NoError(t, json.Unmarshal([]byte(expect(t, all["a"], 200, "GET /cluster")), &members))
		assert.ErrorIs(t, members[2].Err, raft.ErrNoData)
	})
}
