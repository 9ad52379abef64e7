package raft

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/transport/rpc"
	"github.com/raft/raft/internal/wire"
)

// The numbers on the wire never change.
func TestTCPFrameKinds(t *testing.T) {
	assert.Equal(t, []int{1, 2, 3, 4, 5, 6, 7},
		[]int{kindVote, kindHeartbeat, kindAppend, kindSnapshot, kindTimeoutNow, kindForward, kindStreamedAppend})
}

// listen returns a listener on a free port of loopback.
func listen(t *testing.T) net.Listener {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { listener.Close() })
	return listener
}

func newTCPPair(t *testing.T, timeout time.Duration, options ...TCPOption) (a, b transportUnderTest) {
	listenA, listenB := listen(t), listen(t)
	peers := map[NodeID]string{"a": listenA.Addr().String(), "b": listenB.Addr().String()}
	fingerprint := [16]byte{1, 2, 3}
	with := func(listener net.Listener) []TCPOption {
		return append([]TCPOption{WithListener(listener)}, options...)
	}
	a = transportUnderTest{NewTCPTransport(peers, timeout, with(listenA)...), Local{ID: "a", Address: peers["a"], Fingerprint: fingerprint, Incarnation: 10}}
	b = transportUnderTest{NewTCPTransport(peers, timeout, with(listenB)...), Local{ID: "b", Address: peers["b"], Fingerprint: fingerprint, Incarnation: 11}}
	return a, b
}

// tcpNode is a transport that serves.
type tcpNode struct {
	*transportNode
	tcp  *TCPTransport
	logs *observer.ObservedLogs
}

func startTCP(t *testing.T, u transportUnderTest) *tcpNode {
	zapCore, logs := observer.New(zapcore.WarnLevel)
	u.Local.Logger = zap.New(zapCore)
	n := &tcpNode{newTransportNode(u), u.Transport.(*TCPTransport), logs}
	require.NoError(t, n.Serve(n.local, n.handler))
	t.Cleanup(func() { assert.NoError(t, n.Close()) })
	return n
}

func startTCPPair(t *testing.T, timeout time.Duration, options ...TCPOption) (a, b *tcpNode) {
	first, second := newTCPPair(t, timeout, options...)
	return startTCP(t, first), startTCP(t, second)
}

func (n *tcpNode) heartbeat(t *testing.T, to *tcpNode) error {
	_, err := n.CallHeartbeat(testenv.Context(t), to.id, &Heartbeat{Header: n.headerTo(to.transportNode)})
	return err
}

func rawFrame(t *testing.T, kind, id uint64, message []byte) []byte {
	frame := append(wire.BeginFrame(nil, kind, id), message...)
	require.NoError(t, wire.EndFrame(frame, 0, wire.Part{}))
	return frame
}

// A request that no frame can hold is refused, and disturbs no other.
func TestTCPTooLargeAppendIsRefused(t *testing.T) {
	t.Parallel()
	a, b := startTCPPair(t, 20*time.Second, WithSendQueue(1<<30))
	entered, release := make(chan bool, 1), make(chan bool)
	b.handler.snapshot = func(ctx context.Context, _ *InstallSnapshot) (*SnapshotResponse, error) {
		entered <- true
		select {
		case <-release:
		case <-ctx.Done():
		}
		return &SnapshotResponse{Next: 7}, nil
	}
	called := make(chan error, 1)
	go func() {
		_, err := a.CallSnapshot(t.Context(), b.id, &InstallSnapshot{Header: a.headerTo(b.transportNode)})
		called <- err
	}()
	testenv.Await(t, entered, "the snapshot")
	data := strings.Repeat("x", wire.MaxFrame)
	huge := someAppend(a.headerTo(b.transportNode), 1, data)
	stream, events := openTestStream(a.transportNode, b.id)
	defer stream.Close()
	assert.False(t, stream.Send(huge))
	require.True(t, stream.Send(someAppend(a.headerTo(b.transportNode), 1, "x")))
	assert.Equal(t, Index(1), testenv.Await(t, events.responses, "a response").Match)
	_, err := a.CallAppend(testenv.Context(t), b.id, huge)
	assert.ErrorIs(t, err, ErrTooLarge)
	close(release)
	assert.NoError(t, testenv.Await(t, called, "the end of the snapshot"))
	assert.Empty(t, events.closed)

	// The largest request that Send accepts fits into a frame.
	largest := huge
	largest.Entries = MakeEntries(LogEntry{Term: 3, Index: 1, Kind: EntryCommand, Data: proto.RunsOf(huge.Entries)[0].Body[:maxStreamed-20]})
	largest.LeaderAddress = strings.Repeat("l", proto.MaxAddressBytes)
	largest.From, largest.To = NodeID(strings.Repeat("f", proto.MaxIDBytes)), NodeID(strings.Repeat("t", proto.MaxIDBytes))
	body, err := largest.AppendBinary(wire.BeginFrame(make([]byte, 0, wire.MaxFrame), kindStreamedAppend, 1<<63))
	require.NoError(t, err)
	assert.LessOrEqual(t, proto.EncodedSize(largest.Entries), maxStreamed)
	assert.NoError(t, wire.EndFrame(body, 0, wire.Part{}))
}

