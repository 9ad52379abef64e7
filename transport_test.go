package raft

import (
	"context"
	"encoding"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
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
		return newTCPPair(t, 5*time.Second, WithTLS(testCertificate(t)))
	},
}

// A cluster over real sockets goes through its whole life: it elects a leader,
// replicates, loses the leader and goes on.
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

// countingMachine answers each command with how many it has applied, and
// remembers their sum.
type countingMachine struct{ applied, sum atomic.Int64 }

func (m *countingMachine) Apply(command []byte) ([]byte, error) {
	m.sum.Add(int64(len(command)) * m.applied.Add(1))
	return fmt.Append(nil, m.applied.Load()), nil
}
func (m *countingMachine) Snapshot() ([]byte, error) { return nil, nil }
func (m *countingMachine) Restore([]byte) error      { return nil }

func testCluster(t *testing.T, peers map[NodeID]string, newTransport func(NodeID) Transport) {
	testClusterWith(t, peers, newTransport, 0, func(NodeID) Storage { return NewMemoryStorage() })
}

// testClusterWith has 40 commands of at least so many bytes applied, with the leader stopped
// in the middle.
func testClusterWith(t *testing.T, peers map[NodeID]string, newTransport func(NodeID) Transport, bytes int, newStorage func(NodeID) Storage) {
	nodes := map[NodeID]*Node{}
	machines := map[NodeID]*countingMachine{}
	var running sync.WaitGroup
	for id := range peers {
		config := NewConfig(id, peers[id], peers)
		config.Storage = newStorage(id)
		config.HeartbeatInterval, config.ElectionTimeout = 50*time.Millisecond, 600*time.Millisecond // no busy machine is so slow
		machines[id] = new(countingMachine)
		n, err := NewNode(config, machines[id], newTransport(id))
		require.NoError(t, err)
		nodes[id] = n
		running.Go(func() { assert.NoError(t, n.Run(context.Background())) })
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
	for i := range 20 {
		propose(strings.Repeat("x", bytes+i))
	}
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
	for id := range nodes {
		require.Eventually(t, func() bool { return machines[id].applied.Load() == 40 }, 5*time.Second, time.Millisecond)
	}
	var sums []int64
	for id, n := range nodes {
		require.NoError(t, n.Stop(ctx))
		sums = append(sums, machines[id].sum.Load())
	}
	running.Wait()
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

// streamEvents collects what a stream's callbacks are told.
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

// unixTransport shows how to write a Transport. It is all that is needed: the
// Node copes with calls that fail, so there is no retry, no queue and no
// stream. An address is the path of a Unix socket, each call has a connection of
// its own, and messages are their AppendBinary bytes, each way in a frame of
//
//	length of what follows (4 bytes), kind of request or error code (2), message or text
type unixTransport struct {
	ctx    context.Context // ends with Close, and with it every connection
	cancel context.CancelFunc
	tasks  sync.WaitGroup // that Close waits for
	peers  atomic.Pointer[map[NodeID]string]
}

func newUnixTransport(peers map[NodeID]string) *unixTransport {
	t := new(unixTransport)
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.peers.Store(&peers)
	return t
}

// Serve listens. The numbers are the kinds of the calls below.
func (t *unixTransport) Serve(local Local, h Handler) error {
	listener, err := net.Listen("unix", local.Address)
	if err != nil {
		return err
	}
	handlers := map[uint16]func([]byte) ([]byte, error){
		1: unixHandler(t.ctx, h.HandleVote), 2: unixHandler(t.ctx, h.HandleHeartbeat), 3: unixHandler(t.ctx, h.HandleAppend),
		4: unixHandler(t.ctx, h.HandleSnapshot), 5: unixHandler(t.ctx, h.HandleTimeoutNow), 6: unixHandler(t.ctx, h.HandleForward),
	}
	context.AfterFunc(t.ctx, func() { listener.Close() })
	t.tasks.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			t.tasks.Go(func() { t.serveConn(conn, handlers) })
		}
	})
	return nil
}

func (t *unixTransport) serveConn(conn net.Conn, handlers map[uint16]func([]byte) ([]byte, error)) {
	defer conn.Close()
	defer context.AfterFunc(t.ctx, func() { conn.Close() })()
	kind, body, err := readUnixFrame(conn)
	if err != nil || handlers[kind] == nil {
		return // the caller learns of it by the end of the connection
	}
	answer, err := handlers[kind](body)
	if err != nil {
		answer = []byte(err.Error())
	}
	writeUnixFrame(conn, uint16(CodeOf(err)), answer)
}

