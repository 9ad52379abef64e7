package transport_test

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

	"github.com/raft/raft"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/transport"
	"github.com/raft/raft/internal/transport/rpc"
	"github.com/raft/raft/internal/wire"
	"github.com/raft/raft/rafttest"
)

// The numbers on the wire never change.
func TestTCPFrameKinds(t *testing.T) {
	assert.Equal(t, []int{1, 2, 3, 4, 5, 6, 7},
		[]int{transport.KindVote, transport.KindHeartbeat, transport.KindAppend, transport.KindSnapshot, transport.KindTimeoutNow, transport.KindForward, transport.KindStreamedAppend})
}

// listen returns a listener on a free port of loopback.
func listen(t *testing.T) net.Listener {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { listener.Close() })
	return listener
}

func newTCPPair(t *testing.T, timeout time.Duration, options ...raft.TCPOption) (a, b rafttest.Endpoint) {
	listenA, listenB := listen(t), listen(t)
	peers := map[raft.NodeID]string{"a": listenA.Addr().String(), "b": listenB.Addr().String()}
	fingerprint := [16]byte{1, 2, 3}
	with := func(listener net.Listener) []raft.TCPOption {
		return append([]raft.TCPOption{raft.WithListener(listener)}, options...)
	}
	a = rafttest.Endpoint{Transport: raft.NewTCPTransport(peers, timeout, with(listenA)...), Local: raft.Local{ID: "a", Address: peers["a"], Fingerprint: fingerprint, Incarnation: 10}}
	b = rafttest.Endpoint{Transport: raft.NewTCPTransport(peers, timeout, with(listenB)...), Local: raft.Local{ID: "b", Address: peers["b"], Fingerprint: fingerprint, Incarnation: 11}}
	return a, b
}

// tcpNode is a transport whose handler is a fake.
type tcpNode struct {
	*raft.TCPTransport
	local   raft.Local
	handler fakeHandler
	logs    *observer.ObservedLogs
}

func startTCPPair(t *testing.T, timeout time.Duration, options ...raft.TCPOption) (a, b *tcpNode) {
	start := func(e rafttest.Endpoint) *tcpNode {
		zapCore, logs := observer.New(zapcore.WarnLevel)
		e.Local.Logger = zap.New(zapCore)
		n := &tcpNode{TCPTransport: e.Transport.(*raft.TCPTransport), local: e.Local, logs: logs}
		require.NoError(t, n.Serve(n.local, &n.handler))
		t.Cleanup(func() { assert.NoError(t, n.Close()) })
		return n
	}
	first, second := newTCPPair(t, timeout, options...)
	return start(first), start(second)
}

func (n *tcpNode) headerTo(to *tcpNode) raft.Header {
	return raft.Header{Fingerprint: n.local.Fingerprint, From: n.local.ID, To: to.local.ID, Incarnation: n.local.Incarnation}
}

// fakeHandler answers with its functions. A request for which it has none causes a panic.
type fakeHandler struct {
	raft.Handler
	snapshot func(context.Context, *raft.InstallSnapshot) (*raft.SnapshotResponse, error)
	forward  func(context.Context, *raft.ForwardRequest) (*raft.ForwardResponse, error)
	begin    func(*raft.AppendEntries, func(*raft.AppendResponse, error))
}

func (h *fakeHandler) HandleSnapshot(ctx context.Context, r *raft.InstallSnapshot) (*raft.SnapshotResponse, error) {
	return h.snapshot(ctx, r)
}

func (h *fakeHandler) HandleForward(ctx context.Context, r *raft.ForwardRequest) (*raft.ForwardResponse, error) {
	return h.forward(ctx, r)
}

func (h *fakeHandler) BeginAppend(r *raft.AppendEntries, respond func(*raft.AppendResponse, error)) {
	h.begin(r, respond)
}

func rawFrame(t *testing.T, kind, id uint64, message []byte) []byte {
	frame := append(wire.BeginFrame(nil, kind, id), message...)
	require.NoError(t, wire.EndFrame(frame, 0, wire.Part{}))
	return frame
}

