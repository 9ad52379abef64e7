package rpc

import (
	"errors"
	"fmt"
	"net"
	"runtime"
	"slices"
	"time"

	"github.com/raft/raft/internal/transport/sockets"
	"github.com/raft/raft/internal/wire"
)

// SummedMessage is a message with a part whose checksum is known, so that the part need not
// be read again. A large part is written from its place in memory, without a copy.
type SummedMessage interface {
	Message
	// AppendSummed is AppendBinary that also returns the part with a known checksum. If
	// mayLeaveOut is set, it may leave that part out of dst and set Part.Apart.
	AppendSummed(dst []byte, mayLeaveOut bool) ([]byte, wire.Part, error)
	// AppendLeftOut appends the slices that make up the part that was left out.
	AppendLeftOut(pieces [][]byte) [][]byte
}

// outgoing is a queued frame.
type outgoing struct {
	kind, id uint64
	body     Message // nil: the frame is an error, with code and text
	code     uint64
	text     string
	size     int
	call     *pendingCall // nil: not a request
}

// enqueue queues a frame for the writer. c.mu is held.
func (c *conn) enqueue(out outgoing) error {
	if c.failure != nil {
		return c.failure
	}
	limited := out.call == nil || out.call.stream == nil // streams have a bound of their own
	if limited && c.queued > 0 && c.queued+out.size > c.transport.options.SendQueue {
		return errQueueFull
	}
	c.push(out)
	return nil
}

// push queues a frame even if the queue is full. c.mu is held.
func (c *conn) push(out outgoing) {
	c.queue = append(c.queue, out)
	c.queued += out.size
}

// send writes queued frames as far as the socket accepts them at once, and leaves the rest to
// the writer.
func (c *conn) send() {
	w := &c.frames
	if w.direct != nil && !c.transport.isCrowded.Load() && w.claim(false) {
		w.flushNow()
		if !w.release() {
			return
		}
	}
	c.wakeWriter()
}

func (c *conn) wakeWriter() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// writeFrames is the writer. It encodes queued frames and writes many small ones at once.
func (c *conn) writeFrames() {
	alive := time.NewTimer(c.untilKeepAlive())
	defer alive.Stop()
	w := &c.frames
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-c.wake:
			if c.transport.isCrowded.Load() {
				runtime.Gosched()
			}
		case <-alive.C:
			c.keepAlive()
			alive.Reset(c.untilKeepAlive())
		}
		for w.claim(true) {
			w.flush()
			w.release()
		}
	}
}

// untilKeepAlive returns the time until the next call of keepAlive. All connections share these moments, so that an idle
// process wakes once for them.
func (c *conn) untilKeepAlive() time.Duration {
	now, step := time.Now(), c.maxIdle/2
	return step - now.Sub(now.Truncate(step))
}

// keepAlive queues an empty frame if nothing was written since its last call.
func (c *conn) keepAlive() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.quiet {
		c.push(outgoing{kind: kindAlive, size: messageOverhead})
	}
	c.quiet = true
}

// frameWriter gathers encoded frames. The first error sticks.
type frameWriter struct {
	conn     *conn
	isSocket bool                  // conn.socket is a plain socket, which supports vectored writes
	direct   *sockets.DirectWriter // nil: only the writer writes
	mayWait  bool                  // the goroutine that has claimed it may block
	batch    []outgoing            // taken from the queue; reused
	buffer   []byte
	external []externalPart // parts that are not in the buffer
	pieces   net.Buffers    // all that a flush writes; reused
	rest     net.Buffers    // the pieces that are not written yet
	encoded  uint64         // frames on this connection
	frames   uint64         // in the buffer
	size     int            // the part of conn.queued that is in the buffer
	err      error

	// Bytes in Stream.queued. Neighbouring frames mostly belong to one stream.
	stream      *Stream
	streamBytes int
}

// externalPart is a part of a message that is written after buffer[:at], from its place in memory.
type externalPart struct {
	at      int
	message SummedMessage
}

// claim acquires the frame writer and encodes the queue. It returns false if nothing is queued,
// or if another goroutine has claimed it, which then takes care of the queue. Only the writer
// continues with bytes that the socket did not take at once, and takes much bulk.
func (w *frameWriter) claim(mayWait bool) bool {
	c := w.conn
	c.mu.Lock()
	free := !c.writing && w.err == nil // otherwise buffer belongs to another goroutine
	if !free || len(c.queue)+len(w.buffer) == 0 || !mayWait && (len(w.buffer) > 0 || c.bulk && c.queued > maxDirectBulk) {
		c.mu.Unlock()
		return false
	}
	c.writing, c.quiet = true, false
	w.batch, c.queue = c.queue, w.batch[:0]
	if len(c.streams) > 1 && c.queued > streamTurn {
		w.deferLongStreams()
	}
	c.mu.Unlock()
	w.mayWait = mayWait
	for i := range w.batch {
		w.add(&w.batch[i])
	}
	clear(w.batch)
	return true
}

// deferLongStreams puts back into the queue what exceeds the turn of its stream, so that one stream cannot keep the
// others waiting. c.mu is held, and the queue is empty.
func (w *frameWriter) deferLongStreams() {
	taken := map[*Stream]int{}
	w.batch = slices.DeleteFunc(w.batch, func(out outgoing) bool {
		if out.call == nil || out.call.stream == nil {
			return false
		}
		if taken[out.call.stream] < streamTurn {
			taken[out.call.stream] += out.size
			return false
		}
		w.conn.queue = append(w.conn.queue, out)
		return true
	})
}

