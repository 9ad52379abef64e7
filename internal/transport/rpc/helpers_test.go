package rpc

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/transport/sockets"
	"github.com/raft/raft/internal/wire"
)

func TestMain(m *testing.M) {
	testenv.Begin()
	os.Exit(m.Run())
}

// The kinds of requests in these tests.
const (
	kindHeartbeat = 1 // urgent
	kindForward   = 2 // forwarded
	kindUpload    = 3 // bulk
	kindStream    = 4 // ordered
)

// testMessage is every request and response in these tests.
type testMessage struct {
	From   string
	Number uint64
	Data   []byte
}

func (n *testMessage) AppendBinary(dst []byte) ([]byte, error) {
	dst = wire.AppendString(wire.AppendArrayLen(dst, 3), n.From)
	return wire.AppendBytes(wire.AppendUint(dst, n.Number), n.Data), nil
}

func (n *testMessage) UnmarshalBinary(data []byte) error {
	r := wire.NewReader(data)
	fields := r.ArrayLen()
	n.From, n.Number, n.Data = r.String(128), r.Uint(), r.Bytes()
	r.Skip(fields - 3)
	if fields < 3 || r.Err() != nil {
		return fmt.Errorf("%w: a message of %d fields: %v", errInvalid, fields, r.Err())
	}
	return nil
}

// The classes of errors in these tests.
var (
	errConfig       = errors.New("invalid configuration")
	errNotSent      = errors.New("not sent")
	errLost         = errors.New("lost")
	errInvalid      = errors.New("invalid message")
	errUnsupported  = errors.New("unsupported")
	errOverloaded   = errors.New("overloaded")
	errTooLarge     = errors.New("too large")
	errWrongNode    = errors.New("wrong node")
	errWrongCluster = errors.New("wrong cluster")
)

var testCodes = map[uint64]error{
	4: errOverloaded, 5: errTooLarge, 10: errUnsupported, 11: errWrongCluster, 12: errWrongNode, 14: errInvalid,
}

// refusedError is what a peer has answered with.
type refusedError struct {
	peer string
	code uint64
	text string
}

func (e *refusedError) Error() string { return fmt.Sprintf("%s answered: %s", e.peer, e.text) }
func (e *refusedError) Unwrap() error { return testCodes[e.code] }

var testErrors = Errors{
	NotSent: func(peer, address string, cause error) error {
		return fmt.Errorf("%w to %s at %s: %w", errNotSent, peer, address, cause)
	},
	Lost:    func(what string, cause error) error { return fmt.Errorf("%w: %s: %w", errLost, what, cause) },
	Refused: func(peer string, code uint64, text string) error { return &refusedError{peer, code, text} },
	Code: func(err error) uint64 {
		for code, class := range testCodes {
			if errors.Is(err, class) {
				return code
			}
		}
		return codeInternal
	},
	Config: errConfig, Unreachable: errNotSent, InvalidMessage: errInvalid, Unsupported: errUnsupported, Overloaded: errOverloaded,
	TooLarge: errTooLarge, WrongNode: errWrongNode, WrongCluster: errWrongCluster, AddressChanged: errors.New("the address has changed"),
}

// fakeHandler answers through its functions. If one is nil, it echoes the number of the request.
type fakeHandler struct {
	heartbeat, forward, upload func(context.Context, *testMessage) (*testMessage, error)
	begin                      func(*testMessage, func(*testMessage, error)) // on streams
}

func (h *fakeHandler) NewRequest(kind uint64, bulk bool) Request {
	if kind > kindStream || kind >= kindUpload && !bulk {
		return nil
	}
	return &fakeRequest{handler: h, kind: kind}
}

type fakeRequest struct {
	Reply
	handler     *fakeHandler
	kind        uint64
	testMessage testMessage
}

func (r *fakeRequest) Read(f *Frame) (from string, err error) {
	err = r.testMessage.UnmarshalBinary(f.Message)
	return r.testMessage.From, err
}

func (r *fakeRequest) Class() Class {
	return map[uint64]Class{kindHeartbeat: Urgent, kindForward: Forwarded, kindUpload: Bulk, kindStream: Ordered}[r.kind]
}

func (r *fakeRequest) Begin() {
	handle := map[uint64]func(context.Context, *testMessage) (*testMessage, error){
		kindHeartbeat: r.handler.heartbeat, kindForward: r.handler.forward, kindUpload: r.handler.upload,
	}[r.kind]
	switch {
	case r.kind == kindStream && r.handler.begin != nil:
		r.handler.begin(&r.testMessage, r.respond)
	case handle != nil:
		r.Go(func() { r.respond(handle(r.Context(), &r.testMessage)) })
	default:
		r.respond(&testMessage{Number: r.testMessage.Number}, nil)
	}
}

