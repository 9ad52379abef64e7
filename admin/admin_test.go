package admin

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

type megabyteMachine struct{}

func (megabyteMachine) Apply([]byte) ([]byte, error) { return nil, nil }
func (megabyteMachine) Snapshot() ([]byte, error)    { return make([]byte, 1<<20), nil }
func (megabyteMachine) Restore([]byte) error         { return nil }

// slowStorage takes an hour for each write while slow is set.
type slowStorage struct {
	raft.Storage
	slow atomic.Bool
}

func (s *slowStorage) Save(batch raft.SaveBatch) error {
	if s.slow.Load() {
		time.Sleep(time.Hour)
	}
	return s.Storage.Save(batch)
}

type servedNode struct {
	http.Handler
	node    *raft.Node
	storage *slowStorage
}

// withLeader runs a test on a cluster of one, in virtual time. The test fails if a goroutine outlives the node.
func withLeader(t *testing.T, options Options, test func(*testing.T, servedNode)) {
	synctest.Test(t, func(t *testing.T) {
		storage := &slowStorage{Storage: raft.NewMemoryStorage()}
		config := raft.Config{ID: "a", Address: "a:1", Peers: map[raft.NodeID]string{"a": "a:1"}, Storage: storage}
		node, err := raft.NewNode(config, megabyteMachine{}, raft.NewMemoryNetwork().Transport("a"))
		require.NoError(t, err)
		handler := Handler(node, options)
		require.NoError(t, node.Start(t.Context()))
		defer node.Stop(t.Context())
		_, err = node.WaitForLeader(t.Context())
		require.NoError(t, err)
		_, err = node.Propose(t.Context(), []byte("x"))
		require.NoError(t, err)
		synctest.Wait()
		test(t, servedNode{handler, node, storage})
	})
}

// expect serves "METHOD TARGET [BODY]" without a network, checks the status and returns the body.
func expect(t *testing.T, h http.Handler, status int, request string, headers ...string) string {
	t.Helper()
	parts := append(strings.SplitN(request, " ", 3), "")
	r, w := httptest.NewRequest(parts[0], parts[1], strings.NewReader(parts[2])), httptest.NewRecorder()
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Set(name, value)
	}
	h.ServeHTTP(w, r)
	assert.Equal(t, status, w.Code, "%.80s: %.200s", request, w.Body)
	return w.Body.String()
}

func TestReadOnlyByDefault(t *testing.T) {
	withLeader(t, Options{}, func(t *testing.T, s servedNode) {
		for _, request := range []string{"POST /members", "DELETE /members/a", "POST /transfer", "POST /snapshot", "POST /backup", "POST /actions/x"} {
			assert.Contains(t, expect(t, s, 403, request), "AllowChanges")
		}
		expect(t, s, 405, "GET /backup")
		assert.JSONEq(t, `{"allow_changes":false,"actions":[]}`, expect(t, s, 200, "GET /options"))
		assert.Contains(t, expect(t, s, 200, "GET /metrics.json"), `"proposals_committed":1`)
	})
}

func TestOtherSitesAreRefused(t *testing.T) {
	ok := view(func(context.Context) any { return nil })
	h := Options{AllowChanges: true}.guard(ok)
	expect(t, h, 403, "POST http://localhost/", "Origin: http://other.test")
	expect(t, h, 403, "POST http://localhost/", "Sec-Fetch-Site: same-site")
	expect(t, h, 403, "POST http://rebound.test/", "Origin: http://rebound.test")
	expect(t, h, 200, "POST http://[::1]:81/", "Origin: http://[::1]:81")
	expect(t, h, 200, "POST http://db.test/")
	h = Options{AllowChanges: true, Hosts: []string{"DB.test"}}.guard(ok)
	expect(t, h, 200, "POST http://db.test:81/", "Origin: http://db.test:81")
	expect(t, h, 403, "GET http://rebound.test/")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest("GET", "http://localhost/", nil))
	assert.Equal(t, "DENY", w.Header().Get("X-Frame-Options"))
}

func TestFailedChangesSayWhy(t *testing.T) {
	fail := func(_ context.Context, id raft.NodeID) error { return errors.New("not " + string(id)) }
	withLeader(t, Options{AllowChanges: true, Actions: []Action{{Name: "cut off", ForMember: true, Do: fail}, {Name: "nil"}}}, func(t *testing.T, s servedNode) {
		for _, body := range []string{"", "{}", `{"id":"a","address":"a:1","rol":1}`, `{"id":"a","address":"a:1"}{}`} {
			expect(t, s, 400, "POST /members "+body)
		}
		expect(t, s, 413, "POST /members "+strings.Repeat(" ", maxBodyBytes)+`{"id":"a","address":"a:1"}`)
		expect(t, s, 404, "DELETE /members/b")
		assert.Contains(t, expect(t, s, 400, "POST /transfer?to=b;"), "semicolon")
		expect(t, s, 404, "POST /actions/nil")
		expect(t, s, 400, "POST /actions/cut%20off")
		assert.JSONEq(t, `{"error":"not b"}`, expect(t, s, 500, "POST /actions/cut%20off?member=b"))
	})
	assert.Equal(t, 504, statusOf(&raft.OutcomeUnknownError{Cause: raft.ErrCannotFollow}))
}

type hookedWriter struct {
	http.ResponseWriter
	hook func()
}

func (w hookedWriter) Write(p []byte) (int, error) {
	w.hook()
	return w.ResponseWriter.Write(p)
}