// unixHandler makes one of the Handler's methods a function of bytes.
func unixHandler[R any, Response encoding.BinaryAppender](ctx context.Context, handle func(context.Context, *R) (Response, error)) func([]byte) ([]byte, error) {
	return func(body []byte) ([]byte, error) {
		request, response := new(R), *new(Response)
		err := any(request).(encoding.BinaryUnmarshaler).UnmarshalBinary(body)
		if err == nil {
			response, err = handle(ctx, request)
		}
		if err != nil {
			return nil, err
		}
		return response.AppendBinary(nil)
	}
}

func (t *unixTransport) UpdatePeers(peers map[NodeID]string) { t.peers.Store(&peers) }

func (t *unixTransport) Close() error {
	t.UpdatePeers(nil)
	t.cancel()
	t.tasks.Wait()
	return nil
}

func (t *unixTransport) CallVote(ctx context.Context, to NodeID, r *VoteRequest) (*VoteResponse, error) {
	return callUnix[VoteResponse](ctx, t, to, 1, r)
}
func (t *unixTransport) CallHeartbeat(ctx context.Context, to NodeID, r *Heartbeat) (*HeartbeatResponse, error) {
	return callUnix[HeartbeatResponse](ctx, t, to, 2, r)
}
func (t *unixTransport) CallAppend(ctx context.Context, to NodeID, r *AppendEntries) (*AppendResponse, error) {
	return callUnix[AppendResponse](ctx, t, to, 3, r)
}
func (t *unixTransport) CallSnapshot(ctx context.Context, to NodeID, r *InstallSnapshot) (*SnapshotResponse, error) {
	return callUnix[SnapshotResponse](ctx, t, to, 4, r)
}
func (t *unixTransport) CallTimeoutNow(ctx context.Context, to NodeID, r *TimeoutNow) (*TimeoutNowResponse, error) {
	return callUnix[TimeoutNowResponse](ctx, t, to, 5, r)
}
func (t *unixTransport) CallForward(ctx context.Context, to NodeID, r *ForwardRequest) (*ForwardResponse, error) {
	return callUnix[ForwardResponse](ctx, t, to, 6, r)
}

func callUnix[R any](ctx context.Context, t *unixTransport, peer NodeID, kind uint16, request encoding.BinaryAppender) (*R, error) {
	body, err := request.AppendBinary(nil)
	if err != nil {
		return nil, err
	}
	path := (*t.peers.Load())[peer]
	conn, err := new(net.Dialer).DialContext(ctx, "unix", path)
	if err != nil { // certainly not handed over; from here on that cannot be known
		return nil, fmt.Errorf("%w: %s at %q: %w", ErrUnreachable, peer, path, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	defer context.AfterFunc(t.ctx, func() { conn.Close() })()
	writeUnixFrame(conn, kind, body) // a failure shows in the read
	code, answer, err := readUnixFrame(conn)
	if err != nil {
		return nil, fmt.Errorf("call of %s at %s: %w", peer, path, errors.Join(ctx.Err(), err))
	}
	if ErrorCode(code) != CodeOK { // errors cross as codes: errors.Is works on this side
		return nil, &RemoteError{Peer: peer, Code: ErrorCode(code), Message: string(answer)}
	}
	response := new(R)
	return response, any(response).(encoding.BinaryUnmarshaler).UnmarshalBinary(answer)
}

func writeUnixFrame(w io.Writer, number uint16, body []byte) {
	frame := binary.BigEndian.AppendUint32(nil, uint32(2+len(body)))
	w.Write(append(binary.BigEndian.AppendUint16(frame, number), body...))
}

// readUnixFrame believes no length beyond that of any message: the rest is cut off, and not read.
func readUnixFrame(r io.Reader) (number uint16, body []byte, err error) {
	frame := make([]byte, 4)
	if _, err = io.ReadFull(r, frame); err == nil {
		frame = make([]byte, min(max(2, binary.BigEndian.Uint32(frame)), 64<<20))
		_, err = io.ReadFull(r, frame)
	}
	return binary.BigEndian.Uint16(frame), frame[2:], err
}
