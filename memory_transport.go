package raft

import (
	"context"
	"fmt"
	"sync"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/transport/faultnet"
)

// memoryTransport connects one run of a node to a [MemoryNetwork]. The fields below running are
// guarded by the network's lock.
type memoryTransport struct {
	network *MemoryNetwork
	id      NodeID
	ctx     context.Context // of the handler's calls; ends with Close
	cancel  context.CancelFunc

	// running counts the goroutines that call this node: its handler and the callbacks of its
	// streams. It grows only under the lock and only until closed is set, so that Close can wait
	// for it.
	running sync.WaitGroup

	handler Handler
	closed  bool
	calls   map[*memoryCall]struct{}   // that the handler is serving
	inbound map[*memoryStream]struct{} // opened by peers to this node
	streams map[*memoryStream]struct{} // opened by this node
}

var _ AppendStreamer = (*memoryTransport)(nil)

func (t *memoryTransport) Serve(local Local, handler Handler) error {
	n := t.network
	n.links.Lock()
	defer n.links.Unlock()
	switch {
	case local.ID != t.id:
		return fmt.Errorf("raft: the memory transport of %s is asked to serve %s", t.id, local.ID)
	case t.closed:
		return fmt.Errorf("raft: the memory transport of %s is closed", t.id)
	case t.handler != nil:
		return fmt.Errorf("raft: the memory transport of %s is serving already", t.id)
	}
	t.handler = handler
	if before := n.serving[t.id]; before != nil {
		before.hangUp()
	}
	n.serving[t.id] = t
	return nil
}

// UpdatePeers does nothing, because the network finds nodes by their ids.
func (t *memoryTransport) UpdatePeers(map[NodeID]string) {}

func (t *memoryTransport) CallVote(ctx context.Context, peer NodeID, request *VoteRequest) (*VoteResponse, error) {
	return memoryRoundTrip[VoteResponse](ctx, t, peer, request)
}

func (t *memoryTransport) CallHeartbeat(ctx context.Context, peer NodeID, request *Heartbeat) (*HeartbeatResponse, error) {
	return memoryRoundTrip[HeartbeatResponse](ctx, t, peer, request)
}

func (t *memoryTransport) CallAppend(ctx context.Context, peer NodeID, request *AppendEntries) (*AppendResponse, error) {
	return memoryRoundTrip[AppendResponse](ctx, t, peer, request)
}

func (t *memoryTransport) CallSnapshot(ctx context.Context, peer NodeID, request *InstallSnapshot) (*SnapshotResponse, error) {
	return memoryRoundTrip[SnapshotResponse](ctx, t, peer, request)
}

func (t *memoryTransport) CallTimeoutNow(ctx context.Context, peer NodeID, request *TimeoutNow) (*TimeoutNowResponse, error) {
	return memoryRoundTrip[TimeoutNowResponse](ctx, t, peer, request)
}

func (t *memoryTransport) CallForward(ctx context.Context, peer NodeID, request *ForwardRequest) (*ForwardResponse, error) {
	return memoryRoundTrip[ForwardResponse](ctx, t, peer, request)
}

func (t *memoryTransport) Close() error {
	n := t.network
	n.links.Lock()
	if !t.closed {
		t.closed = true
		if n.serving[t.id] == t {
			delete(n.serving, t.id)
		}
		t.hangUp()
		for s := range t.streams {
			s.fail(t.closedError())
		}
	}
	n.links.Unlock()
	t.cancel()
	t.running.Wait()
	return nil
}

// hangUp ends the calls and streams of peers to this transport. The peers notice at once, unless
// the link to them is cut. Then calls wait for their ctx, and streams break at their next use.
func (t *memoryTransport) hangUp() {
	n := t.network
	for c := range t.calls {
		if t.closed && !n.links.IsCut(c.back) {
			c.finish(nil, resetError(t.id))
		}
	}
	for s := range t.inbound {
		if !n.links.IsCut(s.back) {
			s.fail(resetError(t.id))
		}
	}
}

func (t *memoryTransport) closedError() error {
	return fmt.Errorf("raft: the memory transport of %s was closed", t.id)
}

// resetError does not match ErrUnreachable, because requests may have been delivered before.
func resetError(peer NodeID) error {
	return fmt.Errorf("raft: %s closed the connection", peer)
}

