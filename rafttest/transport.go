package rafttest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// Endpoint is a transport on which Serve has not been called yet, together with the Local to pass to Serve.
// Local.Logger may be nil.
type Endpoint struct {
	raft.Transport
	Local raft.Local
}

// TestTransport is the suite that the library's own transports pass, with a subtest for each requirement. newPair
// returns two new transports that know each other's addresses. The suite closes them. They must carry a message of
// 6 MiB. Streams are tested if they implement [raft.AppendStreamer].
func TestTransport(t *testing.T, newPair func(t *testing.T) (a, b Endpoint)) {
	suite := []struct {
		name    string
		streams bool
		test    func(t *testing.T, a, b *transportNode)
	}{
		{"carries every call both ways", false, testTransportCalls},
		{"carries a large append", false, testTransportLargeAppend},
		{"carries errors as codes", false, testTransportErrors},
		{"lets calls overtake each other", false, testTransportOvertaking},
		{"ends a call with its ctx", false, testTransportContext},
		{"ends calls and handlers with Close", false, testTransportClose},
		{"knows no peer without an address", false, testTransportUnknownPeer},
		{"keeps the order of a stream", true, testStreamOrder},
		{"closes a stream with its peer's error", true, testStreamError},
		{"closes a stream whose peer is down", true, testStreamPeerDown},
		{"allows Close within a callback", true, testStreamCloseInCallback},
	}
	for _, s := range suite {
		t.Run(s.name, func(t *testing.T) {
			first, second := newPair(t)
			a, b := newTransportNode(first), newTransportNode(second)
			t.Cleanup(func() {
				noError(t, errors.Join(a.Close(), b.Close()), "Close")
			})
			if _, ok := first.Transport.(raft.AppendStreamer); s.streams && !ok {
				return // streams are optional
			}
			_, err := a.CallVote(testenv.Context(t), b.id, &raft.VoteRequest{Header: a.headerTo(b)})
			expect(t, err != nil, "a peer answered before its Serve")
			noError(t, a.Serve(a.local, a.handler))
			noError(t, b.Serve(b.local, b.handler))
			s.test(t, a, b)
		})
	}
}

// transportNode is one side of a pair.
type transportNode struct {
	raft.Transport
	id      raft.NodeID
	local   raft.Local
	handler *fakeHandler
}

func newTransportNode(u Endpoint) *transportNode {
	if u.Local.Logger == nil {
		u.Local.Logger = zap.NewNop()
	}
	return &transportNode{u.Transport, u.Local.ID, u.Local, new(fakeHandler)}
}

func (n *transportNode) headerTo(to *transportNode) raft.Header {
	return raft.Header{Fingerprint: n.local.Fingerprint, From: n.id, To: to.id, Incarnation: n.local.Incarnation}
}

// fakeHandler answers with its functions. Where one is nil, the response repeats the request's term.
type fakeHandler struct {
	vote       func(context.Context, *raft.VoteRequest) (*raft.VoteResponse, error)
	heartbeat  func(context.Context, *raft.Heartbeat) (*raft.HeartbeatResponse, error)
	appendCall func(context.Context, *raft.AppendEntries) (*raft.AppendResponse, error)
	snapshot   func(context.Context, *raft.InstallSnapshot) (*raft.SnapshotResponse, error)
	timeoutNow func(context.Context, *raft.TimeoutNow) (*raft.TimeoutNowResponse, error)
	forward    func(context.Context, *raft.ForwardRequest) (*raft.ForwardResponse, error)
	begin      func(*raft.AppendEntries, func(*raft.AppendResponse, error))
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
	if h.appendCall != nil {
		return h.appendCall(ctx, r)
	}
	return &raft.AppendResponse{Term: r.Term, Success: true, Match: r.PrevLogIndex + raft.Index(r.Entries.Len())}, nil
}