func TestTCPWithDialer(t *testing.T) {
	var addresses sync.Map
	a, b := startTCPPair(t, time.Second, WithDialer(func(ctx context.Context, address string) (net.Conn, error) {
		addresses.Store(address, true)
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}))
	require.NoError(t, a.heartbeat(t, b))
	_, dialed := addresses.Load(b.local.Address)
	assert.True(t, dialed)
}

func TestTCPServeErrors(t *testing.T) {
	taken := listen(t)
	transport := NewTCPTransport(nil, 0)
	err := transport.Serve(Local{ID: "a", Address: taken.Addr().String()}, new(fakeHandler))
	require.Error(t, err)
	assert.ErrorContains(t, err, taken.Addr().String())
	assert.ErrorContains(t, err, "WithListener")
	require.NoError(t, transport.Serve(Local{ID: "a", Address: "127.0.0.1:0"}, new(fakeHandler)), "after a failure")
	assert.NotEqual(t, 0, transport.Addr().(*net.TCPAddr).Port)
	assert.ErrorContains(t, transport.Serve(Local{ID: "a", Address: "127.0.0.1:0"}, new(fakeHandler)), "before")
	require.NoError(t, transport.Close())
	assert.Error(t, transport.Serve(Local{ID: "a"}, new(fakeHandler)), "after Close")
	stream := transport.OpenAppendStream("b", nil, nil)
	assert.False(t, stream.Send(new(AppendEntries)))
	stream.Close()
}

// The class of an error decides whether a retry is safe. What is wrong with one request says
// nothing about those that share its connection: the peer may be working on them.
func TestTCPErrorsHaveTheirClass(t *testing.T) {
	for _, sentinel := range []error{ErrTooLarge, ErrOutcomeUnknown, &ApplyError{Index: 1, Err: errors.New("no")}} {
		cause := fmt.Errorf("%w: a third request", sentinel)
		err := tcpErrors.Lost("connection to b at b:1 broke", cause)
		assert.EqualError(t, err, "raft: connection to b at b:1 broke: "+proto.ErrorText(cause))
		assert.NotErrorIs(t, err, sentinel)
		assert.NotErrorIs(t, err, ErrNotAccepted)

		err = tcpErrors.NotSent("b", "b:1", cause)
		assert.EqualError(t, err, "raft: peer unreachable: b at b:1: "+proto.ErrorText(cause))
		assert.ErrorIs(t, err, ErrUnreachable)
		assert.ErrorIs(t, err, ErrNotAccepted)
		assert.NotErrorIs(t, err, sentinel)
	}
	for code := CodeNotAccepted; code <= CodeTransferFailed; code++ {
		sentinel := (&RemoteError{Code: code}).Unwrap()
		if sentinel == nil {
			continue // a gap in the numbers, or the code of a struct
		}
		assert.EqualValues(t, code, tcpErrors.Code(sentinel))
		err := tcpErrors.Refused("b", uint64(code), "raft: on purpose")
		assert.Equal(t, &RemoteError{Peer: "b", Code: code, Message: "raft: on purpose"}, err)
		assert.ErrorIs(t, err, sentinel)
		huge := tcpErrors.Refused("b", 1<<16+uint64(code), "no") // is not cut to its low bits
		assert.Equal(t, CodeInternal, CodeOf(huge))
	}
}