func unreachableError(peer NodeID) error {
	return fmt.Errorf("%w: %s is not serving", ErrUnreachable, peer)
}

// answer returns the message that carries a handler's results back.
func answer(peer NodeID, response proto.PeerResponse, err error) any {
	if err == nil {
		return response
	}
	return &RemoteError{Peer: peer, Code: CodeOf(err), Message: err.Error()}
}

// memoryCall is a call from its start until its response is delivered. It owns both envelopes.
type memoryCall struct {
	transport *memoryTransport // the caller's
	peer      NodeID
	out, back *faultnet.Link
	result    chan callResult // holds the first result, see finish

	delivered bool // delivered to a handler, at least once
	refused   bool // the caller got ErrUnreachable, so no copy may be delivered later
}

type callResult struct {
	message any
	err     error
}

// memoryRoundTrip makes one call.
func memoryRoundTrip[Response any](ctx context.Context, t *memoryTransport, peer NodeID, request proto.PeerRequest) (*Response, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	n := t.network
	verdict := n.intercept(t.id, peer, request)
	n.links.Lock()
	if t.closed {
		n.links.Unlock()
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, t.closedError())
	}
	c := &memoryCall{
		transport: t,
		peer:      peer,
		out:       n.links.Link(string(t.id), string(peer)),
		back:      n.links.Link(string(peer), string(t.id)),
		result:    make(chan callResult, 1),
	}
	p := envelope{Packet: faultnet.Packet{Link: c.out, Message: request, Size: bulkSize(request)}, owner: c}
	second := p
	second.copied = true
	twice := duplicates(c.out, verdict, request)
	n.depart(&p, verdict)
	if twice {
		n.depart(&second, verdict)
	}
	n.links.Unlock()

	var r callResult
	select {
	case r = <-c.result:
	case <-ctx.Done():
		r = c.abandon(ctx.Err())
	case <-t.ctx.Done():
		r = c.abandon(t.closedError())
	}
	if r.err != nil {
		return nil, r.err
	}
	return r.message.(*Response), nil
}

// abandon ends the call with err, unless its result arrived at the same time.
func (c *memoryCall) abandon(err error) callResult {
	n := c.transport.network
	n.links.Lock()
	defer n.links.Unlock()
	n.withdraw(c.out, c)
	c.finish(nil, err)
	return <-c.result
}

// finish ends the call. Only the first result counts.
func (c *memoryCall) finish(message any, err error) {
	select {
	case c.result <- callResult{message, err}:
	default:
	}
}

func (c *memoryCall) arrive(p *envelope) {
	if p.answer {
		if err, failed := p.Message.(*RemoteError); failed {
			c.finish(nil, err)
		} else {
			c.finish(p.Message, nil)
		}
		return
	}
	n := c.transport.network
	server := n.serving[c.peer]
	switch {
	case server == nil && n.links.IsCut(c.back):
		// The caller cannot be notified.
	case server == nil && c.delivered:
		c.finish(nil, resetError(c.peer))
	case server == nil:
		c.refused = true
		c.finish(nil, unreachableError(c.peer))
	case !c.refused:
		c.delivered = true
		if !p.copied {
			server.calls[c] = struct{}{}
		}
		server.running.Add(1)
		go c.serve(server, p.Message.(proto.PeerRequest), p.copied)
	}
}

// lose does nothing: the caller notices only that no response arrives.
func (c *memoryCall) lose(*envelope, bool) {}

// serve runs the handler and sends its answer back.
func (c *memoryCall) serve(server *memoryTransport, request proto.PeerRequest, copied bool) {
	defer server.running.Done()
	response, err := callHandler(server.ctx, server.handler, request)
	if copied {
		return
	}
	n := c.transport.network
	message := answer(c.peer, response, err)
	verdict := n.intercept(c.peer, c.transport.id, message)
	n.links.Lock()
	defer n.links.Unlock()
	delete(server.calls, c)
	if !server.closed {
		n.depart(&envelope{Packet: faultnet.Packet{Link: c.back, Message: message}, answer: true, owner: c}, verdict)
	}
}

// maxStreamBytes bounds the requests in an append stream that are not delivered yet.
const maxStreamBytes = 32 << 20