func (w hookedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func TestBackupThatFailsHalfwayBreaksTheResponse(t *testing.T) {
	withLeader(t, Options{AllowChanges: true}, func(t *testing.T, s servedNode) {
		recovering := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w = hookedWriter{w, func() { assert.NoError(t, s.node.Stop(t.Context())) }}
			assert.PanicsWithValue(t, http.ErrAbortHandler, func() { s.ServeHTTP(w, r) })
		})}
		pipes := testenv.NewPipeNetwork()
		go recovering.Serve(pipes.Listen("pipe:1"))
		defer recovering.Close()
		dial := func(ctx context.Context, _, to string) (net.Conn, error) { return pipes.Dialer("client")(ctx, to) }
		client := http.Client{Transport: &http.Transport{DialContext: dial}}
		response, err := client.Post("http://pipe:1/backup", "", nil)
		require.NoError(t, err)
		defer response.Body.Close()
		_, err = io.ReadAll(response.Body)
		assert.ErrorIs(t, err, io.ErrUnexpectedEOF)
		expect(t, s, 503, "POST /backup")
	})
}

func TestScrapeDoesNotWaitForTheDisk(t *testing.T) {
	withLeader(t, Options{}, func(t *testing.T, s servedNode) {
		assert.Contains(t, expect(t, s, 200, "GET /readyz"), "[+]leader ok\n")
		assert.NotContains(t, expect(t, s, 200, "GET /readyz?noleader"), "leader")
		assert.Contains(t, expect(t, s, 200, "GET /readyz?noleader=false"), "leader")
		s.storage.slow.Store(true)
		s.node.ProposeAsync([]byte("x"), func(raft.Result, error) {})
		time.Sleep(time.Second)
		began := time.Now()
		text := expect(t, s, 200, "GET /metrics")
		assert.Zero(t, time.Since(began))
		assert.Contains(t, text, `raft_cause{node="a",cause="disk_stalled"} 1`)
		assert.Contains(t, text, `raft_proposal_stage_seconds_bucket{node="a",stage="disk",le="+Inf"} 1`)
		assert.Contains(t, expect(t, s, 503, "GET /readyz"), "[-]disk failed")
		expect(t, s, 200, "GET /healthz")
		s.storage.slow.Store(false)
		time.Sleep(time.Hour)
	})
}

func TestEachCheckOfReadinessCanFail(t *testing.T) {
	for name, s := range map[string]raft.Status{
		"leader":   {CommitIndex: 5},
		"applied":  {Leader: "b", CommitIndex: 6},
		"node":     {Leader: "b", Causes: []raft.Cause{raft.CauseStarting}},
		"member":   {Leader: "b", Causes: []raft.Cause{raft.CauseNotMember}},
		"snapshot": {Leader: "b", Receiving: &raft.SnapshotTransfer{}},
		"state":    {Leader: "b", ID: "a", Comparison: &raft.Comparison{Differing: []raft.NodeID{"a"}}},
	} {
		for _, c := range s.Readiness(raft.ReadyOptions{MaxLag: 5}) {
			assert.Equal(t, c.Name == name, c.Failure != "", "check %s in case %s", c.Name, name)
		}
	}
}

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

func TestLabelsAreEscaped(t *testing.T) {
	peer := raft.PeerStatus{ID: "b", Match: 2, Snapshot: &raft.SnapshotTransfer{Peer: "b", Done: 3, BytesPerSecond: 2}}
	text := string(renderMetrics(raft.Status{ID: "\"\\\n", LastIndex: 9, Peers: []raft.PeerStatus{peer}}, raft.Metrics{}, raft.ReadyOptions{}))
	assert.Contains(t, text, `raft_peer_lag_entries{node="\"\\\n",peer="b"} 7`)
	assert.Contains(t, text, `raft_snapshot_transfer_bytes_per_second{node="\"\\\n",direction="send",peer="b"} 2`)
	assert.Contains(t, text, `raft_snapshot_transfer_bytes{node="\"\\\n",direction="send",peer="b"} 3`)
}

func TestManualAndAlertsNameTheMetrics(t *testing.T) {
	names := regexp.MustCompile(`\braft_\w+`)
	namesIn := func(file string) []string {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		return names.FindAllString(string(text), -1)
	}
	text, manual := string(renderMetrics(raft.Status{}, raft.Metrics{}, raft.ReadyOptions{})), namesIn("../docs/monitoring.md")
	assert.Subset(t, names.FindAllString(text, -1), append(namesIn("alerts.yml"), manual...))
	for _, family := range regexp.MustCompile(`# TYPE (\w+)`).FindAllStringSubmatch(text, -1) {
		assert.Contains(t, manual, family[1])
	}
}

func TestChangingAStatusDoesNotChangeTheNode(t *testing.T) {
	withLeader(t, Options{}, func(t *testing.T, s servedNode) {
		require.NoError(t, s.node.EnsureMember(t.Context(), raft.Member{ID: "a", Address: "a:1", Metadata: []byte("x")}))
		s.node.Status().Members[0].Metadata[0] = 'y'
		assert.Equal(t, "x", string(s.node.Status().Members[0].Metadata))
		require.NoError(t, s.node.Stop(t.Context()))
		s.node.Status().Members[0].Address = "changed"
		assert.NotContains(t, expect(t, s, 200, "GET /status"), "changed")
	})
}