// A request that no frame can hold is refused, and disturbs no other.
func TestTCPTooLargeAppendIsRefused(t *testing.T) {
	t.Parallel()
	a, b := startTCPPair(t, 20*time.Second, raft.WithSendQueue(1<<30))
	entered, release := make(chan bool, 1), make(chan bool)
	b.handler.snapshot = func(ctx context.Context, _ *raft.InstallSnapshot) (*raft.SnapshotResponse, error) {
		entered <- true
		select {
		case <-release:
		case <-ctx.Done():
		}
		return &raft.SnapshotResponse{Next: 7}, nil
	}
	called := make(chan error, 1)
	go func() {
		_, err := a.CallSnapshot(t.Context(), b.local.ID, &raft.InstallSnapshot{Header: a.headerTo(b)})
		called <- err
	}()
	testenv.Await(t, entered, "the snapshot")
	appendOf := func(data []byte) *raft.AppendEntries {
		entry := raft.LogEntry{Term: 3, Index: 1, Kind: raft.EntryCommand, Data: data}
		return &raft.AppendEntries{Header: a.headerTo(b), Term: 3, Entries: raft.MakeEntries(entry)}
	}
	b.handler.begin = func(_ *raft.AppendEntries, respond func(*raft.AppendResponse, error)) {
		respond(&raft.AppendResponse{Success: true, Match: 1}, nil)
	}
	huge, responses := appendOf(make([]byte, wire.MaxFrame)), make(chan *raft.AppendResponse, 1)
	stream := a.OpenAppendStream(b.local.ID, func(r *raft.AppendResponse) { responses <- r }, func(err error) { t.Error(err) })
	defer stream.Close()
	assert.False(t, stream.Send(huge))
	require.True(t, stream.Send(appendOf([]byte("x"))))
	assert.Equal(t, raft.Index(1), testenv.Await(t, responses, "a response").Match)
	_, err := a.CallAppend(testenv.Context(t), b.local.ID, huge)
	assert.ErrorIs(t, err, raft.ErrTooLarge)
	close(release)
	assert.NoError(t, testenv.Await(t, called, "the end of the snapshot"))

	// The largest request that Send accepts fits into a frame.
	largest := huge
	largest.Entries = raft.MakeEntries(raft.LogEntry{Term: 3, Index: 1, Kind: raft.EntryCommand, Data: proto.RunsOf(huge.Entries)[0].Body[:transport.MaxStreamed-20]})
	largest.LeaderAddress = strings.Repeat("l", proto.MaxAddressBytes)
	largest.From, largest.To = raft.NodeID(strings.Repeat("f", proto.MaxIDBytes)), raft.NodeID(strings.Repeat("t", proto.MaxIDBytes))
	body, err := largest.AppendBinary(wire.BeginFrame(make([]byte, 0, wire.MaxFrame), transport.KindStreamedAppend, 1<<63))
	require.NoError(t, err)
	assert.LessOrEqual(t, proto.EncodedSize(largest.Entries), transport.MaxStreamed)
	assert.NoError(t, wire.EndFrame(body, 0, wire.Part{}))
}

func TestTCPServeErrors(t *testing.T) {
	taken := listen(t)
	transport := raft.NewTCPTransport(nil, 0)
	err := transport.Serve(raft.Local{ID: "a", Address: taken.Addr().String()}, new(fakeHandler))
	require.Error(t, err)
	assert.ErrorContains(t, err, taken.Addr().String())
	assert.ErrorContains(t, err, "WithListener")
	require.NoError(t, transport.Serve(raft.Local{ID: "a", Address: "127.0.0.1:0"}, new(fakeHandler)), "after a failure")
	assert.NotEqual(t, 0, transport.Addr().(*net.TCPAddr).Port)
	assert.ErrorContains(t, transport.Serve(raft.Local{ID: "a", Address: "127.0.0.1:0"}, new(fakeHandler)), "before")
	require.NoError(t, transport.Close())
	assert.Error(t, transport.Serve(raft.Local{ID: "a"}, new(fakeHandler)), "after Close")
	stream := transport.OpenAppendStream("b", nil, nil)
	assert.False(t, stream.Send(new(raft.AppendEntries)))
	stream.Close()
}

