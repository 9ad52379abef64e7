package admin

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// textMachine has a text as its state. It refuses the state "refused", and takes an hour to check "slow", and a moment for "brief".
type textMachine struct{ text atomic.Value }

func (m *textMachine) Apply(command []byte) ([]byte, error) {
	m.text.Store(string(command))
	return nil, nil
}

func (m *textMachine) Snapshot() ([]byte, error) { return []byte(m.text.Load().(string)), nil }

func (m *textMachine) Restore(state []byte) error {
	m.text.Store(string(state))
	return nil
}

func (*textMachine) CheckBackup(_ context.Context, r io.Reader) (raft.Index, error) {
	state, err := io.ReadAll(r)
	switch string(state) {
	case "refused":
		return 0, errors.New("no such schema")
	case "brief":
		time.Sleep(time.Millisecond)
	case "slow":
		time.Sleep(time.Hour)
	}
	return 0, err
}

func (megabyteMachine) CheckBackup(context.Context, io.Reader) (raft.Index, error) { return 0, nil }

// withTextCluster runs a test on three nodes with the state "own". a leads.
func withTextCluster(t *testing.T, options Options, test func(t *testing.T, all map[raft.NodeID]servedNode, state func() any)) {
	synctest.Test(t, func(t *testing.T) {
		network, all, machines := raft.NewMemoryNetwork(), map[raft.NodeID]servedNode{}, map[raft.NodeID]*textMachine{}
		peers := map[raft.NodeID]string{"a": "a:1", "b": "b:1", "c": "c:1"}
		for id := range peers {
			machines[id] = new(textMachine)
			config := raft.Config{ID: id, Peers: peers, Priority: 'c' - id[0], ForwardAll: true}
			all[id] = startNode(t, config, machines[id], network.Transport(id), options)
		}
		time.Sleep(15 * time.Second)
		_, err := all["a"].node.Propose(t.Context(), []byte("own"))
		require.NoError(t, err)
		test(t, all, machines["a"].text.Load)
	})
}

func backupOf(t *testing.T, state string) string {
	var file strings.Builder
	require.NoError(t, raft.WriteBackup(&file, raft.EntryID{Index: 1000, Term: 1}, strings.NewReader(state)))
	return file.String()
}

func TestRestoreNeedsItsOwnOption(t *testing.T) {
	for _, options := range []Options{{}, {AllowChanges: true}} {
		withLeader(t, options, func(t *testing.T, s servedNode) {
			assert.Contains(t, expect(t, s, 403, "POST /restore "+backupOf(t, "new")), "AllowRestore")
			expect(t, s, 403, "POST /%72estore "+backupOf(t, "new"))
		})
	}
	withLeader(t, Options{AllowRestore: true}, func(t *testing.T, s servedNode) {
		for _, request := range []string{"POST /members", "POST /snapshot", "POST /backup", "POST /restore/../backup"} {
			assert.Contains(t, expect(t, s, 403, request), "AllowChanges")
		}
		expect(t, s, 405, "GET /restore")
		expect(t, s, 403, "POST http://localhost/restore "+backupOf(t, "new"), "Origin: http://other.test")
		expect(t, s, 403, "POST http://rebound.test/restore "+backupOf(t, "new"), "Origin: http://rebound.test")
		for _, prefix := range []string{"/raft", "/raft/"} {
			expect(t, http.StripPrefix(prefix, s), 200, "POST /raft/restore "+backupOf(t, "new"))
		}
	})
}

func TestRestoreReplacesTheState(t *testing.T) {
	withTextCluster(t, Options{AllowRestore: true}, func(t *testing.T, all map[raft.NodeID]servedNode, state func() any) {
		large := strings.Repeat("x", 4*maxBodyBytes)
		var answer struct{ Index raft.Index }
		require.NoError(t, json.Unmarshal([]byte(expect(t, all["a"], 200, "POST /restore "+backupOf(t, large))), &answer))
		assert.Equal(t, raft.Index(1000+1<<39+1<<20), answer.Index)
		assert.Equal(t, large, state())

		var packed bytes.Buffer
		w := gzip.NewWriter(&packed)
		io.WriteString(w, backupOf(t, "packed"))
		require.NoError(t, w.Close())
		expect(t, all["a"], 200, "POST /restore "+packed.String())
		assert.Equal(t, "packed", state())

		expect(t, all["a"], 200, "POST /restore "+backupOf(t, "padded")+"\x00\x00")
		assert.Equal(t, "padded", state())
	})
}

