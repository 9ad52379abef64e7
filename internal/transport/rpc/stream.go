package rpc

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/raft/raft/internal/wire"
)

// Stream carries requests of one kind, in order, over the bulk connection to a peer. It
// ends with that connection. Until the connection exists, requests wait in the stream.
// Then they go to the queue of the connection.
type Stream struct {
	peer       string
	kind       uint64
	limit      int // of queued
	onResponse func(Message)
	onClosed   func(error)
	onProgress func()             // may be nil
	cancel     context.CancelFunc // stops waiting for a connection

	mu       sync.Mutex // guards what follows; never held across I/O, encoding or callbacks; taken before conn.mu
	closed   bool
	conn     *conn // nil: not connected yet
	waiting  []streamRequest
	queued   int            // bytes that are not written yet
	sent     uint64         // requests passed to conn
	answered uint64         // responses received
	spare    []*pendingCall // answered ones, for reuse
}

// streamRequest is a request on a stream.
type streamRequest struct {
	request, response Message
	size              int
}

// OpenStream returns at once and connects in the background. onResponse is called with each
// response, in the order of the requests. onClosed is called at most once, with the reason
// why the stream broke. onProgress, unless it is nil, is called while a request is slow to arrive, and bytes move. They run
// on a goroutine of the transport and must not block. All streams to a peer share one connection, which stays open when they are closed.
func (t *Transport) OpenStream(peer string, kind uint64, onResponse func(Message), onClosed func(error), onProgress func()) *Stream {
	ctx, cancel := context.WithCancel(t.ctx)
	s := &Stream{peer: peer, kind: kind, limit: t.options.SendQueue, onResponse: onResponse, onClosed: onClosed, onProgress: onProgress, cancel: cancel}
	if !t.start(func() { t.connectStream(ctx, s) }) {
		s.closed = true // the transport is closed, and has no goroutine that could call onClosed
	}
	return s
}

// connectStream is the goroutine of a stream until it has a connection.
func (t *Transport) connectStream(ctx context.Context, s *Stream) {
	defer s.cancel()
	link, err := t.link(s.peer, wire.PurposeBulk)
	if err != nil {
		s.fail(err)
		return
	}
	conn, err := link.connection(ctx, false, 0)
	if err == nil {
		err = s.connected(conn)
	}
	if err != nil {
		s.fail(t.errs.NotSent(s.peer, link.address, err))
		return
	}
	conn.send()
}

// connected passes waiting requests to the connection. After an error it has passed none.
func (s *Stream) connected(conn *conn) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil
	}
	if err := conn.attach(s); err != nil {
		return err
	}
	// From here on the end of the connection closes the stream.
	s.conn = conn
	for _, request := range s.waiting {
		if !s.submit(request) {
			break
		}
	}
	s.waiting = nil
	return nil
}

// submit queues a request at the connection. s.mu is held.
func (s *Stream) submit(r streamRequest) bool {
	var call *pendingCall
	if n := len(s.spare); n > 0 {
		call, s.spare = s.spare[n-1], s.spare[:n-1]
	} else {
		call = new(pendingCall)
	}
	*call = pendingCall{kind: s.kind, response: r.response, stream: s, position: s.sent + 1}
	if _, err := s.conn.enqueueRequest(call, r.request, r.size); err != nil {
		return false
	}
	s.sent++
	return true
}

// Send sends a request without blocking. It returns false and sends nothing if the queue is
// full or the stream is closed. The response is decoded into response, which must not keep the
// bytes. size is that of the large part of the request. A request that does not fit into a frame
// breaks the connection, so the caller must check that first.
func (s *Stream) Send(request, response Message, size int) bool {
	conn, ok := s.enqueue(streamRequest{request, response, size + messageOverhead})
	if conn != nil {
		conn.send()
	}
	return ok
}

// SendWithOthers is Send for a request that others are likely to follow. It leaves it to the connection's writer,
// so that they share a write.
func (s *Stream) SendWithOthers(request, response Message, size int) bool {
	conn, ok := s.enqueue(streamRequest{request, response, size + messageOverhead})
	if conn != nil {
		conn.wakeWriter()
	}
	return ok
}

// enqueue queues a request, and returns the connection that has it, if there is one.
func (s *Stream) enqueue(r streamRequest) (_ *conn, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || (s.queued > 0 && s.queued+r.size > s.limit) {
		return nil, false
	}
	if s.conn == nil {
		s.waiting = append(s.waiting, r)
	} else if !s.submit(r) {
		return nil, false
	}
	s.queued += r.size
	return s.conn, true
}

// written frees capacity in the queue.
func (s *Stream) written(bytes int) {
	s.mu.Lock()
	s.queued -= bytes
	s.mu.Unlock()
}

// receive handles the answer to a request: its decoded response, or the error that the peer answered with.
// If receive returns an error, the connection breaks.
func (s *Stream) receive(call *pendingCall, answer error) error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.answered++
	position, expected, response := call.position, s.answered, call.response
	if call.state.Load() == callSent { // otherwise the peer has guessed its id, and the queue still has it
		s.spare = append(s.spare, call)
	}
	s.mu.Unlock()
	switch {
	case answer != nil: // a refusal need not wait for earlier answers, and ends only its stream
		s.fail(answer)
	case position != expected:
		return fmt.Errorf("%w: append %d of a stream was answered before append %d", s.conn.transport.errs.InvalidMessage, position, expected)
	default:
		s.onResponse(response)
	}
	return nil
}

// fail closes the stream because of an error.
func (s *Stream) fail(cause error) {
	if s.close() {
		s.onClosed(cause)
	}
}

// Close closes the stream without waiting for responses. No callback starts after it, but one
// that is already running may end later. Callbacks may call Close.
func (s *Stream) Close() { s.close() }

// close reports whether the stream was open.
func (s *Stream) close() bool {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return false
	}
	s.closed, s.waiting = true, nil
	conn, hasCalls := s.conn, s.sent > s.answered
	s.mu.Unlock()
	s.cancel()
	if conn != nil {
		conn.detach(s, hasCalls)
	}
	return true
}

// attach makes the end of the connection close the stream.
func (c *conn) attach(stream *Stream) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failure != nil {
		return c.failure
	}
	c.streams[stream] = struct{}{}
	return nil
}

// detach removes a stream and its queued requests.
func (c *conn) detach(stream *Stream, hasCalls bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.streams, stream)
	if !hasCalls {
		return
	}
	for id, call := range c.calls {
		if call.stream == stream {
			call.state.CompareAndSwap(callQueued, callDropped)
			delete(c.calls, id)
		}
	}
	c.queue = slices.DeleteFunc(c.queue, func(out outgoing) bool {
		drop := out.call != nil && out.call.stream == stream
		if drop {
			c.queued -= out.size
		}
		return drop
	})
}
