package raft

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/rpc"
	"github.com/raft/raft/internal/test/testenv"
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

func (n *tcpNode) beat(t *testing.T, to *tcpNode) error {
	_, err := n.CallHeartbeat(testenv.Context(t), to.id, &Heartbeat{Header: n.headerTo(to.transportNode)})
	return err
}

// eventually is for conditions that a goroutine brings about.
func eventually(t *testing.T, condition func() bool, what string) {
	t.Helper()
	for deadline := time.Now().Add(10 * time.Second); !condition(); time.Sleep(time.Millisecond) {
		require.True(t, time.Now().Before(deadline), "timed out waiting for "+what)
	}
}

func rawFrame(t *testing.T, kind, id uint64, message []byte) []byte {
	frame := append(wire.BeginFrame(nil, kind, id), message...)
	require.NoError(t, wire.EndFrame(frame, 0, wire.Part{}))
	return frame
}

// testCertificate is a TLS config for nodes a and b at 127.0.0.1 that trust one another.
func testCertificate(t *testing.T) *tls.Config {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, DNSNames: []string{"a", "b"}, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	require.NoError(t, err)
	certificate, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	pool := x509.NewCertPool()
	pool.AddCert(certificate)
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		RootCAs:      pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert,
	}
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

	// What Send takes at the most fits into a frame.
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
	require.NoError(t, a.beat(t, b))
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
// else breaks the connection and reaches nobody, whatever the kind.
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

// A peer that refuses is not said to be unreachable, and the reason is told
// once, in one sentence.
func TestTCPWordsOfARefusal(t *testing.T) {
	first, second := newTCPPair(t, 5*time.Second)
	second.Local.Fingerprint = [16]byte{9}
	a, b := startTCP(t, first), startTCP(t, second)
	want := fmt.Sprintf("raft: b at %s refuses the connection: request from another cluster: peer a has fingerprint ", b.local.Address)
	err := a.beat(t, b)
	assert.True(t, strings.HasPrefix(err.Error(), want), "%v", err)
	assert.ErrorIs(t, err, ErrUnreachable)
	stream, events := openTestStream(a.transportNode, b.id)
	defer stream.Close()
	err = testenv.Await(t, events.closed, "the end of the stream")
	assert.True(t, strings.HasPrefix(err.Error(), want), "%v", err)

	first, second = newTCPPair(t, 5*time.Second)
	a, b = startTCP(t, first), startTCP(t, second)
	b.handler.heartbeat = func(context.Context, *Heartbeat) (*HeartbeatResponse, error) { return nil, ErrOtherDisk }
	assert.EqualError(t, a.beat(t, b), "raft: peer b answered: peer came back with another disk")
}

// Who asked for TLS does not get plain text.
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
	require.NoError(t, a.beat(t, b), "the connection goes on")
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

// Reads are answered while as many forwarded commands wait as may.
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

// What nodes do over a TCPTransport whose connections misbehave: in virtual
// time over pipes, and over sockets where these matter.

// wiredNode is a node on a TCPTransport.
type wiredNode struct {
	*Node
	tcp   *TCPTransport
	logs  *observer.ObservedLogs
	state *countingMachine
}

// wiredTimeout is the default election timeout, which these nodes have.
const wiredTimeout = 500 * time.Millisecond

type dialFunc = func(context.Context, string) (net.Conn, error)

// startWired starts the nodes a, b and c, which listen at a:1, b:1 and c:1 or
// where listen puts these, and dial as dialer says.
func startWired(t *testing.T, name string, peers map[NodeID]string, listen func(NodeID) net.Listener, dialer func(NodeID) dialFunc) map[NodeID]*wiredNode {
	nodes := map[NodeID]*wiredNode{}
	for _, id := range proto.SortedKeys(peers) {
		zapCore, logs := observer.New(zapcore.WarnLevel)
		config := NewConfig(id, peers[id], peers)
		config.Cluster, config.Storage, config.Logger = name, NewMemoryStorage(), zap.New(zapCore)
		tcp := NewTCPTransport(peers, wiredTimeout, WithListener(listen(id)), WithDialer(dialer(id)))
		state := new(countingMachine)
		node, err := NewNode(config, state, tcp)
		require.NoError(t, err)
		nodes[id] = &wiredNode{node, tcp, logs, state}
		ended := make(chan error, 1)
		go func() { ended <- node.Run(context.Background()) }()
		t.Cleanup(func() {
			assert.NoError(t, node.Stop(context.Background()))
			assert.NoError(t, <-ended)
		})
	}
	return nodes
}

var wiredPeers = map[NodeID]string{"a": "a:1", "b": "b:1", "c": "c:1"}

// wiredLeader waits for a leader.
func wiredLeader(t *testing.T, nodes map[NodeID]*wiredNode) *wiredNode {
	var leader *wiredNode
	eventually(t, func() bool {
		for _, n := range nodes {
			if n.Status().Role == Leader {
				leader = n
			}
		}
		return leader != nil
	}, "a leader")
	return leader
}