// release gives up the frame writer, and reports whether more is to be written.
func (w *frameWriter) release() bool {
	c, err := w.conn, w.err
	c.mu.Lock()
	c.writing = false
	more := len(c.queue)+len(w.buffer) > 0
	c.mu.Unlock()
	if err != nil {
		c.fail(err)
	}
	return more && err == nil
}

// add encodes a frame, unless its call was dropped, and flushes a buffer that is large enough.
func (w *frameWriter) add(out *outgoing) {
	if w.err != nil {
		return
	}
	w.size += out.size
	isStreamed := out.call != nil && out.call.stream != nil // once the call counts as sent, its stream may reuse it
	if call := out.call; call != nil {
		if call.stream != w.stream {
			w.freeStreamCapacity()
			w.stream = call.stream
		}
		if isStreamed {
			w.streamBytes += out.size
		}
		call.frame.Store(w.encoded + 1)
		if !call.state.CompareAndSwap(callQueued, callSent) {
			return
		}
	}
	start := len(w.buffer)
	if err := w.encode(out); err != nil {
		w.buffer = w.buffer[:start]
		w.handleEncodeError(out, isStreamed, err)
		return
	}
	w.encoded, w.frames = w.encoded+1, w.frames+1
	if w.mayWait && (len(w.buffer) >= writePiece || len(w.external) > 0) {
		w.flush()
	}
}

func (w *frameWriter) encode(out *outgoing) (err error) {
	var known wire.Part
	summed, _ := out.body.(SummedMessage)
	start := len(w.buffer)
	w.buffer = wire.BeginFrame(w.buffer, out.kind, out.id)
	switch {
	case out.body != nil:
		var buffer []byte
		if summed != nil {
			buffer, known, err = summed.AppendSummed(w.buffer, w.mayWait && w.isSocket)
		} else {
			buffer, err = out.body.AppendBinary(w.buffer)
		}
		if err != nil {
			return err
		}
		w.buffer = buffer
	case out.kind == kindAlive:
		w.buffer = wire.AppendArrayLen(w.buffer, 0)
	default:
		w.buffer = wire.AppendArrayLen(w.buffer, 2)
		w.buffer = wire.AppendUint(w.buffer, out.code)
		w.buffer = wire.AppendString(w.buffer, out.text)
	}
	if err := wire.EndFrame(w.buffer, start, known); err != nil {
		return err
	}
	if known.Apart {
		w.external = append(w.external, externalPart{known.At, summed})
	}
	return nil
}

// handleEncodeError handles a message that cannot be encoded. Nothing of it was sent.
func (w *frameWriter) handleEncodeError(out *outgoing, isStreamed bool, err error) {
	c := w.conn
	if errors.Is(err, wire.ErrFrameTooLarge) {
		err = fmt.Errorf("%w: %w", c.transport.errs.TooLarge, err)
	}
	switch {
	case out.call == nil: // a response: the request was served, so no code may say that it was refused
		w.add(&outgoing{kind: kindError, id: out.id, code: codeInternal, text: wire.Clip(err.Error(), maxErrorText)})
	case isStreamed: // later requests of the stream must not overtake this one
		w.err = fmt.Errorf("cannot send a request: %w", err)
	default:
		c.mu.Lock()
		_, waiting := c.calls[out.id]
		delete(c.calls, out.id)
		c.mu.Unlock()
		if waiting {
			out.call.finish(err)
		}
	}
}

// flushNow writes as much of the buffer as the socket accepts at once.
func (w *frameWriter) flushNow() {
	if w.err != nil {
		return
	}
	var n int
	n, w.err = w.direct.TryWrite(w.buffer)
	w.conn.transport.stats.bytesSent.Add(uint64(n))
	w.buffer = w.buffer[:copy(w.buffer, w.buffer[n:])]
	if len(w.buffer) == 0 {
		w.freeCapacity()
	}
}

// flush writes the buffer and the external parts.
func (w *frameWriter) flush() {
	w.gather()
	if len(w.rest) > 0 && w.err == nil {
		var n int64
		n, w.err = w.write()
		w.conn.transport.stats.bytesSent.Add(uint64(n))
	}
	w.freeCapacity()
	clear(w.pieces) // also frees the unwritten ones after an error
	clear(w.external)
	w.external = w.external[:0]
	if w.buffer = w.buffer[:0]; cap(w.buffer) > keepBuffer {
		w.buffer = nil
	}
}

// gather lists the pieces of a flush, in order.
func (w *frameWriter) gather() {
	from := 0
	w.pieces = w.pieces[:0]
	for _, a := range w.external {
		w.pieces = append(w.pieces, w.buffer[from:a.at])
		w.pieces = a.message.AppendLeftOut(w.pieces)
		from = a.at
	}
	if from < len(w.buffer) {
		w.pieces = append(w.pieces, w.buffer[from:])
	}
	w.rest = w.pieces
}

// write writes the pieces, however long that takes. If the peer gets nothing, it closes the connection or falls silent.
func (w *frameWriter) write() (n int64, err error) {
	if w.isSocket {
		return w.rest.WriteTo(w.conn.socket)
	}
	written, err := w.conn.socket.Write(w.buffer) // it has all parts
	return int64(written), err
}

// freeCapacity frees the capacity that written frames took in the queues.
func (w *frameWriter) freeCapacity() {
	c := w.conn
	c.transport.stats.framesSent.Add(w.frames)
	c.mu.Lock()
	c.queued -= w.size
	c.mu.Unlock()
	w.freeStreamCapacity()
	w.frames, w.size = 0, 0
}

// freeStreamCapacity frees the capacity that written frames took in the queue of their stream.
func (w *frameWriter) freeStreamCapacity() {
	if w.stream != nil {
		w.stream.written(w.streamBytes)
	}
	w.stream, w.streamBytes = nil, 0
}
