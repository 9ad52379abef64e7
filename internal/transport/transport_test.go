package transport_test

import (
	"context"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/raft/raft"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/rafttest"
)

// transportUnderTest is a transport that does not serve yet, with what it is to
// be served with. A pair of them knows each other's addresses.
type transportUnderTest struct {
	raft.Transport
	Local raft.Local
}

var transportPairs = map[string]func(t *testing.T) (a, b transportUnderTest){
	"Unix": func(t *testing.T) (a, b transportUnderTest) {
		dir := t.TempDir()
		peers := map[raft.NodeID]string{"a": filepath.Join(dir, "a"), "b": filepath.Join(dir, "b")}
		a = transportUnderTest{newUnixTransport(peers), raft.Local{ID: "a", Address: peers["a"]}}
		b = transportUnderTest{newUnixTransport(peers), raft.Local{ID: "b", Address: peers["b"]}}
		return a, b
	},
	"Memory": func(t *testing.T) (a, b transportUnderTest) {
		network := raft.NewMemoryNetwork()
		return transportUnderTest{network.Transport("a"), raft.Local{ID: "a"}}, transportUnderTest{network.Transport("b"), raft.Local{ID: "b"}}
	},
	"TCP": func(t *testing.T) (a, b transportUnderTest) { return newTCPPair(t, 2*time.Second) },
	"TLS": func(t *testing.T) (a, b transportUnderTest) {
		return newTCPPair(t, 5*time.Second, raft.WithTLS(testenv.TLSConfig(t)))
	},
}

func TestTransports(t *testing.T) {
	for name, newPair := range transportPairs {
		t.Run(name, func(t *testing.T) {
			rafttest.TestTransport(t, func(t *testing.T) (rafttest.Endpoint, rafttest.Endpoint) {
				a, b := newPair(t)
				return rafttest.Endpoint(a), rafttest.Endpoint(b)
			})
		})
	}
}

// A cluster over real sockets elects a leader, replicates, loses the leader and goes on.
func TestClusterOverUnixSockets(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	peers := map[raft.NodeID]string{}
	for _, id := range []raft.NodeID{"a", "b", "c"} {
		peers[id] = filepath.Join(dir, string(id))
	}
	testCluster(t, peers, func(raft.NodeID) raft.Transport { return newUnixTransport(peers) })
}

func TestClusterOverTCP(t *testing.T) {
	t.Parallel()
	peers, newTransport := loopbackPeers(t)
	testCluster(t, peers, newTransport)
}

// loopbackPeers returns three members that listen on ports of their own.
func loopbackPeers(t *testing.T) (map[raft.NodeID]string, func(raft.NodeID) raft.Transport) {
	peers := map[raft.NodeID]string{}
	listeners := map[raft.NodeID]net.Listener{}
	for _, id := range []raft.NodeID{"a", "b", "c"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		listeners[id], peers[id] = l, l.Addr().String()
	}
	return peers, func(id raft.NodeID) raft.Transport {
		return raft.NewTCPTransport(peers, 500*time.Millisecond, raft.WithListener(listeners[id]))
	}
}

func testCluster(t *testing.T, peers map[raft.NodeID]string, newTransport func(raft.NodeID) raft.Transport) {
	testClusterWith(t, peers, newTransport, 0, func(raft.NodeID) raft.Storage { return raft.NewMemoryStorage() })
}

// testClusterWith has 40 commands of at least so many bytes applied, with the leader stopped
// in the middle.
func testClusterWith(t *testing.T, peers map[raft.NodeID]string, newTransport func(raft.NodeID) raft.Transport, bytes int, newStorage func(raft.NodeID) raft.Storage) {
	nodes := map[raft.NodeID]*raft.Node{}
	machines := map[raft.NodeID]*countingMachine{}
	for id := range peers {
		config := raft.NewConfig(id, peers[id], peers)
		config.Storage = newStorage(id)
		config.HeartbeatInterval, config.ElectionTimeout = 50*time.Millisecond, 600*time.Millisecond // no busy machine is so slow
		config.DiskStallLimit = time.Minute                                                          // but its disk can be
		machines[id] = new(countingMachine)
		nodes[id] = runNode(t, config, machines[id], newTransport(id))
	}
	ctx := testenv.Context(t)
	propose := func(command string) {
		for {
			for _, n := range nodes {
				result, err := n.Propose(ctx, []byte(command))
				if err == nil {
					require.NotEmpty(t, result.Response)
					return
				}
				require.ErrorIs(t, err, raft.ErrNotAccepted)
			}
			require.NoError(t, ctx.Err(), "no leader")
			time.Sleep(5 * time.Millisecond)
		}
	}
	awaitApplied := func(count int64) {
		for id := range nodes {
			require.Eventually(t, func() bool { return machines[id].applied.Load() == count }, 5*time.Second, time.Millisecond)
		}
	}
	for i := range 20 {
		propose(strings.Repeat("x", bytes+i))
	}
	awaitApplied(20) // or chance decides whether a message has entries of two terms
	for id, n := range nodes {
		if s := n.Status(); s.Role == raft.Leader {
			require.NoError(t, n.Stop(ctx))
			delete(nodes, id)
			break
		}
	}
	for i := range 20 {
		propose(strings.Repeat("y", bytes+i))
	}
	awaitApplied(40)
	var sums []int64
	for id, n := range nodes {
		require.NoError(t, n.Stop(ctx))
		sums = append(sums, machines[id].sum.Load())
	}
	require.Equal(t, sums[0], sums[1])
}

