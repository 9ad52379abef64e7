package main

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap/zapcore"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/test/testenv"
)

// visitor uses the page of a running cluster.
type visitor struct {
	*cluster
	t    *testing.T
	page http.Handler
}

func visit(t *testing.T) visitor {
	t.Parallel()
	c := newCluster(freeAddresses(), t.TempDir(), newLogger(zapcore.AddSync(io.Discard)))
	b := newButtons(c, func() {})
	b.enable()
	c.options = admin.Options{AllowChanges: true, Actions: b.actions()}
	t.Cleanup(func() { require.NoError(t, c.stopAll(context.Background())) })
	require.NoError(t, (&guide{cluster: c, out: io.Discard}).startNodes())
	server, err := c.servePage(0, func() {})
	require.NoError(t, err)
	t.Cleanup(func() { server.Close() })
	return visitor{c, t, server.Handler}
}

func (v visitor) request(method, address string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(method, "http://"+address, nil), httptest.NewRecorder()
	r.RemoteAddr = "127.0.0.1:1"
	v.page.ServeHTTP(w, r)
	return w
}

// press presses a button and returns its error, or "".
func (v visitor) press(name string, id raft.NodeID) string {
	if w := v.request("POST", "localhost/actions/"+url.PathEscape(name)+"?member="+string(id)); w.Code >= 300 {
		return w.Body.String()
	}
	return ""
}

// awaitCaughtUp waits until there are three voters, and the given number of nodes has applied the log of a
// leader other than old. It returns that leader.
func (v visitor) awaitCaughtUp(nodes int, old raft.NodeID) (leader raft.NodeID) {
	require.Eventually(v.t, func() bool {
		s := v.bestNode().node.Status()
		leader = s.ID
		level := slices.DeleteFunc(v.statuses(), func(m raft.MemberStatus) bool { return m.Status.AppliedIndex < s.LastIndex })
		voters := slices.DeleteFunc(s.Members, func(m raft.Member) bool { return m.Role != raft.Voter })
		return s.Role == raft.Leader && leader != old && len(level) >= nodes && len(voters) == 3
	}, time.Minute, 20*time.Millisecond)
	return leader
}

// By default each fault has its own cluster, so that the elections overlap. The full run puts one cluster through all.
func TestClusterHealsAfterEachButton(t *testing.T) {
	t.Parallel()
	faults := []string{"stop", "freeze", "cut off", "wipe"}
	remedies := map[string]string{"stop": "start", "freeze": "thaw", "cut off": "reconnect"}
	perCluster := 1
	if testenv.Full() {
		perCluster = len(faults)
	}
	for sequence := range slices.Chunk(faults, perCluster) {
		t.Run(strings.Join(sequence, ","), func(t *testing.T) {
			v := visit(t)
			for _, fault := range sequence {
				leader := v.awaitCaughtUp(3, "")
				before := v.running(leader).node.Status().LastIndex
				require.Empty(t, v.press(fault, leader))
				if fault == "wipe" {
					s := v.running(v.awaitCaughtUp(3, "")).node.Status()
					require.Greater(t, s.ConfigurationIndex, before, "the wiped node was admitted")
					continue
				}
				v.awaitCaughtUp(2, leader)
				require.Empty(t, v.press(remedies[fault], leader))
				v.awaitCaughtUp(3, "")
			}
			require.Eventually(t, func() bool { return v.press("propose", "") == "" }, time.Minute, 20*time.Millisecond)
		})
	}
}

func TestPageOutlivesAllNodes(t *testing.T) {
	v := visit(t)
	v.awaitCaughtUp(3, "")
	for _, id := range v.ids {
		require.Contains(t, v.press("start", id), "already runs")
		require.Contains(t, v.press("thaw", id), "is not frozen")
		require.Empty(t, v.press("stop", id))
		require.Contains(t, v.press("stop", id), "already stopped")
		require.Contains(t, v.press("freeze", id), "is stopped")
		require.Contains(t, v.request("GET", "localhost/events?follow=false").Body.String(), `"node":"`+string(id)+`"`)
	}
	require.Contains(t, v.press("wipe", "node4"), "is none of")
	require.Equal(t, http.StatusOK, v.request("GET", "localhost/").Code)
	require.Contains(t, v.request("GET", "localhost/cluster").Body.String(), `"error":"stopped"`)
	require.Equal(t, http.StatusServiceUnavailable, v.request("GET", "localhost/status").Code)
	require.Equal(t, http.StatusForbidden, v.request("GET", "other.test/cluster").Code)
	require.Empty(t, v.press("start", "node2"))
}

func TestNodesThatAreCutOffAreNotCalledStopped(t *testing.T) {
	v := visit(t)
	v.awaitCaughtUp(3, "")
	require.Empty(t, v.press("cut off", "node2"))
	require.Empty(t, v.press("cut off", "node3"))
	var summary string
	require.Eventually(t, func() bool {
		summary = v.request("GET", "localhost/summary").Body.String()
		return strings.Contains(summary, `"state":"down"`)
	}, time.Minute, 20*time.Millisecond)
	require.Contains(t, summary, `"headline":"no write commits, with node2, node3 cut off"`)
	require.Contains(t, summary, `"advice":"Reconnect node2, node3."`)
}

func TestNodeThatWasRemovedWhileStoppedRejoins(t *testing.T) {
	testenv.FullOnly(t, "it waits for real elections")
	v := visit(t)
	v.awaitCaughtUp(3, "")
	require.Empty(t, v.press("stop", "node1"))
	v.awaitCaughtUp(2, "node1")
	require.Eventually(t, func() bool { return v.request("DELETE", "localhost/members/node1").Code == http.StatusOK }, time.Minute, 20*time.Millisecond)
	require.Empty(t, v.press("start", "node1"))
	v.awaitCaughtUp(3, "")
}

func TestEventsResumeAfterTheLastID(t *testing.T) {
	events := newEventLog()
	after := func(id string) string {
		r, w := httptest.NewRequest("GET", "/?follow=false", nil), httptest.NewRecorder()
		r.Header.Set("Last-Event-ID", id)
		events.ServeHTTP(w, r)
		return w.Body.String()
	}
	events.add(raft.Event{Action: "first"})
	id, _, _ := strings.Cut(strings.TrimPrefix(after(""), "id: "), "\n")
	events.add(raft.Event{Action: "second"})
	require.NotContains(t, after(id), "first")
	require.Contains(t, after(id), "second")
	require.Contains(t, after("of an earlier run-1"), "first")
}
