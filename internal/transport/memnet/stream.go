package memnet

import (
	"fmt"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/transport"
	"github.com/raft/raft/internal/transport/faultnet"
)

// maxStreamBytes bounds the requests in an append stream that are not delivered yet.
const maxStreamBytes = 32 << 20

// stream is an append stream. It has no permanent goroutine. Each direction starts one when a
// message has arrived, and ends it when none is left to deliver.
type stream struct {
	transport  *Transport // the sender's
	peer       proto.NodeID
	out, back  *faultnet.Link
	onResponse func(*proto.AppendResponse)
	onClosed   func(error)

	// Guarded by the network's lock.
	server    *Transport // the peer's, once connected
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
		*stream
		lane
	}
	responseLane struct {
		*stream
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

// OpenStream opens an append stream.
func (t *Transport) OpenStream(peer proto.NodeID, onResponse func(*proto.AppendResponse), onClosed func(error)) transport.Stream {
	n := t.network
	n.Links.Lock()
	defer n.Links.Unlock()
	s := &stream{
		transport:  t,
		peer:       peer,
		out:        n.Links.Link(string(t.id), string(peer)),
		back:       n.Links.Link(string(peer), string(t.id)),
		onResponse: onResponse,
		onClosed:   onClosed,
	}
	s.requests.stream = s
	s.responses.stream = s
	if t.closed {
		s.closed = true // onClosed is not called, because the node has closed the transport
		return s
	}
	t.streams[s] = struct{}{}
	// Over a cut link it is not known whether the peer is serving.
	if !n.Links.IsCut(s.out) && !n.Links.IsCut(s.back) {
		s.connect()
	}
	return s
}

// connect connects the stream to the peer's present transport. The stream ends with that transport.
func (s *stream) connect() {
	s.server = s.transport.network.serving[s.peer]
	if s.server == nil {
		s.fail(unreachableError(s.peer))
		return
	}
	s.server.inbound[s] = struct{}{}
}

func (s *stream) ended() bool { return s.closed || s.cause != nil }

func (s *stream) Send(request *proto.AppendEntries) bool {
	n := s.transport.network
	size := bulkSize(request)
	var verdict faultnet.Verdict
	if n.hook.Load() != nil {
		n.Links.Lock()
		fits := s.fits(size)
		n.Links.Unlock()
		if !fits {
			return false // without asking the hook
		}
		verdict = n.intercept(s.transport.id, s.peer, request)
	}
	n.Links.Lock()
	defer n.Links.Unlock()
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

func (s *stream) fits(size int) bool {
	return !s.ended() && (s.bytes == 0 || s.bytes+size <= maxStreamBytes)
}

func (s *stream) send(request *proto.AppendEntries, size int, copied bool, verdict faultnet.Verdict) {
	p := &envelope{Link: s.out, Message: request, Size: size, copied: copied, owner: &s.requests}
	s.bytes += size
	s.requests.envelopes = append(s.requests.envelopes, p)
	s.transport.network.depart(p, verdict)
}

// Close ends the stream.
func (s *stream) Close() {
	s.transport.network.Links.Lock()
	defer s.transport.network.Links.Unlock()
	if !s.closed {
		s.closed = true
		s.end()
	}
}

// fail breaks the stream. What has arrived is still delivered before onClosed is called.
func (s *stream) fail(cause error) {
	if s.ended() {
		return
	}
	s.cause = cause
	s.end()
	s.responses.start()
}

// end removes the stream from both transports. Requests that have left are still delivered.
func (s *stream) end() {
	n := s.transport.network
	delete(s.transport.streams, s)
	if s.server != nil {
		delete(s.server.inbound, s)
	}
	n.withdraw(s.out, &s.requests)
}

func (s *stream) cutError(l *faultnet.Link) error {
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
	n.Links.Lock()
	defer n.Links.Unlock()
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
		n.Links.Unlock()
		server.handler.BeginAppend(p.Message.(*proto.AppendEntries), func(response *proto.AppendResponse, err error) {
			r.respond(p, response, err)
		})
		server.running.Done()
		n.Links.Lock()
	}
	r.running = false
}

// respond sends the answer to the request p back.
func (s *stream) respond(p *envelope, response *proto.AppendResponse, err error) {
	if p.copied {
		return
	}
	message := answer(s.peer, response, err)
	n := s.transport.network
	verdict := n.intercept(s.peer, s.transport.id, message)
	n.Links.Lock()
	defer n.Links.Unlock()
	if p.answered || s.ended() || s.server.closed {
		return
	}
	p.answered = true
	back := &envelope{Link: s.back, Message: message, owner: &s.responses}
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
	n.Links.Lock()
	defer n.Links.Unlock()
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
		if err, failed := p.Message.(*proto.RemoteError); failed {
			// A stream can report a peer's error only by ending.
			r.envelopes = nil
			r.fail(err)
			continue
		}
		r.callBack(func() { r.onResponse(p.Message.(*proto.AppendResponse)) })
	}
	r.running = false
}

// callBack calls f, which is not code of this file, without the lock.
func (s *stream) callBack(f func()) {
	s.transport.network.Links.Unlock()
	defer s.transport.network.Links.Lock()
	f()
}
