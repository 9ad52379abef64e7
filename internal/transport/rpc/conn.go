package rpc

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/transport/sockets"
	"github.com/raft/raft/internal/wire"
	"github.com/raft/raft/internal/wire/crc32c"
)

// The kinds of frames, other than those of requests and of the handshake. The numbers are part of the
// protocol. Requests go from the side that dialed to the side that accepted. A response has the id of its
// request, and its kind plus kindResponse. An error has the id and [code, text].
const (
	kindAlive    = 0  // a keep-alive, sent on an idle connection; with an id it is a receipt, see progress.go
	kindIdentify = 30 // a request for the incarnation of the peer, which this package answers
	kindResponse = 32
	kindError    = 64
)

// Message is a request or a response.
type Message interface {
	AppendBinary(dst []byte) ([]byte, error)
	UnmarshalBinary(data []byte) error
}

const (
	readBuffer = 16 << 10 // larger pieces of a frame bypass it
	writePiece = 64 << 10 // small frames gather up to it
	keepBuffer = 2 << 20  // a larger write buffer is freed after use

	// smallFrame is the largest frame that takes nothing from the receive
	// budget, on connections where the number of frames is bounded otherwise.
	smallFrame = 64 << 10

	// messageOverhead is added to a message's payload when its size is counted.
	messageOverhead = 256

	// Responses up to reusedResponse are read into the same buffer, one after another.
	reusedResponse = 256

	// maxDirectBulk is how many bytes a sender writes itself on a connection for bulk. The writer takes
	// more, so that the sender can go on meanwhile.
	maxDirectBulk = 4 << 10

	maxErrorText = 1 << 10

	// minTimeout is the lower bound of timeouts for idle connections. Without it a peer could make this
	// node send keep-alives without a pause.
	minTimeout = 50 * time.Millisecond

	// The bounds of requests that one connection may have running at once, by class.
	maxUrgentCalls  = 64
	maxBulkCalls    = 64
	maxForwardCalls = 1024
	maxForwardBytes = 16 << 20
	maxSharedCalls  = 1 << 17 // in place of each of them, on a transport of many groups

	// streamTurn is how many bytes of one stream are written before the frames that were queued after them.
	streamTurn = 256 << 10

	// handshakeTimeouts bounds the handshake. TLS takes one round trip or two, and the hello one more.
	handshakeTimeouts = 3

	// expiryStep is the least pause between two searches for late calls, because each visits all calls.
	expiryStep = 2 * time.Millisecond
)

var (
	errQueueFull    = errors.New("its send queue is full")
	errClosedByPeer = errors.New("the peer closed the connection")
)

// conn is one connection after its handshake, of either direction. It has two goroutines:
// the reader, which also ends it, and the writer. A timer briefly runs a third one to end
// late calls. The sender writes a small frame itself if no other write is under way and the
// socket accepts it at once. That saves a wake-up.
type conn struct {
	// Immutable after newConn.
	transport *Transport
	line
	peer    string
	address string
	bulk    bool
	maxIdle time.Duration   // something is written at least this often
	inbound bool            // set by serve
	ctx     context.Context // of handlers; ends when the connection breaks
	cancel  context.CancelFunc
	wake    chan struct{}
	ended   chan struct{} // closed once it is broken and has delivered all that it read

	framesRead uint64 // only the reader uses it

	// Inbound only.
	handlers sync.WaitGroup
	bounds   [Ordered]callBound // by class
	ordered  atomic.Int64       // requests of that class without an answer

	mu      sync.Mutex // guards what follows; never held across I/O, encoding or callbacks
	queue   []outgoing
	queued  int         // bytes, from here until they are written
	writing bool        // the frame writer is claimed
	quiet   bool        // nothing was written since keepAlive
	frames  frameWriter // belongs to the goroutine that has set writing
	failure error       // why it broke; nil while it works

	// Outbound only.
	lastID      uint64
	idAtReceipt uint64                  // lastID when the last receipt came
	calls       map[uint64]*pendingCall // queued or sent, without a response; nil after end
	streams     map[*Stream]struct{}
	expiry      *time.Timer    // runs expire; nil before the first call with a deadline
	expiresAt   time.Time      // when expiry fires; zero: it is not set
	expiring    sync.WaitGroup // Add is called with mu held
}

// line is a socket with the layers that the handshake has put on it.
type line struct {
	raw    *intake  // below TLS, whose Close may block on a write; this is the one to close
	socket net.Conn // the one to write
	reader *bufio.Reader
}

