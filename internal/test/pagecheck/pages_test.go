package pagecheck

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/sim"
)

// markup is text that tries to be HTML, and to reverse what follows it.
const (
	markup      = "<img src=x onerror=alert(1)>\u202e"
	shownMarkup = `<img src=x onerror=alert(1)>\u202e`
)

func TestReadOnlyPageBelowAPrefix(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 7, func(config *raft.Config) { config.Metadata = []byte(markup) })
	b := open(t, serve(t, http.StripPrefix("/raft", admin.Handler(c.nodes["db-1"], admin.Options{})).ServeHTTP)+"raft/")
	b.awaitHeadline("Healthy", "7 of 7")
	b.awaitText("#facts", "7 of 7 answering · read-only")
	b.awaitText(".metadata", shownMarkup)
	require.Empty(t, b.eval(`$("img") || $(".buttons button")`))
	b.checkLayouts("7")
	c.stop("db-5")
	b.awaitText(".down h2", "db-5")
	b.awaitHeadline("Degraded", "6 of 7")
	c.stop("db-1")
	b.awaitHeadline("Down", "db-1 has stopped")
	b.awaitText("#advice", "another")
	b.screenshot("stopped")
}

func TestHeadlineWhileTheNodeDoesNotAnswer(t *testing.T) {
	t.Parallel()
	handler := startCluster(t, 1, nil).handler("db-1")
	var gone atomic.Bool
	b := open(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		if gone.Load() {
			panic(http.ErrAbortHandler)
		}
		handler.ServeHTTP(w, r)
	}))
	b.awaitHeadline("Healthy", "1 of 1")
	b.awaitButtons(card("db-1"), "")
	b.checkLayouts("1")

	b.expectFailedRequests()
	gone.Store(true)
	b.awaitHeadline("Unknown", "no news from db-1")
	b.awaitText(".stale #advice", "Open the page of another member")
	b.awaitButtons("#actions", "")
	b.screenshot("gone")
	gone.Store(false)
	b.awaitText("body:not(.stale) h1", "Healthy")
	b.awaitButtons("#actions", "snapshot,backup,add member")
}

// serveAnswers serves the page with fixed answers, in which @ stands for markup. Other requests fail with it.
func serveAnswers(t *testing.T, answers map[string]string) string {
	handler := startCluster(t, 1, nil).handler("db-1")
	return serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/" {
			handler.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "text/event-stream")
		answer, ok := answers[r.URL.Path]
		if !ok {
			w.WriteHeader(http.StatusServiceUnavailable)
			answer = `{"error":"@"}`
		}
		io.WriteString(w, strings.ReplaceAll(answer, "@", markup))
	})
}

// No node accepts such an ID, so the answers are written here.
func TestWhatPeersSayStaysText(t *testing.T) {
	t.Parallel()
	b := open(t, serveAnswers(t, map[string]string{
		"/options":      `{"allow_changes":true,"actions":[{"name":"@","for_member":true,"confirm":"@"}]}`,
		"/status":       `{"id":"@"}`,
		"/metrics.json": `null`,
		"/events":       `data: {"time":"2026-01-01T00:00:00Z","node":"@","peer":"@","action":"@","because":"@","fields":{"@":"@"}}` + "\n\n",
		"/summary": `{"state":"down","headline":"@","advice":"@","unready":{"b":"@"},"members":[
			{"member":{"id":"@","address":"@","role":"voter"},"error":"@"},
			{"member":{"id":"b","role":"voter"},"status":{"role":"follower","term":2,"reason":"@!","leader":"@",
			"snapshot_index":1200000,"applied_index":1240000,"commit_index":1260000,"durable_index":1280000,"last_index":1290000,
			"receiving":{"done":1024,"total":4096,"bytes_per_second":512}}}]}`,
	}))
	b.expectFailedRequests()
	require.Equal(t, shownMarkup+": "+shownMarkup, b.clickAndAnswer(".down button", true))
	for _, selector := range []string{"title", "h1", "#advice", "#actions", "#notice.failed", ".down h2", ".down .trouble",
		".follower details", ".follower .readiness", "#plots", "#events"} {
		b.awaitText(selector, shownMarkup)
	}
	require.Empty(t, b.eval(`$("img")`))
	require.NotContains(t, b.eval(`$("html").textContent + $(".down button").ariaLabel`), "\u202e")
	require.Equal(t, "0.25", b.eval(`$("progress").value`))
	b.checkLayouts("transfer")
}

// A frozen process and a broken link look alike: calls time out.
func TestSilentMemberMayBeFrozen(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, nil)
	b := c.open("db-1")
	c.network.Isolate("db-3")
	b.awaitHeadline("Degraded", "2 of 3")
	b.awaitText("#advice", "frozen")
}

func TestTracePageDraws(t *testing.T) {
	world := sim.NewWorld(1)
	network := world.NewNetwork(2, sim.Quality{Delay: 50 * time.Millisecond})
	trace := world.Record(network, []string{"a", "b"}, func(any) sim.Label { return sim.Label{Kind: "append", Text: "entries"} })
	world.After(time.Second, func() {
		trace.Show(0, sim.State{Up: true, Role: "leader", Term: 3})
		trace.Show(1, sim.State{Up: true, Frozen: true, Role: "follower", Term: 3})
		world.Log(sim.Line{Kind: "become leader", Peer: -1, Text: markup})
		network.Send(0, 1, "entries", func() {})
	})
	world.RunUntil(3*time.Second, func() bool { return false })
	var page strings.Builder
	require.NoError(t, trace.WritePage(&page, "a run", nil, nil))
	b := open(t, serve(t, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, page.String()) }))
	b.awaitText("#timeline", shownMarkup)
	b.awaitLeaderBand()
	b.click("#theme")
	b.awaitLeaderBand()
	b.screenshot("trace")
}