// vanishing dials for a node, unless its SYNs or those to a peer vanish: then
// the attempt ends with its ctx only.
func vanishing(vanishes *atomic.Bool, dial dialFunc, does func(address string) bool) dialFunc {
	return func(ctx context.Context, address string) (net.Conn, error) {
		if vanishes.Load() && does(address) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return dial(ctx, address)
	}
}

// While attempts to connect to a peer hang the others are served at once, and
// the peer is back soon after its network is.
func TestN4TCPHangingDialsDelayNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := testenv.NewPipeNetwork()
		var vanishes atomic.Bool
		vanishes.Store(true)
		nodes := startWired(t, "", wiredPeers, func(id NodeID) net.Listener { return network.Listen(wiredPeers[id]) }, func(id NodeID) dialFunc {
			return vanishing(&vanishes, network.Dialer(string(id)), func(address string) bool { return id == "c" || address == wiredPeers["c"] })
		})
		leader := wiredLeader(t, nodes)
		term := leader.Status().Term
		var took []time.Duration
		for range 600 { // about five minutes
			began := time.Now()
			_, err := leader.Propose(testenv.Context(t), []byte("x"))
			require.NoError(t, err)
			took = append(took, time.Since(began))
			for _, id := range []NodeID{"a", "b", "c"} {
				began = time.Now()
				nodes[id].Status()
				took = append(took, time.Since(began))
			}
			time.Sleep(487 * time.Millisecond)
		}
		slices.Sort(took)
		assert.Less(t, took[len(took)*99/100], 10*time.Millisecond)
		assert.Equal(t, term, leader.Status().Term)
		assert.Greater(t, leader.tcp.Stats().DialsFailed, uint64(100), "it has tried all the time")
		assert.Less(t, nodes["c"].Status().LastIndex, leader.Status().LastIndex)

		vanishes.Store(false)
		began := time.Now()
		eventually(t, func() bool { return nodes["c"].Status().AppliedIndex == leader.Status().AppliedIndex }, "c to be back")
		assert.LessOrEqual(t, time.Since(began), time.Second+250*time.Millisecond)
		assert.Equal(t, term, leader.Status().Term)
	})
}

// Two clusters whose nodes have the same names each have one node at the other's
// address. They refuse each other, and both go on.
func TestW3TCPClustersAtEachOthersAddresses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := testenv.NewPipeNetwork()
		other := map[string]string{"one": "two", "two": "one"}
		// The c of each cluster sits where the other one looks for its own.
		start := func(name string) map[NodeID]*wiredNode {
			place := func(id NodeID, cluster string) string { return cluster + "/" + wiredPeers[id] }
			return startWired(t, name, wiredPeers, func(id NodeID) net.Listener { return network.Listen(place(id, name)) }, func(id NodeID) dialFunc {
				dial := network.Dialer(place(id, name))
				return func(ctx context.Context, address string) (net.Conn, error) {
					cluster := name
					if id == "c" || address == wiredPeers["c"] {
						cluster = other[name]
					}
					return dial(ctx, cluster+"/"+address)
				}
			})
		}
		clusters := map[string]map[NodeID]*wiredNode{"one": start("one"), "two": start("two")}
		terms := map[string]Term{}
		for name, nodes := range clusters {
			terms[name] = wiredLeader(t, nodes).Status().Term
		}
		for range 200 {
			for name, nodes := range clusters {
				leader := wiredLeader(t, nodes)
				_, err := leader.Propose(testenv.Context(t), []byte("x"))
				require.NoError(t, err, "cluster %s", name)
				require.Equal(t, terms[name], leader.Status().Term, "cluster %s", name)
			}
			time.Sleep(time.Second)
		}
		for name, nodes := range clusters {
			for id, n := range nodes {
				stats := n.tcp.Stats()
				assert.Greater(t, stats.HandshakesRefused, uint64(100), "%s of %s", id, name)
				if id == "c" {
					assert.Zero(t, stats.Accepted+stats.Dialed, "%s of %s", id, name)
					assert.Contains(t, n.Status().Reason, "pre-vote refused by a: request from another cluster: ")
				}
				checkReports(t, n.logs)
			}
			leader := wiredLeader(t, nodes)
			for _, p := range leader.Status().Peers {
				if p.ID == "c" {
					assert.Contains(t, p.Trouble, "c at c:1 refuses the connection: request from another cluster: ")
				}
			}
			assert.EqualValues(t, 200, leader.state.applied.Load(), "nothing came from the other cluster")
		}
	})
}

// checkReports requires warnings about peers, at most one a minute about each.
func checkReports(t *testing.T, logs *observer.ObservedLogs) {
	last := map[any]time.Time{}
	for _, line := range logs.All() {
		peer := line.ContextMap()["peer"]
		if at, ok := last[peer]; ok {
			assert.GreaterOrEqual(t, line.Time.Sub(at), time.Minute, "%v: %s", peer, line.Message)
		}
		last[peer] = line.Time
	}
	assert.NotEmpty(t, last)
}

// deafConn is a connection whose network may begin to lose all that either side sends.
type deafConn struct {
	net.Conn
	loses atomic.Bool
}

