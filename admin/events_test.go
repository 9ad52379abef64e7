package admin

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestEventsAreFollowedUntilTheNodeStops(t *testing.T) {
	withLeader(t, Options{AllowChanges: true}, func(t *testing.T, s servedNode) {
		replay := expect(t, s, 200, "GET /events?follow=false")
		assert.Contains(t, replay, "become leader")
		followed := make(chan string)
		go func() { followed <- expect(t, s, 200, "GET /events") }()
		time.Sleep(keepAlive + time.Second)
		expect(t, s, 200, "POST /snapshot")
		require.NoError(t, s.node.Stop(t.Context()))
		assert.Regexp(t, "(?s)^"+regexp.QuoteMeta(replay)+":\n\n.*snapshot", <-followed)
		assert.Contains(t, expect(t, s, 503, "GET /healthz"), "[-]node failed")
	})
}

func TestEventsResumeAfterTheLastID(t *testing.T) {
	h, events := newEventHistory(), make(chan raft.Event, 300)
	for i := range raft.Term(300) {
		events <- raft.Event{Term: i + 1}
	}
	close(events)
	h.record(events)
	after := func(id string) string { return expect(t, h, 200, "GET /", "Last-Event-ID: "+id) }
	assert.Regexp(t, "^id: "+h.prefix+`300\ndata: .*"term":300}\n\n$`, after(h.prefix+"299"))
	assert.Contains(t, after(h.prefix+"40"), `"term":45,"missed":4}`)
	assert.NotContains(t, after(h.prefix+"999"), "data:")
	assert.Equal(t, keptEvents, strings.Count(after("earlier-299"), "data:"))
}