func (r *fakeRequest) respond(response *testMessage, err error) {
	if response == nil {
		r.Respond(nil, 0, err)
		return
	}
	r.Respond(response, len(response.Data), err)
}

// node is a serving transport.
type node struct {
	*Transport
	local   Node
	handler *fakeHandler
	logs    *observer.ObservedLogs
}

type option func(*Options)

// testOptions returns the defaults of package raft, changed by more.
func testOptions(timeout time.Duration, more ...option) Options {
	o := Options{
		Timeout: timeout, Dial: sockets.NewDialer(sockets.NewResolver()).Connect, Errors: &testErrors,
		ReceiveBudget: 256 << 20, SendQueue: 32 << 20, MaxConnections: 1024,
	}
	for _, option := range more {
		option(&o)
	}
	return o
}

func withListener(l net.Listener) option { return func(o *Options) { o.Listener = l } }

func withDialer(dial func(context.Context, string) (net.Conn, error)) option {
	return func(o *Options) { o.Dial = dial }
}

func start(t *testing.T, peers map[string]string, local Node, options Options) *node {
	core, logs := observer.New(zapcore.WarnLevel)
	local.Logger = zap.New(core)
	n := &node{New(peers, options), local, new(fakeHandler), logs}
	require.NoError(t, n.Serve(n.local, n.handler))
	t.Cleanup(func() { assert.NoError(t, n.Close()) })
	return n
}

// listen returns a listener on a free port of loopback.
func listen(t *testing.T) net.Listener {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { listener.Close() })
	return listener
}

// startPair starts the nodes a and b, of the same cluster.
func startPair(t *testing.T, timeout time.Duration, options ...option) (a, b *node) {
	return startPairOf(t, [16]byte{1, 2, 3}, [16]byte{1, 2, 3}, timeout, options...)
}

// startPairOf starts the nodes a and b with a fingerprint each.
func startPairOf(t *testing.T, clusterA, clusterB [16]byte, timeout time.Duration, options ...option) (a, b *node) {
	listenA, listenB := listen(t), listen(t)
	peers := map[string]string{"a": listenA.Addr().String(), "b": listenB.Addr().String()}
	begin := func(id string, listener net.Listener, cluster [16]byte) *node {
		local := Node{ID: id, Address: peers[id], Fingerprint: cluster, Incarnation: 10}
		return start(t, peers, local, testOptions(timeout, append(options, withListener(listener))...))
	}
	return begin("a", listenA, clusterA), begin("b", listenB, clusterB)
}

// startUnlike starts the nodes a and b with options of their own.
func startUnlike(t *testing.T, optionsA, optionsB []option) (a, b *node) {
	listenA, listenB := listen(t), listen(t)
	peers := map[string]string{"a": listenA.Addr().String(), "b": listenB.Addr().String()}
	begin := func(id string, listener net.Listener, options []option) *node {
		return start(t, peers, Node{ID: id, Address: peers[id]}, testOptions(5*time.Second, append(options, withListener(listener))...))
	}
	return begin("a", listenA, optionsA), begin("b", listenB, optionsB)
}

// awaitLine waits for a line in the log of a node, and returns its fields.
func awaitLine(t *testing.T, n *node, message string) map[string]any {
	testenv.Eventually(t, func() bool { return n.logs.FilterMessage(message).Len() > 0 }, message)
	return n.logs.FilterMessage(message).All()[0].ContextMap()
}

// startPipePair starts two nodes with separate timeouts, for a synctest bubble.
func startPipePair(t *testing.T, timeoutA, timeoutB time.Duration, options ...option) (a, b *node, network *testenv.PipeNetwork) {
	network = testenv.NewPipeNetwork()
	a, b = startPairOn(t, network, timeoutA, timeoutB, options...)
	return a, b, network
}

func startPairOn(t *testing.T, network *testenv.PipeNetwork, timeoutA, timeoutB time.Duration, options ...option) (a, b *node) {
	peers := map[string]string{"a": "a:1", "b": "b:1"}
	begin := func(id string, timeout time.Duration) *node {
		o := testOptions(timeout, append([]option{withListener(network.Listen(peers[id])), withDialer(network.Dialer(id))}, options...)...)
		return start(t, peers, Node{ID: id, Address: peers[id], Fingerprint: [16]byte{1}, Incarnation: 7}, o)
	}
	return begin("a", timeoutA), begin("b", timeoutB)
}

// call sends a request from n, and returns the response.
func (n *node) call(ctx context.Context, to string, kind uint64, request testMessage) (*testMessage, error) {
	request.From = n.local.ID
	response := new(testMessage)
	err := n.Call(ctx, Call{Peer: to, Kind: kind, Bulk: kind == kindUpload, Size: len(request.Data), Request: &request, Response: response})
	return response, err
}