func (c *deafConn) Write(b []byte) (int, error) {
	if c.loses.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (c *deafConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	for err == nil && c.loses.Load() {
		n, err = c.Conn.Read(b)
	}
	return n, err
}

// A follower whose connections are dead without a sign gets entries again soon,
// on new ones.
func TestN2TCPHalfOpenConnectionsOfAFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := testenv.NewPipeNetwork()
		var mu sync.Mutex
		conns := map[string][]*deafConn{} // by the address that was dialed
		nodes := startWired(t, "", wiredPeers, func(id NodeID) net.Listener { return network.Listen(wiredPeers[id]) }, func(id NodeID) dialFunc {
			dial := network.Dialer(string(id))
			return func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := dial(ctx, address)
				if err != nil {
					return nil, err
				}
				deaf := &deafConn{Conn: conn}
				mu.Lock()
				defer mu.Unlock()
				conns[address] = append(conns[address], deaf)
				return deaf, nil
			}
		})
		leader := wiredLeader(t, nodes)
		propose := func() Index {
			result, err := leader.Propose(testenv.Context(t), []byte("x"))
			require.NoError(t, err)
			return result.Index
		}
		has := func(id NodeID, index Index) func() bool {
			return func() bool { return nodes[id].Status().AppliedIndex >= index }
		}
		for round := range 2 {
			index := propose()
			for id := range nodes {
				eventually(t, has(id, index), fmt.Sprintf("%s to have what was proposed", id))
			}
			follower := slices.DeleteFunc(proto.SortedKeys(wiredPeers), func(id NodeID) bool { return id == leader.Status().ID })[round]
			mu.Lock()
			require.NotEmpty(t, conns[wiredPeers[follower]])
			for _, conn := range conns[wiredPeers[follower]] {
				conn.loses.Store(true)
			}
			mu.Unlock()
			began := time.Now()
			index = propose()
			eventually(t, has(follower, index), "replication to go on")
			t.Logf("replication to %s went on after %v", follower, time.Since(began))
			assert.Less(t, time.Since(began), 3*wiredTimeout)
		}
	})
}

// lastConns has the last connection that each node made to each address.
type lastConns struct{ conns sync.Map }

func (l *lastConns) recording(from NodeID, dial dialFunc) dialFunc {
	return func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err == nil {
			l.conns.Store(string(from)+" "+address, conn)
		}
		return conn, err
	}
}

func (l *lastConns) close(from NodeID, address string) {
	if conn, ok := l.conns.Load(string(from) + " " + address); ok {
		conn.(net.Conn).Close()
	}
}

// Followers read what was written, by questions for which no goroutine waits. Those that a
// broken connection or the end of the leader leaves open end with an error that says that
// nothing was read, and the next ones go on with a new connection, or leader.
func TestTCPFollowersAskTheirLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := testenv.NewPipeNetwork()
		var last lastConns
		nodes := startWired(t, "", wiredPeers, func(id NodeID) net.Listener { return network.Listen(wiredPeers[id]) }, func(id NodeID) dialFunc {
			return last.recording(id, network.Dialer(string(id)))
		})
		leader := wiredLeader(t, nodes)
		var followers []*wiredNode
		for _, id := range proto.SortedKeys(nodes) {
			if nodes[id] != leader {
				followers = append(followers, nodes[id])
			}
		}
		write := func() Index {
			result, err := leader.Propose(testenv.Context(t), []byte("x"))
			require.NoError(t, err)
			return result.Index
		}
		for range 50 {
			index := write()
			for _, f := range followers {
				seen, err := f.ReadIndex(testenv.Context(t))
				require.NoError(t, err)
				require.GreaterOrEqual(t, seen, index)
			}
		}

		index, follower := write(), followers[0]
		failed := 0
		for range 50 {
			broken := make(chan bool)
			go func() {
				defer close(broken)
				last.close(follower.config.ID, wiredPeers[leader.config.ID])
			}()
			if seen, err := follower.ReadIndex(testenv.Context(t)); err == nil {
				require.GreaterOrEqual(t, seen, index)
			} else {
				require.ErrorIs(t, err, ErrNotAccepted)
				failed++
			}
			<-broken
			eventually(t, func() bool {
				_, err := follower.ReadIndex(testenv.Context(t))
				return err == nil
			}, "reads to go on")
		}
		t.Logf("%d reads have failed", failed)

		// The whole handover may fall between two reads. Then none is open, and none fails.
		ended := make(chan error, 1)
		go func() {
			var err error
			for hasEnded := false; err == nil && !hasEnded; {
				select {
				case <-leader.Done():
					hasEnded = true
				default:
				}
				_, err = follower.ReadIndex(context.Background())
			}
			ended <- err
		}()
		require.NoError(t, leader.Stop(testenv.Context(t)))
		if err := testenv.Await(t, ended, "the read that is open when the leader ends"); err != nil {
			require.ErrorIs(t, err, ErrNotAccepted)
		}
		eventually(t, func() bool {
			_, err := follower.ReadIndex(context.Background())
			return err == nil
		}, "reads to go on with a new leader")
	})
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