// dialRaw connects to a node by hand, as a peer that calls itself "raw".
func dialRaw(t *testing.T, n *tcpNode) net.Conn {
	conn, err := net.Dial("tcp", n.tcp.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	require.NoError(t, conn.SetDeadline(time.Now().Add(10*time.Second)))
	hello := wire.Hello{MinVersion: 1, MaxVersion: 1, Fingerprint: n.local.Fingerprint, From: "raw", To: string(n.id), Purpose: wire.PurposeBulk}
	_, err = conn.Write(hello.Append(nil))
	require.NoError(t, err)
	_, err = wire.ReadWelcome(bufio.NewReader(conn))
	require.NoError(t, err)
	return conn
}

// Once it is connected a peer speaks for itself only, and in messages that can be read. Anything
// else breaks the connection and reaches no handler, whatever the kind.
func TestW3TCPRequestsThatBreakTheConnection(t *testing.T) {
	_, b := startTCPPair(t, 2*time.Second)
	b.handler.begin = func(*AppendEntries, func(*AppendResponse, error)) { t.Error("an append has arrived") }
	b.handler.vote = func(context.Context, *VoteRequest) (*VoteResponse, error) { panic("a vote has arrived") }
	header := Header{Fingerprint: b.local.Fingerprint, From: "a", To: "b"}
	for kind, request := range map[uint64]rpc.Message{
		kindVote: &VoteRequest{Header: header}, kindHeartbeat: &Heartbeat{Header: header}, kindAppend: &AppendEntries{Header: header},
		kindSnapshot: &InstallSnapshot{Header: header}, kindTimeoutNow: &TimeoutNow{Header: header},
		kindForward: &ForwardRequest{Header: header}, kindStreamedAppend: &AppendEntries{Header: header},
	} {
		nils := append(wire.AppendArrayLen(nil, 12), strings.Repeat("\xc0", 12)...)
		for _, message := range [][]byte{testenv.Encode(t, request), nils} {
			before := b.tcp.Stats().MalformedFrames
			conn := dialRaw(t, b)
			_, err := conn.Write(rawFrame(t, kind, 1, message))
			require.NoError(t, err)
			_, err = io.Copy(io.Discard, conn)
			require.NotErrorIs(t, err, os.ErrDeadlineExceeded, "the connection was not closed")
			eventually(t, func() bool { return b.tcp.Stats().MalformedFrames == before+1 }, "the connection to be broken")
		}
	}
	eventually(t, func() bool { return b.logs.Len() > 0 }, "a line in the log")
	assert.Contains(t, b.logs.All()[0].ContextMap()["error"], "raft: invalid message: ")
}

// What is large is served on connections for bulk only, and unknown kinds nowhere.
func TestV1TCPKindsThatAreServed(t *testing.T) {
	served := map[bool][]uint64{}
	handler := newTCPHandler(new(fakeHandler))
	for _, bulk := range []bool{false, true} {
		for _, kind := range []uint64{0, 1, 2, 3, 4, 5, 6, 7, 8, 31, 1 << 40} {
			if handler.NewRequest(kind, bulk) != nil {
				served[bulk] = append(served[bulk], kind)
			}
		}
	}
	assert.Equal(t, map[bool][]uint64{false: {1, 2, 5, 6}, true: {1, 2, 3, 4, 5, 6, 7}}, served)
}

// A peer that refuses is not said to be unreachable, and the error gives the reason
// once, in one sentence.
func TestTCPTextOfARefusal(t *testing.T) {
	first, second := newTCPPair(t, 5*time.Second)
	second.Local.Fingerprint = [16]byte{9}
	a, b := startTCP(t, first), startTCP(t, second)
	want := fmt.Sprintf("raft: b at %s refuses the connection: request from another cluster: peer a has fingerprint ", b.local.Address)
	err := a.heartbeat(t, b)
	assert.True(t, strings.HasPrefix(err.Error(), want), "%v", err)
	assert.ErrorIs(t, err, ErrUnreachable)
	stream, events := openTestStream(a.transportNode, b.id)
	defer stream.Close()
	err = testenv.Await(t, events.closed, "the end of the stream")
	assert.True(t, strings.HasPrefix(err.Error(), want), "%v", err)

	first, second = newTCPPair(t, 5*time.Second)
	a, b = startTCP(t, first), startTCP(t, second)
	b.handler.heartbeat = func(context.Context, *Heartbeat) (*HeartbeatResponse, error) { return nil, ErrOtherDisk }
	assert.EqualError(t, a.heartbeat(t, b), "raft: peer b answered: peer came back with another disk")
}

// A request for TLS never results in plain text.
func TestTCPWithTLSWithoutConfig(t *testing.T) {
	listener := listen(t)
	a := newTransportNode(transportUnderTest{
		NewTCPTransport(map[NodeID]string{"b": listener.Addr().String()}, time.Second, WithListener(listener), WithTLS(nil)), Local{ID: "a"},
	})
	assert.ErrorContains(t, a.Serve(a.local, a.handler), "WithTLS was given no config")
	_, err := a.CallVote(testenv.Context(t), "b", &VoteRequest{Header: Header{From: "a", To: "b"}})
	assert.ErrorIs(t, err, ErrUnreachable)
	assert.ErrorContains(t, err, "WithTLS was given no config")
	stream, events := openTestStream(a, "b")
	defer stream.Close()
	assert.ErrorContains(t, testenv.Await(t, events.closed, "the end of the stream"), "WithTLS was given no config")
	assert.NoError(t, a.Close())
	_, err = net.Dial("tcp", listener.Addr().String())
	assert.Error(t, err, "the listener is the transport's, and closed")
}

// askForward has a request forwarded, and returns what the caller of Propose would learn.
func (n *tcpNode) askForward(t *testing.T, to *tcpNode, kind ForwardKind) error {
	ctx := testenv.Context(t)
	_, err := n.CallForward(ctx, to.id, &ForwardRequest{Header: n.headerTo(to.transportNode), Kind: kind})
	if err != nil {
		err = procedure.CommandError(err, ctx.Err())
	}
	return err
}

// A1: the answer to a forwarded command fits into no frame. The command was executed, so
// nothing may say that it was not accepted.
func TestA1TCPAnswerThatIsTooLarge(t *testing.T) {
	t.Parallel()
	a, b := startTCPPair(t, 20*time.Second, WithSendQueue(1<<30))
	answer := make([]byte, wire.MaxFrame)
	b.handler.forward = func(context.Context, *ForwardRequest) (*ForwardResponse, error) {
		return &ForwardResponse{Index: 7, Term: 1, Payload: answer}, nil
	}
	err := a.askForward(t, b, ForwardPropose)
	require.ErrorIs(t, err, ErrOutcomeUnknown)
	require.NotErrorIs(t, err, ErrNotAccepted)
	require.NoError(t, a.heartbeat(t, b), "the connection goes on")
}

// A1: more large answers are ready at once than the queue holds. Those that do not fit are
// lost, and not the connection.
func TestA1TCPAnswersThatFindNoRoom(t *testing.T) {
	t.Parallel()
	const calls, size = 16, 1 << 20
	a, b := startTCPPair(t, 20*time.Second, WithSendQueue(2*size))
	var ready sync.WaitGroup
	ready.Add(calls)
	answer := make([]byte, size)
	b.handler.forward = func(context.Context, *ForwardRequest) (*ForwardResponse, error) {
		ready.Done()
		ready.Wait()
		return &ForwardResponse{Index: 7, Term: 1, Payload: answer}, nil
	}
	errs := make(chan error, calls)
	for range calls {
		go func() { errs <- a.askForward(t, b, ForwardPropose) }()
	}
	for range calls {
		if err := testenv.Await(t, errs, "an answer"); err != nil {
			assert.ErrorContains(t, err, "no room for the answer")
			assert.ErrorIs(t, err, ErrOutcomeUnknown)
			assert.NotErrorIs(t, err, ErrNotAccepted)
		}
	}
}

// Reads are answered while forwarded commands are at their limit.
func TestTCPForwardedCommandsLeaveRoomForReads(t *testing.T) {
	t.Parallel()
	a, b := startTCPPair(t, 20*time.Second)
	const maxForwardCalls = 1024
	waiting := make(chan bool)
	release := sync.OnceFunc(func() { close(waiting) })
	defer release()
	entered := make(chan bool, maxForwardCalls)
	b.handler.forward = func(ctx context.Context, r *ForwardRequest) (*ForwardResponse, error) {
		if r.Kind == ForwardPropose {
			entered <- true
			<-waiting
		}
		return &ForwardResponse{Index: 7}, nil
	}
	var writers sync.WaitGroup
	for range maxForwardCalls {
		writers.Go(func() { assert.NoError(t, a.askForward(t, b, ForwardPropose)) })
	}
	for range maxForwardCalls {
		testenv.Await(t, entered, "a command")
	}
	require.ErrorIs(t, a.askForward(t, b, ForwardPropose), ErrOverloaded)
	require.NoError(t, a.askForward(t, b, ForwardReadIndex))
	release()
	writers.Wait()
}

// BenchmarkTCPAppendStream keeps 16 appends of 100 entries of 128 bytes in flight.
func BenchmarkTCPAppendStream(b *testing.B) {
	var peers [2]net.Listener
	addresses := make(map[NodeID]string)
	for i, id := range []NodeID{"a", "b"} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(b, err)
		peers[i], addresses[id] = listener, listener.Addr().String()
	}
	var transports [2]*TCPTransport
	for i, id := range []NodeID{"a", "b"} {
		transports[i] = NewTCPTransport(addresses, time.Second, WithListener(peers[i]))
		require.NoError(b, transports[i].Serve(Local{ID: id}, new(fakeHandler)))
		defer transports[i].Close()
	}
	entries := make([]LogEntry, 100)
	for i := range entries {
		entries[i] = LogEntry{Term: 1, Index: Index(i + 1), Kind: EntryCommand, Data: make([]byte, 128)}
	}
	request := &AppendEntries{Header: Header{From: "a", To: "b"}, Term: 1, Entries: MakeEntries(entries...)}
	slots := make(chan bool, 16)
	stream := transports[0].OpenAppendStream("b", func(*AppendResponse) { <-slots }, func(err error) { b.Error(err) })
	defer stream.Close()
	b.SetBytes(int64(request.Entries.Size()))
	b.ReportAllocs()
	for b.Loop() {
		slots <- true
		stream.Send(request)
	}
	for range cap(slots) {
		slots <- true
	}
}
