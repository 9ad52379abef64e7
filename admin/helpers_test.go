package admin

import (
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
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

func TestMain(m *testing.M) {
	testenv.Begin()
	m.Run()
}

// compareInterval is shorter than the default, so that tests need fewer heartbeats to find a divergence.
const compareInterval = 20 * time.Second

// megabyteMachine has a snapshot of one megabyte.
type megabyteMachine struct{}

func (megabyteMachine) Apply([]byte) ([]byte, error) { return nil, nil }

func (megabyteMachine) Snapshot() ([]byte, error) { return make([]byte, 1<<20), nil }

func (megabyteMachine) Restore([]byte) error { return nil }

// checksumMachine has a fixed checksum.
type checksumMachine struct {
	megabyteMachine
	sum uint64
}

func (m checksumMachine) Checksum() (uint64, error) { return m.sum, nil }

// slowStorage takes a minute for each write while slow is set.
type slowStorage struct {
	raft.Storage
	slow atomic.Bool
}

func (s *slowStorage) Save(batch raft.SaveBatch) error {
	if s.slow.Load() {
		time.Sleep(time.Minute)
	}
	return s.Storage.Save(batch)
}

type servedNode struct {
	http.Handler
	node    *raft.Node
	storage *slowStorage
}

// startNode starts a founder with its handler. The node stops when the test ends.
func startNode(t *testing.T, config raft.Config, machine raft.StateMachine, transport raft.Transport, options Options) servedNode {
	storage := &slowStorage{Storage: raft.NewMemoryStorage()}
	config.Address, config.Storage, config.CompareInterval = cmp.Or(config.Address, config.Peers[config.ID]), storage, compareInterval
	node, err := raft.NewNode(config, machine, transport)
	require.NoError(t, err)
	handler := Handler(node, options)
	require.NoError(t, node.Start(context.Background()))
	t.Cleanup(func() { _ = node.Stop(context.Background()) })
	return servedNode{Handler: handler, node: node, storage: storage}
}

// onLoopback is the address of the clients in these tests.
const onLoopback = "127.0.0.1:1"

// pipeClient runs a server on pipes, and returns a client that reaches it at pipe:1.
func pipeClient(t *testing.T, server *http.Server) *http.Client {
	pipes := testenv.NewPipeNetwork()
	go server.Serve(pipes.Listen("pipe:1"))
	t.Cleanup(func() {
		_ = server.Close()
		time.Sleep(time.Second) // net/http keeps a connection for half a second if it has not read the whole request
	})
	dial := func(ctx context.Context, _, to string) (net.Conn, error) { return pipes.Dialer(onLoopback)(ctx, to) }
	return &http.Client{Transport: &http.Transport{DialContext: dial}}
}

// withLeader runs a test on a cluster of one, in virtual time. The test fails if a goroutine outlives the node.
func withLeader(t *testing.T, options Options, test func(*testing.T, servedNode)) {
	synctest.Test(t, func(t *testing.T) {
		config := raft.Config{ID: "a", Peers: map[raft.NodeID]string{"a": "a:1"}}
		s := startNode(t, config, megabyteMachine{}, raft.NewMemoryNetwork().Transport("a"), options)
		_, err := s.node.WaitForLeader(t.Context())
		require.NoError(t, err)
		_, err = s.node.Propose(t.Context(), []byte("x"))
		require.NoError(t, err)
		synctest.Wait()
		test(t, s)
	})
}

// withThreeNodes runs a test on three nodes over TCP transports. a leads, and the state of c differs, which
// shows after compareInterval. Each address also answers with "alias." in front.
func withThreeNodes(t *testing.T, test func(*testing.T, map[raft.NodeID]servedNode)) {
	synctest.Test(t, func(t *testing.T) {
		pipes, all := testenv.NewPipeNetwork(), map[raft.NodeID]servedNode{}
		peers := map[raft.NodeID]string{"a": "a:1", "b": "b:1", "c": "c:1"}
		for id, address := range peers {
			dial := func(ctx context.Context, to string) (net.Conn, error) {
				return pipes.Dialer(address)(ctx, strings.TrimPrefix(to, "alias."))
			}
			config := raft.Config{ID: id, Peers: peers, Priority: 'c' - id[0]}
			transport := raft.NewTCPTransport(peers, time.Second, raft.WithListener(pipes.Listen(address)), raft.WithDialer(dial))
			all[id] = startNode(t, config, checksumMachine{sum: uint64(id[0] / 'c')}, transport, Options{AllowChanges: true})
		}
		time.Sleep(15 * time.Second)
		test(t, all)
	})
}

// expect serves "METHOD TARGET [BODY]" without a network, checks the status and returns the body.
func expect(t *testing.T, h http.Handler, status int, request string, headers ...string) string {
	t.Helper()
	parts := append(strings.SplitN(request, " ", 3), "")
	r, w := localRequest(parts[0], parts[1], strings.NewReader(parts[2])), httptest.NewRecorder()
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Set(name, value)
	}
	h.ServeHTTP(w, r)
	assert.Equal(t, status, w.Code, "%.80s: %.200s", request, w.Body)
	return w.Body.String()
}

// localRequest returns a request as a server gets it from loopback.
func localRequest(method, target string, body io.Reader) *http.Request {
	r := httptest.NewRequest(method, target, body)
	r.RemoteAddr = onLoopback
	return r
}
