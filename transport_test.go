package raft

import (
	"context"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
)

// transportUnderTest is a transport that does not serve yet, with what it is to
// be served with. A pair of them knows each other's addresses.
type transportUnderTest struct {
	Transport
	Local Local
}

// TransportPairs make the transports for TestTransports. That is in package raft_test, because this
// package cannot import rafttest.
var TransportPairs = map[string]func(t *testing.T) (a, b transportUnderTest){
	"Unix": func(t *testing.T) (a, b transportUnderTest) {
		dir := t.TempDir()
		peers := map[NodeID]string{"a": filepath.Join(dir, "a"), "b": filepath.Join(dir, "b")}
		a = transportUnderTest{newUnixTransport(peers), Local{ID: "a", Address: peers["a"]}}
		b = transportUnderTest{newUnixTransport(peers), Local{ID: "b", Address: peers["b"]}}
		return a, b
	},
	"Memory": func(t *testing.T) (a, b transportUnderTest) {
		network := NewMemoryNetwork()
		return transportUnderTest{network.Transport("a"), Local{ID: "a"}}, transportUnderTest{network.Transport("b"), Local{ID: "b"}}
	},
	"TCP": func(t *testing.T) (a, b transportUnderTest) { return newTCPPair(t, 2*time.Second) },
	"TLS": func(t *testing.T) (a, b transportUnderTest) {
		return newTCPPair(t, 5*time.Second, WithTLS(testenv.TLSConfig(t)))
	},
}

// A cluster over real sockets elects a leader, replicates, loses the leader and goes on.
func TestClusterOverUnixSockets(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	peers := map[NodeID]string{}
	for _, id := range []NodeID{"a", "b", "c"} {
		peers[id] = filepath.Join(dir, string(id))
	}
	testCluster(t, peers, func(NodeID) Transport { return newUnixTransport(peers) })
}

func TestClusterOverTCP(t *testing.T) {
	t.Parallel()
	peers, newTransport := loopbackPeers(t)
	testCluster(t, peers, newTransport)
}

// loopbackPeers returns three members that listen on ports of their own.
func loopbackPeers(t *testing.T) (map[NodeID]string, func(NodeID) Transport) {
	peers := map[NodeID]string{}
	listeners := map[NodeID]net.Listener{}
	for _, id := range []NodeID{"a", "b", "c"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		listeners[id], peers[id] = l, l.Addr().String()
	}
	return peers, func(id NodeID) Transport {
		return NewTCPTransport(peers, 500*time.Millisecond, WithListener(listeners[id]))
	}
}

func testCluster(t *testing.T, peers map[NodeID]string, newTransport func(NodeID) Transport) {
	testClusterWith(t, peers, newTransport, 0, func(NodeID) Storage { return NewMemoryStorage() })
}

// testClusterWith has 40 commands of at least so many bytes applied, with the leader stopped
// in the middle.
func testClusterWith(t *testing.T, peers map[NodeID]string, newTransport func(NodeID) Transport, bytes int, newStorage func(NodeID) Storage) {
	nodes := map[NodeID]*Node{}
	machines := map[NodeID]*countingMachine{}
	for id := range peers {
		config := NewConfig(id, peers[id], peers)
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
				require.ErrorIs(t, err, ErrNotAccepted)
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
		if s := n.Status(); s.Role == Leader {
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
	Transport
	id      NodeID
	local   Local
	handler *fakeHandler
}

func newTransportNode(u transportUnderTest) *transportNode {
	if u.Local.Logger == nil {
		u.Local.Logger = zap.NewNop()
	}
	return &transportNode{u.Transport, u.Local.ID, u.Local, new(fakeHandler)}
}

func (n *transportNode) headerTo(to *transportNode) Header {
	return Header{Fingerprint: n.local.Fingerprint, From: n.id, To: to.id, Incarnation: n.local.Incarnation}
}

// fakeHandler answers as its functions say; without one, with a response that
// repeats the request's term.
type fakeHandler struct {
	vote      func(context.Context, *VoteRequest) (*VoteResponse, error)
	heartbeat func(context.Context, *Heartbeat) (*HeartbeatResponse, error)
	snapshot  func(context.Context, *InstallSnapshot) (*SnapshotResponse, error)
	forward   func(context.Context, *ForwardRequest) (*ForwardResponse, error)
	begin     func(*AppendEntries, func(*AppendResponse, error))
}

func (h *fakeHandler) HandleVote(ctx context.Context, r *VoteRequest) (*VoteResponse, error) {
	if h.vote != nil {
		return h.vote(ctx, r)
	}
	return &VoteResponse{Term: r.Term}, nil
}

func (h *fakeHandler) HandleHeartbeat(ctx context.Context, r *Heartbeat) (*HeartbeatResponse, error) {
	if h.heartbeat != nil {
		return h.heartbeat(ctx, r)
	}
	return &HeartbeatResponse{Term: r.Term, Round: r.Round}, nil
}

func (h *fakeHandler) HandleAppend(ctx context.Context, r *AppendEntries) (*AppendResponse, error) {
	return &AppendResponse{Term: r.Term, Success: true, Match: proto.LastIndex(r.Entries)}, nil
}

func (h *fakeHandler) HandleSnapshot(ctx context.Context, r *InstallSnapshot) (*SnapshotResponse, error) {
	if h.snapshot != nil {
		return h.snapshot(ctx, r)
	}
	return &SnapshotResponse{Term: r.Term, Next: r.Offset + uint64(len(r.Data))}, nil
}

func (h *fakeHandler) HandleTimeoutNow(ctx context.Context, r *TimeoutNow) (*TimeoutNowResponse, error) {
	return &TimeoutNowResponse{Term: r.Term, Started: true}, nil
}

func (h *fakeHandler) HandleForward(ctx context.Context, r *ForwardRequest) (*ForwardResponse, error) {
	if h.forward != nil {
		return h.forward(ctx, r)
	}
	return &ForwardResponse{Payload: r.Payload}, nil
}

func (h *fakeHandler) BeginAppend(r *AppendEntries, respond func(*AppendResponse, error)) {
	if h.begin != nil {
		h.begin(r, respond)
		return
	}
	respond(&AppendResponse{Term: r.Term, Success: true, Match: r.PrevLogIndex + Index(r.Entries.Len())}, nil)
}

// someAppend returns an append of one entry at index.
func someAppend(header Header, index Index, data string) *AppendEntries {
	return &AppendEntries{
		Header: header, Term: 3, PrevLogIndex: index - 1, PrevLogTerm: 3, LeaderCommit: index - 1, LeaderAddress: "leader:1",
		Entries: MakeEntries(LogEntry{Term: 3, Index: index, Kind: EntryCommand, Data: []byte(data)}),
	}
}

// streamEvents collects the arguments of a stream's callbacks.
type streamEvents struct {
	responses chan *AppendResponse
	closed    chan error
}

func openTestStream(n *transportNode, peer NodeID) (AppendStream, *streamEvents) {
	events := &streamEvents{make(chan *AppendResponse, 10_000), make(chan error, 10)}
	stream := n.Transport.(AppendStreamer).OpenAppendStream(peer,
		func(response *AppendResponse) { events.responses <- response },
		func(err error) { events.closed <- err })
	return stream, events
}
