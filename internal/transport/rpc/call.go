package rpc

import (
	"bytes"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/wire"
)

// Call is a request to a peer.
type Call struct {
	Peer     string
	Kind     uint64
	Bulk     bool // use the connection for bulk
	Quiet    bool // log nothing if the attempt to connect that it starts fails
	Size     int  // bytes of the large part of the request
	Request  Message
	Response Message // the response is decoded into it
	Patience Patience
}

func (call *Call) purpose() uint64 {
	if call.Bulk {
		return wire.PurposeBulk
	}
	return wire.PurposeControl
}

// Call sends a request and waits for its response or the end of ctx.
func (t *Transport) Call(ctx context.Context, call Call) error {
	link, err := t.link(call.Peer, call.purpose())
	if err != nil {
		return err
	}
	c, err := link.connection(ctx, call.Quiet, call.Patience.Timeout)
	if err != nil {
		return t.errs.NotSent(call.Peer, link.address, err)
	}
	return c.call(ctx, &call)
}

// Start sends a request without blocking a goroutine until the response. It returns false
// and sends nothing if no connection exists or its queue is full. Otherwise it calls done
// once.
func (t *Transport) Start(call Call, done func(error)) bool {
	link, err := t.link(call.Peer, call.purpose())
	if err != nil {
		return false
	}
	c := link.current()
	if c == nil {
		return false
	}
	pending := &pendingCall{kind: call.Kind, response: call.Response, patience: call.Patience, notify: done}
	_, err = c.request(pending, call.Request, call.Size+messageOverhead)
	return err == nil
}

// BackOffError returns the error with which a call would fail at once, because the last attempt to connect has just failed.
// Otherwise it returns nil.
func (t *Transport) BackOffError(call Call) error {
	link, err := t.link(call.Peer, call.purpose())
	if err != nil {
		return nil
	}
	link.mu.Lock()
	defer link.mu.Unlock()
	if link.conn != nil || link.dialing != nil || !time.Now().Before(link.retryAt) {
		return nil
	}
	return t.errs.NotSent(call.Peer, link.address, link.failure)
}

// pendingCall is a request without a response so far.
type pendingCall struct {
	state    atomic.Int32  // callQueued, then one of the others
	frame    atomic.Uint64 // its number on the connection, from 1; 0 while it is queued
	kind     uint64
	response Message
	deadline time.Time // zero: none; guarded by conn.mu
	patience Patience

	// For Call: done is closed once err is set.
	done chan struct{}
	err  error

	// For Start: notify is called, at the latest soon after the deadline.
	notify func(error)

	// For Stream.Send: position counts the requests of the stream.
	stream   *Stream
	position uint64
}

// finish ends a call that belongs to no stream.
func (call *pendingCall) finish(err error) {
	if call.notify != nil {
		call.notify(err)
		return
	}
	call.err = err
	close(call.done)
}

const (
	callQueued  = 0
	callSent    = 1 // being written: from here on it may reach the peer
	callDropped = 2 // it never reaches the peer
)

// request sends a request under a new id. It does not block.
func (c *conn) request(call *pendingCall, body Message, size int) (id uint64, err error) {
	if id, err = c.enqueueRequest(call, body, size); err == nil {
		c.send()
	}
	return id, err
}

// enqueueRequest queues a request under a new id. [conn.send] must follow.
func (c *conn) enqueueRequest(call *pendingCall, body Message, size int) (id uint64, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	id = c.lastID + 1
	err = c.enqueue(outgoing{kind: call.kind, id: id, body: body, size: size, call: call})
	if err == nil {
		c.lastID = id
		c.calls[id] = call
		if call.patience.Timeout > 0 {
			call.deadline = time.Now().Add(call.patience.Timeout)
			c.expireAt(call.deadline)
		}
	}
	return id, err
}

// call sends a request and waits for its response or the end of ctx.
func (c *conn) call(ctx context.Context, asked *Call) error {
	call := &pendingCall{kind: asked.Kind, response: asked.Response, patience: asked.Patience, done: make(chan struct{})}
	id, err := c.request(call, asked.Request, asked.Size+messageOverhead)
	if err != nil {
		return c.transport.errs.NotSent(c.peer, c.address, err)
	}
	select {
	case <-call.done:
		return call.err
	case <-ctx.Done():
	}
	c.mu.Lock()
	_, waiting := c.calls[id]
	delete(c.calls, id)
	c.mu.Unlock()
	switch {
	case !waiting: // the reader is finishing it
		<-call.done
		return call.err
	default:
		return c.timeoutError(call, ctx.Err())
	}
}

