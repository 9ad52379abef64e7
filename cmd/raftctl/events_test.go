package main

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/admin"
)

func TestEventsAreFollowedThroughMiddlewareThatCannotFlush(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		a := s.start("a", false)
		handler := admin.Handler(a, admin.Options{})
		s.serve(func(w http.ResponseWriter, r *http.Request) { handler.ServeHTTP(struct{ http.ResponseWriter }{w}, r) })
		time.AfterFunc(3*time.Second, func() { _, _ = a.TakeSnapshot(t.Context()) })
		time.AfterFunc(time.Minute, func() { _ = a.Stop(t.Context()) })
		require.Equal(t, 1, strings.Count(s.run("events --follow", exitUnreachable, "a  stopped"), "snapshot taken"))
	})
}
