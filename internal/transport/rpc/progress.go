package rpc

import (
	"net"
	"time"

	"github.com/raft/raft/internal/wire"
)

// Only the side that receives can tell whether bytes move. A write returns once a buffer has taken the bytes, and the
// buffers of the kernel and of a proxy may hold minutes of a thin link. So writes have no deadline. Each side closes a
// connection on which nothing arrives, and the side that serves sends receipts.

const (
	// A receipt leaves once that many bytes have arrived since the last, and that much time has passed.
	receiptBytes    = 1 << 10
	receiptInterval = 100 * time.Millisecond
)

// intake is a socket whose reads are watched. It lies below TLS, because one record may take longer than a timeout. Only
// the reader of the connection uses it.
type intake struct {
	net.Conn
	conn *conn // nil during the handshake

	unreported    int // bytes since the last receipt
	reportedAt    time.Time
	reportedFrame uint64
}

func (i *intake) Read(p []byte) (int, error) {
	c := i.conn
	if c == nil {
		return i.Conn.Read(p)
	}
	now := time.Now()
	if c.inbound && i.unreported >= receiptBytes && now.Sub(i.reportedAt) >= receiptInterval {
		if c.bulk && i.reportedFrame == c.framesRead+1 {
			c.transport.noteBacklog(c.peer, now)
		}
		i.unreported, i.reportedAt, i.reportedFrame = 0, now, c.framesRead+1
		c.respond(outgoing{kind: kindAlive, id: i.reportedFrame})
	}
	if err := i.SetReadDeadline(now.Add(c.silence())); err != nil {
		return 0, err
	}
	n, err := i.Conn.Read(p)
	i.unreported += n
	return n, err
}

// silence returns how long the reader waits for a byte.
func (c *conn) silence() time.Duration { return max(c.transport.options.Timeout, minTimeout) * 3 / 2 }

// receiveReceipt notes that the peer gets bytes, and reads the frame with a number. That is progress for the requests from there
// on. It is news only about those that have waited since the receipt before.
func (c *conn) receiveReceipt(frame uint64) {
	var callbacks []func()
	streams, now, hasBacklog := map[*Stream]bool{}, time.Now(), false
	c.mu.Lock()
	for id, call := range c.calls {
		if own := call.frame.Load(); own > 0 && own < frame {
			continue
		}
		call.renew(now)
		if id > c.idAtReceipt {
			continue
		}
		hasBacklog = true
		report := call.patience.OnProgress
		if s := call.stream; s != nil && !streams[s] {
			streams[s], report = true, s.onProgress
		}
		if report != nil {
			callbacks = append(callbacks, report)
		}
	}
	c.idAtReceipt = c.lastID
	c.mu.Unlock()
	if hasBacklog && c.bulk {
		c.transport.noteBacklog(c.peer, now)
	}
	for _, report := range callbacks {
		report()
	}
}

// renew begins the timeout of a call anew, if it has one. conn.mu is held.
func (call *pendingCall) renew(now time.Time) {
	if call.patience.Timeout > 0 {
		call.deadline = now.Add(call.patience.Timeout)
	}
}

// noteBacklog notes that bulk fills the link with a peer, in either direction. Small requests and their answers then wait
// behind it in the queues of the network, which says nothing against the peer. So their timeouts begin anew.
func (t *Transport) noteBacklog(peer string, now time.Time) {
	t.mu.Lock()
	link := t.links[linkKey{peer, wire.PurposeControl}]
	t.mu.Unlock()
	c := link.current()
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, call := range c.calls {
		call.renew(now)
	}
}

// Patience bounds a call whose request may take any time to arrive. The zero value sets no bound.
type Patience struct {
	Timeout    time.Duration // without an answer, and without progress of the request
	OnProgress func()        // may be nil, and must not block
}