func TestRefusedRestoreChangesNothing(t *testing.T) {
	withTextCluster(t, Options{AllowRestore: true}, func(t *testing.T, all map[raft.NodeID]servedNode, state func() any) {
		a, whole := all["a"], backupOf(t, "new")
		for _, damaged := range []string{"", "text", whole[:len(whole)-1], whole + "more", strings.Replace(whole, "new", "old", 1)} {
			assert.Contains(t, expect(t, a, 422, "POST /restore "+damaged), "damaged")
		}
		assert.Contains(t, expect(t, a, 501, "POST /restore \x28\xb5\x2f\xfd"), "zstd")
		assert.Contains(t, expect(t, a, 409, "POST /restore "+backupOf(t, "refused")), "no such schema")
		expect(t, a, 400, "POST /restore?force=true "+whole)
		expect(t, http.MaxBytesHandler(a, 20), 413, "POST /restore "+whole)
		assert.Contains(t, expect(t, all["b"], 421, "POST /restore "+whole), `the leader is a","code":"not_leader","advice":"ask the leader's admin handler"`)

		broken, w := io.MultiReader(strings.NewReader(whole), iotest.ErrReader(io.ErrClosedPipe)), httptest.NewRecorder()
		a.ServeHTTP(w, localRequest("POST", "/restore", broken))
		assert.Equal(t, 400, w.Code, w.Body)

		require.NoError(t, a.node.Stop(t.Context()))
		expect(t, a, 503, "POST /restore "+whole)
		assert.Equal(t, "own", state())
	})
}

// readerFunc is an io.Reader.
type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func TestRestoreOutlastsTheServersTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := raft.Config{ID: "a", Peers: map[raft.NodeID]string{"a": "a:1"}, ElectionTimeout: time.Minute, HeartbeatInterval: 10 * time.Second}
		machine := new(textMachine)
		s := startNode(t, config, machine, raft.NewMemoryNetwork().Transport("a"), Options{AllowRestore: true})
		_, err := s.node.Propose(t.Context(), []byte("own"))
		require.NoError(t, err)
		client := pipeClient(t, &http.Server{Handler: s, ReadTimeout: time.Second, WriteTimeout: time.Second})

		file := strings.NewReader(backupOf(t, "slow"))
		response, err := client.Post("http://pipe:1/restore", "", readerFunc(func(p []byte) (int, error) {
			time.Sleep(readTimeout / 2)
			return file.Read(p[:10])
		}))
		require.NoError(t, err)
		response.Body.Close()
		assert.Equal(t, 200, response.StatusCode)

		stalled, rest := io.Pipe()
		defer rest.Close()
		began := time.Now()
		response, err = client.Post("http://pipe:1/restore", "", stalled)
		require.NoError(t, err)
		response.Body.Close()
		assert.Equal(t, 400, response.StatusCode)
		assert.Equal(t, readTimeout, time.Since(began))
		assert.Equal(t, "slow", machine.text.Load())
	})
}

func TestRestoreWithUnknownOutcomeNamesItsEntry(t *testing.T) {
	withTextCluster(t, Options{AllowRestore: true}, func(t *testing.T, all map[raft.NodeID]servedNode, _ func() any) {
		// The followers stop during the check, so the decision is appended and never committed.
		a, answer := all["a"], make(chan string)
		before := a.node.Status().CommitIndex
		go func() { answer <- expect(t, a, 504, "POST /restore "+backupOf(t, "brief")) }()
		synctest.Wait()
		require.Greater(t, a.node.Status().CommitIndex, before)
		require.NoError(t, all["b"].node.Stop(t.Context()))
		require.NoError(t, all["c"].node.Stop(t.Context()))
		assert.Regexp(t, `^{"error":"outcome unknown: the backup may become entry 549756863464 .*","code":"outcome_unknown","index":549756863464,"term":\d+}`, <-answer)
	})
}