// transportNode is one side of a pair.
type transportNode struct {
	raft.Transport
	id      raft.NodeID
	local   raft.Local
	handler *fakeHandler
}

func newTransportNode(u transportUnderTest) *transportNode {
	if u.Local.Logger == nil {
		u.Local.Logger = zap.NewNop()
	}
	return &transportNode{u.Transport, u.Local.ID, u.Local, new(fakeHandler)}
}

func (n *transportNode) headerTo(to *transportNode) raft.Header {
	return raft.Header{Fingerprint: n.local.Fingerprint, From: n.id, To: to.id, Incarnation: n.local.Incarnation}
}

// fakeHandler answers as its functions say; without one, with a response that
// repeats the request's term.
type fakeHandler struct {
	vote      func(context.Context, *raft.VoteRequest) (*raft.VoteResponse, error)
	heartbeat func(context.Context, *raft.Heartbeat) (*raft.HeartbeatResponse, error)
	snapshot  func(context.Context, *raft.InstallSnapshot) (*raft.SnapshotResponse, error)
	forward   func(context.Context, *raft.ForwardRequest) (*raft.ForwardResponse, error)
	begin     func(*raft.AppendEntries, func(*raft.AppendResponse, error))
}

func (h *fakeHandler) HandleVote(ctx context.Context, r *raft.VoteRequest) (*raft.VoteResponse, error) {
	if h.vote != nil {
		return h.vote(ctx, r)
	}
	return &raft.VoteResponse{Term: r.Term}, nil
}

func (h *fakeHandler) HandleHeartbeat(ctx context.Context, r *raft.Heartbeat) (*raft.HeartbeatResponse, error) {
	if h.heartbeat != nil {
		return h.heartbeat(ctx, r)
	}
	return &raft.HeartbeatResponse{Term: r.Term, Round: r.Round}, nil
}

func (h *fakeHandler) HandleAppend(ctx context.Context, r *raft.AppendEntries) (*raft.AppendResponse, error) {
	return &raft.AppendResponse{Term: r.Term, Success: true, Match: proto.LastIndex(r.Entries)}, nil
}

func (h *fakeHandler) HandleSnapshot(ctx context.Context, r *raft.InstallSnapshot) (*raft.SnapshotResponse, error) {
	if h.snapshot != nil {
		return h.snapshot(ctx, r)
	}
	return &raft.SnapshotResponse{Term: r.Term, Next: r.Offset + uint64(len(r.Data))}, nil
}

func (h *fakeHandler) HandleTimeoutNow(ctx context.Context, r *raft.TimeoutNow) (*raft.TimeoutNowResponse, error) {
	return &raft.TimeoutNowResponse{Term: r.Term, Started: true}, nil
}

func (h *fakeHandler) HandleForward(ctx context.Context, r *raft.ForwardRequest) (*raft.ForwardResponse, error) {
	if h.forward != nil {
		return h.forward(ctx, r)
	}
	return &raft.ForwardResponse{Payload: r.Payload}, nil
}

func (h *fakeHandler) BeginAppend(r *raft.AppendEntries, respond func(*raft.AppendResponse, error)) {
	if h.begin != nil {
		h.begin(r, respond)
		return
	}
	respond(&raft.AppendResponse{Term: r.Term, Success: true, Match: r.PrevLogIndex + raft.Index(r.Entries.Len())}, nil)
}

// someAppend returns an append of one entry at index.
func someAppend(header raft.Header, index raft.Index, data string) *raft.AppendEntries {
	return &raft.AppendEntries{
		Header: header, Term: 3, PrevLogIndex: index - 1, PrevLogTerm: 3, LeaderCommit: index - 1, LeaderAddress: "leader:1",
		Entries: raft.MakeEntries(raft.LogEntry{Term: 3, Index: index, Kind: raft.EntryCommand, Data: []byte(data)}),
	}
}

// streamEvents collects the arguments of a stream's callbacks.
type streamEvents struct {
	responses chan *raft.AppendResponse
	closed    chan error
}

func openTestStream(n *transportNode, peer raft.NodeID) (raft.AppendStream, *streamEvents) {
	events := &streamEvents{make(chan *raft.AppendResponse, 10_000), make(chan error, 10)}
	stream := n.Transport.(raft.AppendStreamer).OpenAppendStream(peer,
		func(response *raft.AppendResponse) { events.responses <- response },
		func(err error) { events.closed <- err })
	return stream, events
}