// memoryStream is an append stream. It has no permanent goroutine. Each direction starts one when a
// message has arrived, and ends it when none is left to deliver.
type memoryStream struct {
	transport  *memoryTransport // the sender's
	peer       NodeID
	out, back  *faultnet.Link
	onResponse func(*AppendResponse)
	onClosed   func(error)

	// Guarded by the network's lock.
	server    *memoryTransport // the peer's, once connected
	requests  requestLane
	responses responseLane
	bytes     int   // of requests that were accepted and are neither delivered nor lost
	closed    bool  // Close was called, so no callback may follow
	cause     error // why the stream is broken; onClosed must be called unless notified is set
	notified  bool  // onClosed was called, or is running
}

// The two directions of a stream own its envelopes.
type (
	requestLane struct {
		*memoryStream
		lane
	}
	responseLane struct {
		*memoryStream
		lane
	}
)

// lane keeps the envelopes of one direction in order. An envelope that has arrived waits for those
// before it, as bytes of a connection do.
type lane struct {
	envelopes []*envelope
	running   bool // a goroutine is delivering
}

// ready removes lost envelopes from the front, and returns the first envelope if it has arrived, or
// nil.
func (l *lane) ready() *envelope {
	for len(l.envelopes) > 0 && l.envelopes[0].finished && !l.envelopes[0].arrived {
		l.pop()
	}
	if len(l.envelopes) == 0 || !l.envelopes[0].arrived {
		return nil
	}
	return l.envelopes[0]
}

func (l *lane) pop() {
	l.envelopes[0] = nil
	l.envelopes = l.envelopes[1:]
}

func (t *memoryTransport) OpenAppendStream(peer NodeID, onResponse func(*AppendResponse), onClosed func(error)) AppendStream {
	n := t.network
	n.links.Lock()
	defer n.links.Unlock()
	s := &memoryStream{
		transport:  t,
		peer:       peer,
		out:        n.links.Link(string(t.id), string(peer)),
		back:       n.links.Link(string(peer), string(t.id)),
		onResponse: onResponse,
		onClosed:   onClosed,
	}
	s.requests.memoryStream = s
	s.responses.memoryStream = s
	if t.closed {
		s.closed = true // onClosed is not called, because the node has closed the transport
		return s
	}
	t.streams[s] = struct{}{}
	// Over a cut link it is not known whether the peer is serving.
	if !n.links.IsCut(s.out) && !n.links.IsCut(s.back) {
		s.connect()
	}
	return s
}

// connect connects the stream to the peer's present transport. The stream ends with that transport.
func (s *memoryStream) connect() {
	s.server = s.transport.network.serving[s.peer]
	if s.server == nil {
		s.fail(unreachableError(s.peer))
		return
	}
	s.server.inbound[s] = struct{}{}
}

func (s *memoryStream) ended() bool { return s.closed || s.cause != nil }

func (s *memoryStream) Send(request *AppendEntries) bool {
	n := s.transport.network
	size := bulkSize(request)
	var verdict Verdict
	if n.hook.Load() != nil {
		n.links.Lock()
		fits := s.fits(size)
		n.links.Unlock()
		if !fits {
			return false // without asking the hook
		}
		verdict = n.intercept(s.transport.id, s.peer, request)
	}
	n.links.Lock()
	defer n.links.Unlock()
	if !s.fits(size) {
		return false
	}
	twice := duplicates(s.out, verdict, request)
	s.send(request, size, false, verdict)
	if twice {
		s.send(request, size, true, verdict)
	}
	return true
}

func (s *memoryStream) fits(size int) bool {
	return !s.ended() && (s.bytes == 0 || s.bytes+size <= maxStreamBytes)
}

func (s *memoryStream) send(request *AppendEntries, size int, copied bool, verdict Verdict) {
	p := &envelope{Packet: faultnet.Packet{Link: s.out, Message: request, Size: size}, copied: copied, owner: &s.requests}
	s.bytes += size
	s.requests.envelopes = append(s.requests.envelopes, p)
	s.transport.network.depart(p, verdict)
}

// Close ends the stream.
func (s *memoryStream) Close() {
	s.transport.network.links.Lock()
	defer s.transport.network.links.Unlock()
	if !s.closed {
		s.closed = true
		s.end()
	}
}