// newConn returns a connection. peerTimeout is in microseconds; 0: not known.
func newConn(t *Transport, l line, purpose, peerTimeout uint64) *conn {
	c := &conn{
		transport: t, line: l,
		bulk:    purpose == wire.PurposeBulk,
		maxIdle: keepAliveInterval(t.options.Timeout, peerTimeout),
		wake:    make(chan struct{}, 1),
		ended:   make(chan struct{}),
		bounds: [...]callBound{
			Urgent:    {maxCalls: maxUrgentCalls},
			Bulk:      {maxCalls: maxBulkCalls},
			Forwarded: {maxCalls: maxForwardCalls, maxBytes: maxForwardBytes},
		},
		calls:   make(map[uint64]*pendingCall),
		streams: make(map[*Stream]struct{}),
	}
	if t.isShared.Load() {
		c.bounds = [...]callBound{Urgent: {maxCalls: maxSharedCalls}, Bulk: {maxCalls: maxSharedCalls}, Forwarded: {maxCalls: maxSharedCalls}}
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.raw.conn, c.frames.conn, c.frames.direct = c, c, sockets.NewDirectWriter(c.socket)
	// The race detector does not understand vectored writes, and reports false races.
	c.frames.isSocket = c.frames.direct != nil && !sockets.RaceDetection
	_ = c.socket.SetWriteDeadline(time.Time{}) // that of the handshake; a socket that refuses this fails its next write too
	return c
}

// keepAliveInterval returns half of the shorter timeout. The side with that timeout closes a connection
// that is silent for one and a half timeouts.
func keepAliveInterval(own time.Duration, peer uint64) time.Duration {
	if peer > 0 && peer < uint64(own.Microseconds()) {
		own = time.Duration(peer) * time.Microsecond
	}
	return max(own, minTimeout) / 2
}

// fail breaks the connection and wakes the reader, which ends it. The first cause counts.
func (c *conn) fail(cause error) {
	c.mu.Lock()
	if c.failure == nil {
		c.failure = cause
	}
	c.mu.Unlock()
	c.cancel()
	c.raw.Close()
}

// Frame is a received frame. It is valid only during the call that it is passed to, but the
// bytes of a request may be kept. Message is a part of Body.
type Frame struct {
	Kind, ID      uint64
	Message, Body []byte
	Sum           uint32 // checksum of Body
}

// Checksum returns the checksum of a part of the message. behind counts the bytes after that part. It
// derives it from Sum without reading the part. ok is false if the part is not at that place.
func (f *Frame) Checksum(part []byte, behind int) (sum uint32, ok bool) {
	end := cap(f.Body) - cap(f.Message) + len(f.Message) - behind // both slices share their end
	at := end - len(part)
	if len(part) == 0 || at < 0 || end > len(f.Body) || &f.Body[at] != &part[0] {
		return 0, false
	}
	return crc32c.Cut(f.Body, f.Sum, at, end), true
}

// readFrames runs the writer, and reads until the connection breaks.
func (c *conn) readFrames(receive func(*Frame) error) error {
	var writer sync.WaitGroup
	writer.Go(c.writeFrames)
	defer writer.Wait()

	t := c.transport
	gate := wire.Gate{
		Reserve: func(bytes int) error {
			if c.charge(bytes) > 0 && !t.budget.Acquire(c.ctx.Done(), bytes) {
				return net.ErrClosed
			}
			return nil
		},
		Release: c.release,
	}
	if !c.inbound {
		gate.Scratch = make([]byte, 0, reusedResponse)
	}
	var err error
	var f Frame // reused: it escapes to the heap
	for err == nil {
		if f.Body, f.Sum, err = wire.ReadFrame(c.reader, &gate); err != nil {
			break
		}
		c.framesRead++
		t.stats.framesReceived.Add(1)
		t.stats.bytesReceived.Add(uint64(len(f.Body) + 8))
		if f.Kind, f.ID, f.Message, err = wire.ParseBody(f.Body); err != nil {
			c.release(len(f.Body))
			break
		}
		err = receive(&f)
		f = Frame{} // frees its memory
	}
	switch {
	case t.ctx.Err() != nil:
		err = errTransportClosed
	case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
		err = errClosedByPeer
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = fmt.Errorf("nothing was heard from the peer for %v: %w", c.silence(), err)
	case errors.Is(err, wire.ErrMalformed) || errors.Is(err, t.errs.InvalidMessage):
		t.stats.malformedFrames.Add(1)
	}
	c.fail(err)
	return c.cause()
}

func (c *conn) cause() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failure
}

// charge returns how much a received body takes from the receive budget.
func (c *conn) charge(size int) int {
	if size <= smallFrame && !(c.inbound && c.bulk) {
		return 0
	}
	return size
}

func (c *conn) release(size int) {
	if bytes := c.charge(size); bytes > 0 {
		c.transport.budget.Release(bytes)
	}
}