// timeoutError returns the error of a call whose context or deadline has ended.
func (c *conn) timeoutError(call *pendingCall, cause error) error {
	if call.state.CompareAndSwap(callQueued, callDropped) {
		return c.transport.errs.NotSent(c.peer, c.address, fmt.Errorf("not sent yet: %w", cause))
	}
	return fmt.Errorf("raft: no response from %s at %s: %w", c.peer, c.address, cause)
}

// receiveResponse ends the call that a response belongs to. It drops the response if that
// call has already ended. An error breaks the connection.
func (c *conn) receiveResponse(f *Frame) error {
	defer c.release(len(f.Body))
	if f.Kind == kindAlive {
		if f.ID > 0 {
			c.receiveReceipt(f.ID)
		}
		return nil
	}
	c.mu.Lock()
	call := c.calls[f.ID]
	delete(c.calls, f.ID)
	if len(c.calls) == 0 && !c.expiresAt.IsZero() && c.transport.isCrowded.Load() { // the timer would wake an idle host
		c.expiry.Stop()
		c.expiresAt = time.Time{}
	}
	c.mu.Unlock()
	if call == nil {
		return nil
	}
	message := f.Message
	if call.stream == nil && len(f.Body) <= reusedResponse {
		message = bytes.Clone(message) // the response may keep it
	}
	answer, err := c.decodeResponse(call, f.Kind, message)
	if call.stream != nil {
		if err != nil {
			return err
		}
		return call.stream.receive(call, answer)
	}
	if err != nil {
		answer = c.brokenAfterSending(err)
	}
	call.finish(answer)
	return err
}

// decodeResponse decodes a response into call, or returns the error that the peer answered
// with. malformed is set if the bytes are neither.
func (c *conn) decodeResponse(call *pendingCall, kind uint64, message []byte) (answer, malformed error) {
	switch kind {
	case call.kind + kindResponse:
		if err := call.response.UnmarshalBinary(message); err != nil {
			return nil, fmt.Errorf("response of kind %d: %w", kind, err)
		}
		return nil, nil
	case kindError:
		r := wire.NewReader(message)
		fields := r.ArrayLen()
		code, text := r.Uint(), r.String(maxErrorText)
		if fields < 2 {
			r.Fail("an error has too few fields")
		}
		r.Skip(fields - 2)
		if r.Err() != nil {
			return nil, fmt.Errorf("%w: error of a peer: %w", c.transport.errs.InvalidMessage, r.Err())
		}
		return c.transport.errs.Refused(c.peer, code, text), nil
	default:
		return nil, fmt.Errorf("%w: a frame of kind %d answers a request of kind %d", c.transport.errs.InvalidMessage, kind, call.kind)
	}
}

// end ends all calls and streams. It is called once the reader has returned.
func (c *conn) end() {
	c.mu.Lock()
	calls, streams := c.calls, c.streams
	c.calls, c.streams, c.queue = nil, nil, nil
	if c.expiry != nil {
		c.expiry.Stop()
	}
	cause := c.failure
	c.mu.Unlock()
	c.expiring.Wait()
	for _, call := range calls {
		if call.stream != nil {
			continue
		}
		if call.state.CompareAndSwap(callQueued, callDropped) {
			call.finish(c.transport.errs.NotSent(c.peer, c.address, cause))
		} else {
			call.finish(c.brokenAfterSending(cause))
		}
	}
	for stream := range streams {
		stream.fail(c.transport.errs.Lost(fmt.Sprintf("connection to %s at %s broke", c.peer, c.address), cause))
	}
}

func (c *conn) brokenAfterSending(cause error) error {
	return c.transport.errs.Lost(fmt.Sprintf("connection to %s at %s broke after the request was sent", c.peer, c.address), cause)
}

// expireAt makes expire run at a deadline, or earlier. c.mu is held.
func (c *conn) expireAt(deadline time.Time) {
	switch {
	case !c.expiresAt.IsZero() && !deadline.Before(c.expiresAt):
		return
	case c.expiry == nil:
		c.expiry = time.AfterFunc(time.Until(deadline), c.expire)
	default:
		c.expiry.Reset(time.Until(deadline))
	}
	c.expiresAt = deadline
}

// expire ends the calls whose deadline has passed. conn.end waits for it.
func (c *conn) expire() {
	now := time.Now()
	var late []*pendingCall
	c.mu.Lock()
	if c.calls == nil {
		c.mu.Unlock()
		return
	}
	c.expiring.Add(1)
	defer c.expiring.Done()
	c.expiresAt = time.Time{}
	for id, call := range c.calls {
		switch {
		case call.deadline.IsZero():
		case call.deadline.After(now):
			c.expireAt(now.Add(max(call.deadline.Sub(now), expiryStep)))
		default:
			late = append(late, call)
			delete(c.calls, id)
		}
	}
	c.mu.Unlock()
	for _, call := range late {
		call.finish(c.timeoutError(call, context.DeadlineExceeded))
	}
}