func (n *node) heartbeat(t *testing.T, to *node) error {
	_, err := n.call(testenv.Context(t), to.local.ID, kindHeartbeat, testMessage{})
	return err
}

func (n *node) upload(t *testing.T, to *node, request testMessage) error {
	_, err := n.call(testenv.Context(t), to.local.ID, kindUpload, request)
	return err
}

// connectBoth opens the control and the bulk connection from n to a peer.
func (n *node) connectBoth(t *testing.T, to *node) {
	require.NoError(t, n.heartbeat(t, to))
	require.NoError(t, n.upload(t, to, testMessage{}))
}

// start calls Start, and returns a channel that receives the result.
func (n *node) start(to *node, kind uint64, timeout time.Duration, request testMessage) (ended chan error, started bool) {
	request.From = n.local.ID
	response, ended := new(testMessage), make(chan error, 2)
	started = n.Start(Call{Peer: to.local.ID, Kind: kind, Request: &request, Response: response, Patience: Patience{Timeout: timeout}}, func(err error) {
		if err == nil && response.Number != request.Number {
			err = io.ErrUnexpectedEOF
		}
		ended <- err
	})
	return ended, started
}

// connection waits for the connection from n to a peer, and returns it.
func (n *node) connection(t *testing.T, to *node, purpose uint64) *conn {
	link, err := n.link(to.local.ID, purpose)
	require.NoError(t, err)
	c, err := link.connection(testenv.Context(t), false, 0)
	require.NoError(t, err)
	return c
}

// testStream is a stream that records its responses and its end.
type testStream struct {
	*Stream
	from      string
	responses chan *testMessage
	closed    chan error
}

func (n *node) open(to string) *testStream {
	s := &testStream{from: n.local.ID, responses: make(chan *testMessage, 10_000), closed: make(chan error, 10)}
	s.Stream = n.OpenStream(to, kindStream, func(response Message) { s.responses <- response.(*testMessage) }, func(err error) { s.closed <- err }, nil)
	return s
}

// send sends a request of size bytes.
func (s *testStream) send(number uint64, size int) bool {
	return s.Send(&testMessage{From: s.from, Number: number, Data: make([]byte, size)}, new(testMessage), size)
}

// sendUntilAnswered gets one request answered, on as many streams as it takes.
func (n *node) sendUntilAnswered(t *testing.T, to *node, number uint64) {
	testenv.Eventually(t, func() bool {
		stream := n.open(to.local.ID)
		defer stream.Close()
		stream.send(number, 1)
		select {
		case response := <-stream.responses:
			return response.Number == number
		case <-stream.closed:
			return false
		}
	}, "an answer on a stream")
}

// helloFor is a handshake that n accepts.
func helloFor(n *node, purpose uint64) wire.Hello {
	return wire.Hello{MinVersion: 1, MaxVersion: 1, Fingerprint: n.local.Fingerprint, From: "raw", To: n.local.ID, Incarnation: 5, Purpose: purpose}
}

// rawPeer is a connection on which the test writes the protocol itself.
type rawPeer struct {
	net.Conn
	r *bufio.Reader
}

func dialRaw(t *testing.T, n *node) *rawPeer {
	conn, err := net.Dial("tcp", n.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	require.NoError(t, conn.SetDeadline(time.Now().Add(10*time.Second)))
	return &rawPeer{conn, bufio.NewReader(conn)}
}

func dialRawPeer(t *testing.T, n *node, hello wire.Hello) *rawPeer {
	peer := dialRaw(t, n)
	peer.Write(hello.Append(nil))
	_, err := wire.ReadWelcome(peer.r)
	require.NoError(t, err)
	return peer
}

// awaitClose waits until the other side has closed the connection.
func (p *rawPeer) awaitClose(t *testing.T) {
	t.Helper()
	_, err := io.Copy(io.Discard, p.r)
	require.NotErrorIs(t, err, os.ErrDeadlineExceeded, "the connection was not closed")
}

func rawFrame(t *testing.T, kind, id uint64, message []byte) []byte {
	frame := append(wire.BeginFrame(nil, kind, id), message...)
	require.NoError(t, wire.EndFrame(frame, 0, wire.Part{}))
	return frame
}

// serveRaw makes serve handle the node's next connection to the peer "raw", after its hello.
func (n *node) serveRaw(t *testing.T, serve func(conn net.Conn, r *bufio.Reader)) {
	listener := listen(t)
	n.UpdatePeers(map[string]string{"raw": listener.Addr().String()})
	go func() {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		r := bufio.NewReader(conn)
		wire.ReadHello(r)
		serve(conn, r)
	}()
}