// The class of an error decides whether a retry is safe. What is wrong with one request says
// nothing about those that share its connection: the peer may be working on them.
func TestTCPErrorsHaveTheirClass(t *testing.T) {
	for _, sentinel := range []error{raft.ErrTooLarge, raft.ErrOutcomeUnknown, &raft.ApplyError{Index: 1, Err: errors.New("no")}} {
		cause := fmt.Errorf("%w: a third request", sentinel)
		err := transport.TCPErrors.Lost("connection to b at b:1 broke", cause)
		assert.EqualError(t, err, "raft: connection to b at b:1 broke: "+proto.ErrorText(cause))
		assert.NotErrorIs(t, err, sentinel)
		assert.NotErrorIs(t, err, raft.ErrNotAccepted)

		err = transport.TCPErrors.NotSent("b", "b:1", cause)
		assert.EqualError(t, err, "raft: peer unreachable: b at b:1: "+proto.ErrorText(cause))
		assert.ErrorIs(t, err, raft.ErrUnreachable)
		assert.ErrorIs(t, err, raft.ErrNotAccepted)
		assert.NotErrorIs(t, err, sentinel)
	}
	for code := raft.CodeNotAccepted; code <= raft.CodeTransferFailed; code++ {
		sentinel := (&raft.RemoteError{Code: code}).Unwrap()
		if sentinel == nil {
			continue // a gap in the numbers, or the code of a struct
		}
		assert.EqualValues(t, code, transport.TCPErrors.Code(sentinel))
		err := transport.TCPErrors.Refused("b", uint64(code), "raft: on purpose")
		assert.Equal(t, &raft.RemoteError{Peer: "b", Code: code, Message: "raft: on purpose"}, err)
		assert.ErrorIs(t, err, sentinel)
		huge := transport.TCPErrors.Refused("b", 1<<16+uint64(code), "no") // is not cut to its low bits
		assert.Equal(t, raft.CodeInternal, raft.CodeOf(huge))
	}
}

