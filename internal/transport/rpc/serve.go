package rpc

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/raft/raft/internal/wire"
)

// Class decides which bound a request counts towards. Each class has its own, so that none
// starves the others.
type Class int

// The classes of requests.
const (
	Urgent Class = iota
	Bulk
	Forwarded
	Ordered // on a stream; bounded by the receive budget alone
)

// Handler creates the values into which incoming requests are decoded.
type Handler interface {
	// NewRequest returns an empty request of a kind, or nil if that kind is not served on this type of
	// connection. It may reuse a request whose Respond has returned.
	NewRequest(kind uint64, bulk bool) Request
}

// Request is a request of a peer. Types that implement it embed a [Reply], so that one
// allocation holds both.
type Request interface {
	// Read decodes the request and returns the sender that it names. An error breaks
	// the connection.
	Read(f *Frame) (from string, err error)
	// Class is called after Read.
	Class() Class
	// Begin starts serving the request and returns at once. [Reply.Respond] ends it.
	Begin()

	reply() *Reply
}

// Reply answers one request.
type Reply struct {
	conn      *conn
	kind, id  uint64
	size      int        // of the frame, which counts against the bounds until the answer
	charged   int        // of the receive budget
	bound     *callBound // nil: the request is Ordered
	responded atomic.Bool
}

func (r *Reply) reply() *Reply { return r }

// Context ends with the connection.
func (r *Reply) Context() context.Context { return r.conn.ctx }

// Go runs serve on a goroutine of the connection.
func (r *Reply) Go(serve func()) { r.conn.handlers.Go(serve) }

// ChargeToGroup returns bytes of the request to the receive budget of a shared transport, whose handler counts them for
// their group. A group that answers late then delays no other. It must precede Respond.
func (r *Reply) ChargeToGroup(bytes int) {
	if r.conn.transport.isShared.Load() {
		r.discharge(min(bytes, r.charged))
	}
}

func (r *Reply) discharge(bytes int) {
	if bytes > 0 {
		r.charged -= bytes
		r.conn.transport.budget.Release(bytes)
	}
}

// Respond answers the request with a response or an error, without blocking. Only the first
// call counts. size is that of the large part of the response.
func (r *Reply) Respond(response Message, size int, err error) {
	if r.responded.Swap(true) {
		return
	}
	othersFollow := false
	if r.bound != nil {
		r.bound.release(r.size)
	} else {
		othersFollow = r.conn.ordered.Add(-1) > 0
	}
	r.discharge(r.charged)
	if err == nil && response == nil {
		err = errors.New("raft: the handler returned no response")
	}
	if err != nil {
		r.conn.respondError(r.id, err)
		return
	}
	out := outgoing{kind: r.kind + kindResponse, id: r.id, body: response, size: size}
	if !othersFollow {
		r.conn.respond(out)
	} else if r.conn.enqueueResponse(out) {
		r.conn.wakeWriter() // one sync may end many requests, and their responses should share a write
	}
}

// serve reads requests until the connection breaks. It returns the cause once all handlers
// have returned.
func (c *conn) serve(handler Handler) error {
	c.inbound = true
	err := c.readFrames(func(f *Frame) error { return c.serveRequest(handler, f) })
	c.handlers.Wait()
	return err
}

// serveRequest starts serving a request, or refuses it if too many of its class are running.
// An error breaks the connection.
func (c *conn) serveRequest(handler Handler, f *Frame) error {
	size := len(f.Body)
	if f.Kind == kindAlive {
		c.release(size)
		return nil
	}
	if f.Kind == kindIdentify {
		c.release(size)
		c.respond(outgoing{kind: kindIdentify + kindResponse, id: f.ID, body: &identifyMessage{c.transport.incarnation.Load()}})
		return nil
	}
	request := handler.NewRequest(f.Kind, c.bulk)
	if request == nil {
		c.release(size)
		c.respondError(f.ID, fmt.Errorf("%w (kind %d)", c.transport.errs.Unsupported, f.Kind))
		return nil
	}
	from, err := request.Read(f)
	if err == nil {
		err = c.checkSender(from)
	}
	class := request.Class()
	if err != nil {
		c.release(size)
		if class == Ordered {
			return fmt.Errorf("append on a stream: %w", err)
		}
		return fmt.Errorf("request of kind %d: %w", f.Kind, err)
	}
	r := request.reply()
	*r = Reply{conn: c, kind: f.Kind, id: f.ID, size: size, charged: c.charge(size)}
	if class == Ordered {
		c.ordered.Add(1)
	} else {
		r.bound = &c.bounds[class]
		if !r.bound.reserve(size) {
			c.release(size)
			c.transport.stats.overloaded.Add(1)
			c.respondError(f.ID, fmt.Errorf("%w: too many requests of one peer are running", c.transport.errs.Overloaded))
			return nil
		}
	}
	request.Begin()
	return nil
}

// checkSender refuses requests under another name than that of the handshake.
func (c *conn) checkSender(from string) error {
	if from != c.peer {
		return fmt.Errorf("%w: it says that it is from %q, on a connection of %q", c.transport.errs.InvalidMessage, from, c.peer)
	}
	return nil
}

func (c *conn) respondError(id uint64, err error) {
	c.respond(outgoing{kind: kindError, id: id, code: c.transport.errs.Code(err), text: wire.Clip(err.Error(), maxErrorText)})
}

// respond sends a response without blocking.
func (c *conn) respond(out outgoing) {
	if c.enqueueResponse(out) {
		c.send()
	}
}

// enqueueResponse queues a response, and reports whether the connection still works. Many large responses may become ready
// at once, so one that finds no capacity is replaced by an error. Small ones are bounded by their number alone, so that a
// large one costs them nothing. A peer that exceeds it does not read its responses, and the connection breaks.
func (c *conn) enqueueResponse(out outgoing) bool {
	limit := c.transport.options.SendQueue
	c.mu.Lock()
	if out.size > messageOverhead && c.queued > 0 && c.queued+out.size > limit {
		out = outgoing{kind: kindError, id: out.id, code: codeInternal, text: "the send queue is too full for the answer"}
	}
	out.size += messageOverhead
	isBroken, isUnread := c.failure != nil, len(c.queue) > 0 && (len(c.queue)+1)*messageOverhead > limit
	if !isBroken && !isUnread {
		c.push(out)
	}
	c.mu.Unlock()
	if isUnread {
		c.fail(fmt.Errorf("the peer does not read its responses: %w", errQueueFull))
	}
	return !isBroken && !isUnread
}

// callBound bounds the running requests of one class. Only the reader calls reserve.
type callBound struct {
	maxCalls, maxBytes int64 // maxBytes 0: no bound but the receive budget
	calls, bytes       atomic.Int64
}

func (b *callBound) reserve(size int) bool {
	running, bytes := b.calls.Load(), b.bytes.Load()
	if running >= b.maxCalls || (b.maxBytes > 0 && bytes > 0 && bytes+int64(size) > b.maxBytes) {
		return false
	}
	b.calls.Add(1)
	b.bytes.Add(int64(size))
	return true
}

func (b *callBound) release(size int) {
	b.calls.Add(-1)
	b.bytes.Add(-int64(size))
}