// fail breaks the stream. What has arrived is still delivered before onClosed is called.
func (s *memoryStream) fail(cause error) {
	if s.ended() {
		return
	}
	s.cause = cause
	s.end()
	s.responses.start()
}

// end removes the stream from both transports. Requests that have left are still delivered.
func (s *memoryStream) end() {
	n := s.transport.network
	delete(s.transport.streams, s)
	if s.server != nil {
		delete(s.server.inbound, s)
	}
	n.withdraw(s.out, &s.requests)
}

func (s *memoryStream) cutError(l *faultnet.Link) error {
	return fmt.Errorf("raft: append stream to %s: %s is cut", s.peer, l)
}

func (r *requestLane) arrive(p *envelope) {
	p.finished, p.arrived = true, true
	r.start()
}

func (r *requestLane) lose(p *envelope, cut bool) {
	p.finished = true
	r.bytes -= p.Size
	if cut {
		r.fail(r.cutError(p.Link))
	}
	r.start() // requests after it need not wait any more
}

func (r *requestLane) start() {
	if !r.running && r.ready() != nil {
		r.running = true
		go r.deliver()
	}
}

// deliver passes requests to the peer's handler. Meanwhile its goroutine counts as one of the
// peer's.
func (r *requestLane) deliver() {
	n := r.transport.network
	n.links.Lock()
	defer n.links.Unlock()
	for p := r.ready(); p != nil; p = r.ready() {
		r.pop()
		r.bytes -= p.Size
		if r.server == nil && !r.ended() {
			r.connect()
		}
		server := r.server
		if server == nil || server.closed {
			r.fail(resetError(r.peer))
			continue
		}
		server.running.Add(1)
		n.links.Unlock()
		server.handler.BeginAppend(p.Message.(*AppendEntries), func(response *AppendResponse, err error) {
			r.respond(p, response, err)
		})
		server.running.Done()
		n.links.Lock()
	}
	r.running = false
}

// respond sends the answer to the request p back.
func (s *memoryStream) respond(p *envelope, response *AppendResponse, err error) {
	if p.copied {
		return
	}
	message := answer(s.peer, response, err)
	n := s.transport.network
	verdict := n.intercept(s.peer, s.transport.id, message)
	n.links.Lock()
	defer n.links.Unlock()
	if p.answered || s.ended() || s.server.closed {
		return
	}
	p.answered = true
	back := &envelope{Packet: faultnet.Packet{Link: s.back, Message: message}, owner: &s.responses}
	s.responses.envelopes = append(s.responses.envelopes, back)
	n.depart(back, verdict)
}

func (r *responseLane) arrive(p *envelope) {
	p.finished, p.arrived = true, true
	r.start()
}

func (r *responseLane) lose(p *envelope, cut bool) {
	p.finished = true
	if cut {
		r.fail(r.cutError(p.Link))
	}
	r.start()
}

// start starts a goroutine if there is something to call back. After a stream has ended, only fail
// leads to a call, that of onClosed. So a closed transport starts no goroutine.
func (r *responseLane) start() {
	if r.running || r.closed || r.notified {
		return
	}
	if r.cause != nil || r.ready() != nil {
		r.running = true
		r.transport.running.Add(1)
		go r.deliver()
	}
}

// deliver calls onResponse for what has arrived, and onClosed if the stream is broken.
func (r *responseLane) deliver() {
	defer r.transport.running.Done()
	n := r.transport.network
	n.links.Lock()
	defer n.links.Unlock()
	for !r.closed && !r.notified {
		p := r.ready()
		if p == nil && r.cause == nil {
			break
		}
		if p == nil {
			r.notified = true
			r.callBack(func() { r.onClosed(r.cause) })
			continue
		}
		r.pop()
		if err, failed := p.Message.(*RemoteError); failed {
			// A stream can report a peer's error only by ending.
			r.envelopes = nil
			r.fail(err)
			continue
		}
		r.callBack(func() { r.onResponse(p.Message.(*AppendResponse)) })
	}
	r.running = false
}

// callBack calls f, which is not code of this file, without the lock.
func (s *memoryStream) callBack(f func()) {
	s.transport.network.links.Unlock()
	defer s.transport.network.links.Lock()
	f()
}