func (h *fakeHandler) HandleSnapshot(ctx context.Context, r *raft.InstallSnapshot) (*raft.SnapshotResponse, error) {
	if h.snapshot != nil {
		return h.snapshot(ctx, r)
	}
	return &raft.SnapshotResponse{Term: r.Term, Next: r.Offset + uint64(len(r.Data))}, nil
}

func (h *fakeHandler) HandleTimeoutNow(ctx context.Context, r *raft.TimeoutNow) (*raft.TimeoutNowResponse, error) {
	if h.timeoutNow != nil {
		return h.timeoutNow(ctx, r)
	}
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

func testTransportCalls(t *testing.T, a, b *transportNode) {
	ctx := testenv.Context(t)
	for _, side := range []struct{ from, to *transportNode }{{a, b}, {b, a}} {
		from, to := side.from, side.to
		header := from.headerTo(to)

		vote := &raft.VoteRequest{Header: header, Term: 5, LastLogIndex: 7, LastLogTerm: 4, PreVote: true, Transfer: true}
		voteResponse := &raft.VoteResponse{Term: 6, VoteGranted: true, PreVote: true, Refusal: raft.RefusalVoted, Leader: "x", Incarnation: 8}
		to.handler.vote = checked(t, vote, voteResponse)
		gotVote, err := from.CallVote(ctx, to.id, vote)
		noError(t, err)
		equal(t, voteResponse, gotVote)

		heartbeat := &raft.Heartbeat{Header: header, Term: 5, Commit: 2, Round: 9, LeaderAddress: "l:1"}
		heartbeatResponse := &raft.HeartbeatResponse{Term: 5, Round: 9, Incarnation: 3}
		to.handler.heartbeat = checked(t, heartbeat, heartbeatResponse)
		gotHeartbeat, err := from.CallHeartbeat(ctx, to.id, heartbeat)
		noError(t, err)
		equal(t, heartbeatResponse, gotHeartbeat)

		entries := someAppend(header, 12, "command")
		appendResponse := &raft.AppendResponse{Term: 5, PrevLogIndex: 11, ConflictIndex: 4, ConflictTerm: 2, Incarnation: 3}
		to.handler.appendCall = checked(t, entries, appendResponse)
		gotAppend, err := from.CallAppend(ctx, to.id, entries)
		noError(t, err)
		equal(t, appendResponse, gotAppend)

		chunk := &raft.InstallSnapshot{Header: header, Term: 5, LastIndex: 9, LastTerm: 4, Transfer: 77, Size: 10, Offset: 4, Data: []byte("chunk")}
		chunkResponse := &raft.SnapshotResponse{Term: 5, Next: 9, Match: 3, Incarnation: 3}
		to.handler.snapshot = checked(t, chunk, chunkResponse)
		gotChunk, err := from.CallSnapshot(ctx, to.id, chunk)
		noError(t, err)
		equal(t, chunkResponse, gotChunk)

		timeoutNow := &raft.TimeoutNow{Header: header, Term: 5, LeaderLast: 9}
		timeoutNowResponse := &raft.TimeoutNowResponse{Term: 6, Started: true, Incarnation: 3}
		to.handler.timeoutNow = checked(t, timeoutNow, timeoutNowResponse)
		gotTimeoutNow, err := from.CallTimeoutNow(ctx, to.id, timeoutNow)
		noError(t, err)
		equal(t, timeoutNowResponse, gotTimeoutNow)

		for _, size := range []int{1, 100 << 10} {
			forward := &raft.ForwardRequest{Header: header, Kind: raft.ForwardPropose, Payload: []byte(strings.Repeat("p", size))}
			forwardResponse := &raft.ForwardResponse{
				Code: raft.CodeNotLeader, Index: 4, Term: 5, Leader: "l", Address: "l:1", Message: "no", Payload: []byte(strings.Repeat("r", size)),
			}
			to.handler.forward = checked(t, forward, forwardResponse)
			gotForward, err := from.CallForward(ctx, to.id, forward)
			noError(t, err)
			equal(t, forwardResponse, gotForward)
		}
	}
}

// checked returns a handler that expects want and answers response.
func checked[Request, Response any](t *testing.T, want *Request, response *Response) func(context.Context, *Request) (*Response, error) {
	return func(_ context.Context, got *Request) (*Response, error) {
		equal(t, want, got)
		return response, nil
	}
}

func testTransportLargeAppend(t *testing.T, a, b *transportNode) {
	request := someAppend(a.headerTo(b), 1, strings.Repeat("0123456789abcdef", 6<<20/16))
	b.handler.appendCall = checked(t, request, &raft.AppendResponse{Success: true})
	_, err := a.CallAppend(testenv.Context(t), b.id, request)
	noError(t, err)
}

func testTransportErrors(t *testing.T, a, b *transportNode) {
	ctx := testenv.Context(t)
	for _, sentinel := range []error{
		raft.ErrNotLeader, raft.ErrOverloaded, raft.ErrTooLarge, raft.ErrStopped, raft.ErrUnreachable,
		raft.ErrNotAccepted, raft.ErrOutcomeUnknown, raft.ErrUnsupported, raft.ErrWrongCluster, raft.ErrWrongNode,
		raft.ErrOtherDisk, raft.ErrInvalidMessage, raft.ErrSessionExpired, raft.ErrReplyDropped, raft.ErrChangeInProgress,
		raft.ErrUnknownMember, raft.ErrMemberExists, raft.ErrInvalidChange, raft.ErrCannotFollow, raft.ErrTransferFailed,
	} {
		b.handler.heartbeat = func(context.Context, *raft.Heartbeat) (*raft.HeartbeatResponse, error) {
			return nil, fmt.Errorf("%w: on purpose", sentinel)
		}
		response, err := a.CallHeartbeat(ctx, b.id, &raft.Heartbeat{Header: a.headerTo(b)})
		equal(t, nil, response)
		var remote *raft.RemoteError
		expect(t, errors.As(err, &remote), fmt.Sprint("want a *raft.RemoteError, got ", err))
		equal(t, raft.CodeOf(sentinel), remote.Code)
		equal(t, b.id, remote.Peer)
		errorIs(t, err, sentinel)
		errorContains(t, err, "on purpose")
	}
	b.handler.heartbeat = func(context.Context, *raft.Heartbeat) (*raft.HeartbeatResponse, error) {
		return nil, fmt.Errorf("something else")
	}
	_, err := a.CallHeartbeat(ctx, b.id, &raft.Heartbeat{Header: a.headerTo(b)})
	var remote *raft.RemoteError
	expect(t, errors.As(err, &remote), fmt.Sprint("want a *raft.RemoteError, got ", err))
	equal(t, raft.CodeInternal, remote.Code)
}

func testTransportOvertaking(t *testing.T, a, b *transportNode) {
	ctx := testenv.Context(t)
	entered, release := make(chan bool, 1), make(chan bool)
	b.handler.forward = func(ctx context.Context, r *raft.ForwardRequest) (*raft.ForwardResponse, error) {
		entered <- true
		select {
		case <-release:
		case <-ctx.Done():
		}
		return &raft.ForwardResponse{Payload: r.Payload}, nil
	}
	slow := make(chan error, 1)
	go func() {
		_, err := a.CallForward(ctx, b.id, &raft.ForwardRequest{Header: a.headerTo(b), Payload: []byte("slow")})
		slow <- err
	}()
	testenv.Await(t, entered, "the slow call")
	for round := range uint64(100) {
		response, err := a.CallHeartbeat(ctx, b.id, &raft.Heartbeat{Header: a.headerTo(b), Round: round})
		noError(t, err)
		equal(t, round, response.Round)
	}
	close(release)
	noError(t, testenv.Await(t, slow, "the slow call's response"))
}

func testTransportContext(t *testing.T, a, b *transportNode) {
	entered, release := make(chan bool, 1), make(chan bool)
	b.handler.heartbeat = func(_ context.Context, r *raft.Heartbeat) (*raft.HeartbeatResponse, error) {
		if r.Round == 0 {
			entered <- true
			<-release
		}
		return &raft.HeartbeatResponse{Round: r.Round}, nil
	}
	defer close(release)
	ctx, cancel := context.WithCancel(testenv.Context(t))
	ended := make(chan error, 1)
	go func() {
		_, err := a.CallHeartbeat(ctx, b.id, &raft.Heartbeat{Header: a.headerTo(b)})
		ended <- err
	}()
	testenv.Await(t, entered, "the call")
	cancel()
	err := testenv.Await(t, ended, "the end of the call")
	errorIs(t, err, context.Canceled)
	errorIsNot(t, err, raft.ErrNotAccepted, "it was handed over")

	response, err := a.CallHeartbeat(testenv.Context(t), b.id, &raft.Heartbeat{Header: a.headerTo(b), Round: 4})
	noError(t, err, "the call after it")
	equal(t, uint64(4), response.Round)
}

func testTransportClose(t *testing.T, a, b *transportNode) {
	entered := make(chan bool, 1)
	var running atomic.Int32
	b.handler.forward = func(ctx context.Context, _ *raft.ForwardRequest) (*raft.ForwardResponse, error) {
		running.Add(1)
		defer running.Add(-1)
		entered <- true
		<-ctx.Done()
		return nil, ctx.Err()
	}
	ended := make(chan error, 1)
	go func() {
		_, err := a.CallForward(testenv.Context(t), b.id, &raft.ForwardRequest{Header: a.headerTo(b)})
		ended <- err
	}()
	testenv.Await(t, entered, "the handler")
	noError(t, b.Close())
	equal(t, 0, running.Load(), "handlers running after Close")
	err := testenv.Await(t, ended, "the end of the call")
	errorIsNot(t, err, raft.ErrNotAccepted, "the handler had the request")

	for ctx := testenv.Context(t); raft.CodeOf(err) != raft.CodeUnreachable && ctx.Err() == nil; time.Sleep(time.Millisecond) {
		_, err = a.CallHeartbeat(ctx, b.id, &raft.Heartbeat{Header: a.headerTo(b)})
	}
	errorIs(t, err, raft.ErrUnreachable, "a peer that is closed")
	_, err = b.CallHeartbeat(testenv.Context(t), a.id, &raft.Heartbeat{Header: b.headerTo(a)})
	errorIs(t, err, raft.ErrUnreachable, "a call after Close")
	noError(t, b.Close(), "Close again")
}

func testTransportUnknownPeer(t *testing.T, a, b *transportNode) {
	_, err := a.CallHeartbeat(testenv.Context(t), "nobody", &raft.Heartbeat{From: a.id, To: "nobody"})
	errorIs(t, err, raft.ErrUnreachable)
	errorContains(t, err, "nobody")
	_, err = a.CallHeartbeat(testenv.Context(t), b.id, &raft.Heartbeat{Header: a.headerTo(b)})
	noError(t, err)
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

func testStreamOrder(t *testing.T, a, b *transportNode) {
	// The peer answers late and from many goroutines, but in order.
	const appends, window = 500, 50
	var mu sync.Mutex
	var seen []raft.Index
	var waiting []func()
	b.handler.begin = func(r *raft.AppendEntries, respond func(*raft.AppendResponse, error)) {
		mu.Lock()
		defer mu.Unlock()
		seen = append(seen, r.Entries.First())
		waiting = append(waiting, func() {
			respond(&raft.AppendResponse{Success: true, Match: r.PrevLogIndex + raft.Index(r.Entries.Len())}, nil)
		})
		if len(waiting) < window {
			return
		}
		batch := waiting
		waiting = nil
		done := make(chan bool)
		go func() {
			defer close(done)
			for _, respond := range batch {
				respond()
			}
		}()
		<-done
	}
	stream, events := openTestStream(a, b.id)
	defer stream.Close()
	for i := range raft.Index(appends) {
		expect(t, stream.Send(someAppend(a.headerTo(b), i+1, "x")), "Send refuses a request")
	}
	for i := range raft.Index(appends) {
		equal(t, i+1, testenv.Await(t, events.responses, "a response").Match)
	}
	mu.Lock()
	defer mu.Unlock()
	for i, index := range seen {
		equal(t, raft.Index(i+1), index)
	}
	equal(t, 0, len(events.closed), "further calls of onClosed")
}

func testStreamError(t *testing.T, a, b *transportNode) {
	b.handler.begin = func(r *raft.AppendEntries, respond func(*raft.AppendResponse, error)) {
		if r.Entries.First() == 2 {
			respond(nil, raft.ErrOtherDisk)
			return
		}
		respond(&raft.AppendResponse{Match: r.Entries.First()}, nil)
	}
	stream, events := openTestStream(a, b.id)
	for i := range raft.Index(3) {
		stream.Send(someAppend(a.headerTo(b), i+1, "x"))
	}
	equal(t, raft.Index(1), testenv.Await(t, events.responses, "a response").Match)
	err := testenv.Await(t, events.closed, "the end of the stream")
	var remote *raft.RemoteError
	expect(t, errors.As(err, &remote), fmt.Sprint("want a *raft.RemoteError, got ", err))
	errorIs(t, err, raft.ErrOtherDisk)
	equal(t, false, stream.Send(someAppend(a.headerTo(b), 4, "x")), "Send on a broken stream")
	stream.Close()

	// A stream opened after it works.
	second, secondEvents := openTestStream(a, b.id)
	defer second.Close()
	expect(t, second.Send(someAppend(a.headerTo(b), 9, "x")), "Send refuses a request")
	equal(t, raft.Index(9), testenv.Await(t, secondEvents.responses, "a response").Match)
	equal(t, 0, len(events.responses), "further responses")
	equal(t, 0, len(events.closed), "further calls of onClosed")
}

func testStreamPeerDown(t *testing.T, a, b *transportNode) {
	noError(t, b.Close())
	for range 3 { // with an attempt, and during a back-off
		stream, events := openTestStream(a, b.id)
		stream.Send(someAppend(a.headerTo(b), 1, "x"))
		errorIs(t, testenv.Await(t, events.closed, "the end of the stream"), raft.ErrUnreachable)
		stream.Close()
		equal(t, 0, len(events.closed), "further calls of onClosed")
		equal(t, 0, len(events.responses), "further responses")
	}
}

func testStreamCloseInCallback(t *testing.T, a, b *transportNode) {
	streamer := a.Transport.(raft.AppendStreamer)
	var responses atomic.Int32
	var stream raft.AppendStream
	ready, closed := make(chan bool), make(chan bool)
	stream = streamer.OpenAppendStream(b.id, func(*raft.AppendResponse) {
		<-ready
		if responses.Add(1) == 1 {
			stream.Close()
			close(closed)
		}
	}, func(error) { t.Error("onClosed after Close") })
	for i := range raft.Index(20) {
		expect(t, stream.Send(someAppend(a.headerTo(b), i+1, "x")), "Send refuses a request")
	}
	close(ready)
	testenv.Await(t, closed, "Close")
	// A response on a second stream comes after those of the first.
	second, events := openTestStream(a, b.id)
	second.Send(someAppend(a.headerTo(b), 1, "x"))
	testenv.Await(t, events.responses, "a response")
	second.Close()
	equal(t, 1, responses.Load(), "a response after Close")

	var broken raft.AppendStream
	ready, closed = make(chan bool), make(chan bool)
	broken = streamer.OpenAppendStream("nobody", func(*raft.AppendResponse) {}, func(error) {
		<-ready
		broken.Close()
		close(closed)
	})
	close(ready)
	testenv.Await(t, closed, "Close within onClosed")
}
