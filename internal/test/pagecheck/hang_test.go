package pagecheck

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/test/testhosts"
)

// hang is a way in which a server accepts requests and does not finish its answers.
type hang struct {
	name    string
	path    string // empty for all
	isBegun bool   // the headers and half of the body arrive
	isLost  bool   // the connections stay silent after the server has recovered

	over chan struct{}
}

// hangingServer passes requests to its handler, unless a hang applies.
type hangingServer struct {
	handler http.Handler
	hang    atomic.Pointer[hang]
}

func (s *hangingServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := s.hang.Load()
	if h == nil || h.path != "" && h.path != r.URL.Path {
		s.handler.ServeHTTP(w, r)
		return
	}
	finish := func() { s.handler.ServeHTTP(w, r) }
	if h.isBegun {
		answer := httptest.NewRecorder()
		s.handler.ServeHTTP(answer, r)
		maps.Copy(w.Header(), answer.Header())
		w.Write(answer.Body.Next(answer.Body.Len() / 2))
		http.NewResponseController(w).Flush()
		finish = func() { answer.Body.WriteTo(w) }
	}
	select {
	case <-h.over:
		finish()
	case <-r.Context().Done():
	}
}

// during runs a test while the server hangs.
func (s *hangingServer) during(h hang, test func()) {
	if !h.isLost {
		h.over = make(chan struct{})
		defer close(h.over)
	}
	s.hang.Store(&h)
	defer s.hang.Store(nil)
	test()
}

// checkHangs checks that a page turns grey during each hang, and then shows what has happened meanwhile.
func checkHangs(t *testing.T, name string, handler http.Handler, causeEvent func() string, hangs ...hang) {
	server := &hangingServer{handler: handler}
	b := open(t, serve(t, server.ServeHTTP))
	b.expectFailedRequests()
	b.eval(`new MutationObserver(() => window.greySince = $(".stale") && (window.greySince || Date.now())).observe(document.body, {attributeFilter: ["class"]})`)
	for i, h := range hangs {
		b.awaitHeadline("Healthy", "")
		var event string
		server.during(h, func() {
			began := time.Now()
			greySince, err := strconv.ParseInt(b.await(`window.greySince`), 10, 64)
			require.NoError(t, err)
			require.Less(t, time.UnixMilli(greySince).Sub(began), 4*time.Second, "%s: 2 s, and as much for a busy machine", h.name)
			b.awaitHeadline("Unknown", "no news from")
			require.NotContains(t, b.eval(`document.title + $("#advice").textContent`), "Healthy")
			require.NotContains(t, b.eval(`$("#advice").textContent`), "Nothing")
			event = causeEvent()
			if i == 0 {
				b.checkLayouts(name + "-hangs")
			}
		})
		b.awaitText("#events", event)
	}
	b.awaitHeadline("Healthy", "")
	require.Empty(t, b.eval(`$(".stale")`))
}

var (
	frozenProcess = hang{name: "no answer"}
	halfSummary   = hang{name: "half a summary", path: "/summary", isBegun: true}
	lostEvents    = hang{name: "half of the events, and never the rest", path: "/events", isBegun: true, isLost: true}
)

func TestPageOfANodeThatHangs(t *testing.T) {
	t.Parallel()
	c, count := startCluster(t, 1, nil), 0
	checkHangs(t, "node", c.handler("db-1"), func() string {
		count++
		id := fmt.Sprint("learner-", count)
		c.start(id, nil)
		require.NoError(t, c.nodes["db-1"].AddLearner(t.Context(), raft.Member{ID: raft.NodeID(id), Address: id + ":7000"}))
		return id
	}, frozenProcess, halfSummary, lostEvents)
}

func TestPageOfAHostThatHangs(t *testing.T) {
	t.Parallel()
	hosts, group := testhosts.Start(t, raft.Config{ElectionTimeout: time.Second}), raft.GroupID(1)
	hosts.Found(group, 1)
	checkHangs(t, "host", admin.HostHandler(hosts.ByID["a"], admin.Options{}), func() string {
		group++
		hosts.Found(group, 1)
		return fmt.Sprint("group\u00a0", group)
	}, frozenProcess, halfSummary)
}

func TestFirstAnswerAndBackupHang(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, nil)
	server := &hangingServer{handler: c.handler("db-1")}
	b := newTab(t, serve(t, server.ServeHTTP))
	b.expectFailedRequests()
	server.during(halfSummary, func() {
		b.load()
		b.awaitHeadline("Unknown", "no news from its node")
		b.awaitButtons("#actions", "")
	})
	server.during(hang{path: "/backup", isBegun: true}, func() {
		b.click(button("backup"))
		b.awaitText("#notice.pending", "backup: waiting")
		b.awaitText(card("db-1")+" .applied dd", fmt.Sprint(c.propose("the page goes on")))
		b.requireNoDownload()
	})
	b.awaitBackup()
}