// dialRaw connects to a node by hand, as a peer that calls itself "raw".
func dialRaw(t *testing.T, n *tcpNode) net.Conn {
	conn, err := net.Dial("tcp", n.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	require.NoError(t, conn.SetDeadline(time.Now().Add(10*time.Second)))
	hello := wire.Hello{MinVersion: 1, MaxVersion: 1, Fingerprint: n.local.Fingerprint, From: "raw", To: string(n.local.ID), Purpose: wire.PurposeBulk}
	_, err = conn.Write(hello.Append(nil))
	require.NoError(t, err)
	_, err = wire.ReadWelcome(bufio.NewReader(conn))
	require.NoError(t, err)
	return conn
}

// Once it is connected a peer speaks for itself only, and in messages that can be read. Anything
// else breaks the connection and reaches no handler, whatever the kind.
//
// Scenario W3.
func TestTCPRequestsThatBreakTheConnection(t *testing.T) {
	_, b := startTCPPair(t, 2*time.Second)
	header := raft.Header{Fingerprint: b.local.Fingerprint, From: "a", To: "b"}
	for kind, request := range map[uint64]rpc.Message{
		transport.KindVote: &raft.VoteRequest{Header: header}, transport.KindHeartbeat: &raft.Heartbeat{Header: header}, transport.KindAppend: &raft.AppendEntries{Header: header},
		transport.KindSnapshot: &raft.InstallSnapshot{Header: header}, transport.KindTimeoutNow: &raft.TimeoutNow{Header: header},
		transport.KindForward: &raft.ForwardRequest{Header: header}, transport.KindStreamedAppend: &raft.AppendEntries{Header: header},
	} {
		nils := append(wire.AppendArrayLen(nil, 12), strings.Repeat("\xc0", 12)...)
		for _, message := range [][]byte{testenv.Encode(t, request), nils} {
			before := b.Stats().MalformedFrames
			conn := dialRaw(t, b)
			_, err := conn.Write(rawFrame(t, kind, 1, message))
			require.NoError(t, err)
			_, err = io.Copy(io.Discard, conn)
			require.NotErrorIs(t, err, os.ErrDeadlineExceeded, "the connection was not closed")
			testenv.Eventually(t, func() bool { return b.Stats().MalformedFrames == before+1 }, "the connection to be broken")
		}
	}
	testenv.Eventually(t, func() bool { return b.logs.Len() > 0 }, "a line in the log")
	assert.Contains(t, b.logs.All()[0].ContextMap()["error"], "raft: invalid message: ")
}

// What is large is served on connections for bulk only, and unknown kinds nowhere.
//
// Scenario V1.
func TestTCPKindsThatAreServed(t *testing.T) {
	served := map[bool][]uint64{}
	handler := transport.NewTCPHandler(new(fakeHandler))
	for _, bulk := range []bool{false, true} {
		for _, kind := range []uint64{0, 1, 2, 3, 4, 5, 6, 7, 8, 31, 1 << 40} {
			if handler.NewRequest(kind, bulk) != nil {
				served[bulk] = append(served[bulk], kind)
			}
		}
	}
	assert.Equal(t, map[bool][]uint64{false: {1, 2, 5, 6}, true: {1, 2, 3, 4, 5, 6, 7}}, served)
}

// A request for TLS never results in plain text.
func TestTCPWithTLSWithoutConfig(t *testing.T) {
	listener := listen(t)
	a := raft.NewTCPTransport(map[raft.NodeID]string{"b": listener.Addr().String()}, time.Second, raft.WithListener(listener), raft.WithTLS(nil))
	assert.ErrorContains(t, a.Serve(raft.Local{ID: "a"}, new(fakeHandler)), "WithTLS was given no config")
	_, err := a.CallVote(testenv.Context(t), "b", &raft.VoteRequest{From: "a", To: "b"})
	assert.ErrorIs(t, err, raft.ErrUnreachable)
	assert.ErrorContains(t, err, "WithTLS was given no config")
	closed := make(chan error, 1)
	stream := a.OpenAppendStream("b", nil, func(err error) { closed <- err })
	defer stream.Close()
	assert.ErrorContains(t, testenv.Await(t, closed, "the end of the stream"), "WithTLS was given no config")
	assert.NoError(t, a.Close())
	_, err = net.Dial("tcp", listener.Addr().String())
	assert.Error(t, err, "the listener is the transport's, and closed")
}

// askForward has a request forwarded, and returns what the caller of Propose would learn.
func (n *tcpNode) askForward(t *testing.T, to *tcpNode, kind raft.ForwardKind) error {
	ctx := testenv.Context(t)
	_, err := n.CallForward(ctx, to.local.ID, &raft.ForwardRequest{Header: n.headerTo(to), Kind: kind})
	if err != nil {
		err = procedure.CommandError(err, ctx.Err())
	}
	return err
}

// A1: the answer to a forwarded command fits into no frame. The command was executed, so
// nothing may say that it was not accepted.
//
// Scenario A1.
func TestTCPAnswerThatIsTooLarge(t *testing.T) {
	t.Parallel()
	a, b := startTCPPair(t, 20*time.Second, raft.WithSendQueue(1<<30))
	answer := make([]byte, wire.MaxFrame)
	b.handler.forward = func(_ context.Context, r *raft.ForwardRequest) (*raft.ForwardResponse, error) {
		if r.Kind == raft.ForwardReadIndex {
			return &raft.ForwardResponse{Index: 7}, nil
		}
		return &raft.ForwardResponse{Index: 7, Term: 1, Payload: answer}, nil
	}
	err := a.askForward(t, b, raft.ForwardPropose)
	require.ErrorIs(t, err, raft.ErrOutcomeUnknown)
	require.NotErrorIs(t, err, raft.ErrNotAccepted)
	require.NoError(t, a.askForward(t, b, raft.ForwardReadIndex), "the connection goes on")
}

// A1: more large answers are ready at once than the queue holds. Those that do not fit are
// lost, and not the connection.
//
// Scenario A1.
func TestTCPAnswersThatFindNoRoom(t *testing.T) {
	t.Parallel()
	const calls, size = 16, 1 << 20
	a, b := startTCPPair(t, 20*time.Second, raft.WithSendQueue(2*size))
	var ready sync.WaitGroup
	ready.Add(calls)
	answer := make([]byte, size)
	b.handler.forward = func(context.Context, *raft.ForwardRequest) (*raft.ForwardResponse, error) {
		ready.Done()
		ready.Wait()
		return &raft.ForwardResponse{Index: 7, Term: 1, Payload: answer}, nil
	}
	errs := make(chan error, calls)
	for range calls {
		go func() { errs <- a.askForward(t, b, raft.ForwardPropose) }()
	}
	for range calls {
		if err := testenv.Await(t, errs, "an answer"); err != nil {
			assert.ErrorContains(t, err, "too full for the answer")
			assert.ErrorIs(t, err, raft.ErrOutcomeUnknown)
			assert.NotErrorIs(t, err, raft.ErrNotAccepted)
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
	b.handler.forward = func(ctx context.Context, r *raft.ForwardRequest) (*raft.ForwardResponse, error) {
		if r.Kind == raft.ForwardPropose {
			entered <- true
			<-waiting
		}
		return &raft.ForwardResponse{Index: 7}, nil
	}
	var writers sync.WaitGroup
	for range maxForwardCalls {
		writers.Go(func() { assert.NoError(t, a.askForward(t, b, raft.ForwardPropose)) })
	}
	for range maxForwardCalls {
		testenv.Await(t, entered, "a command")
	}
	require.ErrorIs(t, a.askForward(t, b, raft.ForwardPropose), raft.ErrOverloaded)
	require.NoError(t, a.askForward(t, b, raft.ForwardReadIndex))
	release()
	writers.Wait()
}
