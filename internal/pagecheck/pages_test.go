package pagecheck

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/sim"
)

const markup = `<img src=x onerror=alert(1)>`

type stateless struct{}

func (stateless) Apply([]byte) ([]byte, error) { return nil, nil }
func (stateless) Snapshot() ([]byte, error)    { return nil, nil }
func (stateless) Restore([]byte) error         { return nil }

// startNodes starts a cluster whose first member has markup as its metadata.
func startNodes(t *testing.T, count int) (nodes []*raft.Node) {
	network, peers := raft.NewMemoryNetwork(), map[raft.NodeID]string{}
	idOf := func(i int) raft.NodeID { return raft.NodeID(fmt.Sprint("db-", i+1)) }
	for i := range count {
		peers[idOf(i)] = fmt.Sprint(idOf(i), ":7000")
	}
	for i := range count {
		config := raft.NewConfig(idOf(i), peers[idOf(i)], peers)
		config.Storage = raft.NewMemoryStorage()
		if i == 0 {
			config.Metadata = []byte(markup)
		}
		node, err := raft.NewNode(config, stateless{}, network.Transport(config.ID))
		require.NoError(t, err)
		require.NoError(t, node.Start(t.Context()))
		t.Cleanup(func() { node.Stop(context.Background()) })
		nodes = append(nodes, node)
	}
	return nodes
}

func serve(t *testing.T, handler http.HandlerFunc) string {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL + "/"
}

func TestReadOnlyPageBelowAPrefix(t *testing.T) {
	nodes := startNodes(t, 7)
	b := open(t, serve(t, http.StripPrefix("/raft", admin.Handler(nodes[0], admin.Options{})).ServeHTTP)+"raft/")
	b.awaitText("#facts", "7 of 7 answering · read-only")
	b.awaitText(".metadata", markup)
	require.Empty(t, b.eval(`$("img") || $(".buttons button")`))
	b.checkLayouts("7")
	require.NoError(t, nodes[4].Stop(t.Context()))
	b.awaitText(".down h2", "db-5")
	require.NoError(t, nodes[0].Stop(t.Context()))
	b.awaitText("h1", "db-1 has stopped")
}

func TestChangesAndALostConnection(t *testing.T) {
	handler := admin.Handler(startNodes(t, 1)[0], admin.Options{AllowChanges: true})
	var gone atomic.Bool
	b := open(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		if gone.Load() {
			panic(http.ErrAbortHandler)
		}
		handler.ServeHTTP(w, r)
	}))
	b.awaitText("h1", "db-1 leads")
	b.awaitText(".metadata", markup)
	b.click(button("snapshot"))
	b.await(`$(".snapshot dd").textContent > 0`)
	b.checkLayouts("1")

	b.click("[aria-expanded]")
	b.eval(`["db-2", "db-2:7000", "learner"].forEach((value, i) => $("#add").elements[i].value = value)`)
	b.expectFailedRequests()
	b.click("#add button")
	b.awaitText("#notice.failed", "add db-2: raft: ")

	gone.Store(true)
	b.awaitText(".stale h1", "Connection lost")
	b.screenshot("gone")
	gone.Store(false)
	b.awaitText("body:not(.stale) h1", "db-1 leads")
}

// No node accepts such an ID, so the answers are written here.
func TestWhatPeersSayStaysText(t *testing.T) {
	handler := admin.Handler(startNodes(t, 1)[0], admin.Options{})
	answers := map[string]string{
		"/events": `data: {"time":"2026-01-01T00:00:00Z","node":"@","action":"@","because":"@","fields":{"@":"@"}}` + "\n\n",
		"/cluster": `[{"member":{"id":"@","address":"@"},"error":"@"}, {"member":{"id":"b"},"status":{"role":"follower","term":2,"reason":"@",
			"snapshot_index":1200000,"applied_index":1240000,"commit_index":1260000,"durable_index":1280000,"last_index":1290000,
			"receiving":{"done":1024,"total":4096,"bytes_per_second":512}}}]`,
	}
	b := open(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		if answer, ok := answers[r.URL.Path]; ok {
			w.Header().Set("Content-Type", "text/event-stream")
			io.WriteString(w, strings.ReplaceAll(answer, "@", markup))
		} else {
			handler.ServeHTTP(w, r)
		}
	}))
	for _, selector := range []string{".down h2", ".down .trouble", ".follower .trouble", "#events"} {
		b.awaitText(selector, markup)
	}
	require.Empty(t, b.eval(`$("img")`))
	require.Equal(t, "0.25", b.eval(`$("progress").value`))
	b.checkLayouts("transfer")
}

func TestTracePageDraws(t *testing.T) {
	world := sim.NewWorld(1)
	network := world.NewNetwork(2, sim.Quality{Delay: 50 * time.Millisecond})
	trace := world.Record(network, []string{"a", "b"}, func(any) sim.Label { return sim.Label{Kind: "append", Text: "entries"} })
	world.After(time.Second, func() {
		trace.Show(0, sim.State{Up: true, Role: "leader", Term: 3})
		trace.Show(1, sim.State{Up: true, Frozen: true, Role: "follower", Term: 3})
		world.Note(sim.Line{Kind: "become leader", Peer: -1, Text: markup})
		network.Send(0, 1, "entries", func() {})
	})
	world.RunUntil(3*time.Second, func() bool { return false })
	var page strings.Builder
	require.NoError(t, trace.WritePage(&page, "a life", nil, nil))
	b := open(t, serve(t, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, page.String()) }))
	b.awaitText("#story", markup)
	b.awaitLeaderBand()
	b.click("#theme")
	b.awaitLeaderBand()
	b.screenshot("trace")
}
