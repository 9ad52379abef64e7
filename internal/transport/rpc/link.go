package rpc

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/wire"
)

const (
	minBackOff = 20 * time.Millisecond
	maxBackOff = 250 * time.Millisecond
)

type linkKey struct {
	peer    string
	purpose uint64
}

// link returns the link to a peer for one purpose.
func (t *Transport) link(peer string, purpose uint64) (*link, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	key := linkKey{peer, purpose}
	if link := t.links[key]; link != nil && !t.closed {
		return link, nil
	}
	switch address, known := t.addresses[peer]; {
	case t.closed:
		return nil, fmt.Errorf("%w: %s: %w", t.errs.Unreachable, peer, errTransportClosed)
	case t.options.Misuse != nil:
		return nil, fmt.Errorf("%w: %s: %w", t.errs.Unreachable, peer, t.options.Misuse)
	case t.service.Load() == nil:
		return nil, fmt.Errorf("%w: %s: this node's transport does not serve yet", t.errs.Unreachable, peer)
	case !known:
		return nil, fmt.Errorf("%w: %s: its address is not known; add it to Config.Peers or as a member", t.errs.Unreachable, peer)
	default:
		link := &link{transport: t, peer: peer, address: address, purpose: purpose}
		link.ctx, link.cancel = context.WithCancel(t.ctx)
		t.links[key] = link
		return link, nil
	}
}

// link keeps one outbound connection. It connects when a caller needs the connection, and
// delays further attempts after failures.
type link struct {
	transport *Transport
	peer      string
	address   string
	purpose   uint64
	ctx       context.Context // ends when the link is closed
	cancel    context.CancelFunc

	fellSilent atomic.Bool // the peer's last inbound connection ended without the peer closing it

	mu      sync.Mutex    // guards what follows; never held across I/O
	conn    *conn         // nil: none
	dialing chan struct{} // closed when the attempt under way has ended; nil: no attempt
	failure error         // why there is no connection
	pause   time.Duration // before the attempt after the next failure
	retryAt time.Time     // no attempt before it
	closed  bool
}

// current returns the connection, or nil if there is none or the link is nil.
func (l *link) current() *conn {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.conn
}

// connection returns the connection, and waits for it until ctx ends, or for a limit unless that is 0. At most one
// attempt runs at a time, and none starts during a back-off.
func (l *link) connection(ctx context.Context, quiet bool, limit time.Duration) (*conn, error) {
	l.mu.Lock()
	if conn := l.conn; conn != nil {
		l.mu.Unlock()
		return conn, nil
	}
	if l.dialing == nil {
		if l.closed || time.Now().Before(l.retryAt) {
			defer l.mu.Unlock()
			return nil, l.failure
		}
		dialing := make(chan struct{})
		if !l.transport.start(func() { l.run(dialing, quiet) }) {
			l.mu.Unlock()
			return nil, errTransportClosed
		}
		l.dialing = dialing
	}
	dialing := l.dialing
	l.mu.Unlock()

	if limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	select {
	case <-dialing:
	case <-ctx.Done():
		return nil, fmt.Errorf("not connected yet: %w", ctx.Err())
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn == nil {
		return nil, l.failure
	}
	return l.conn, nil
}

// run is the goroutine of one connection, from dialing to its end.
func (l *link) run(dialing chan struct{}, quiet bool) {
	t := l.transport
	logger := t.service.Load().local.Logger
	conn, err := t.dial(l.ctx, destination{l.peer, l.address, l.address, l.purpose})

	l.mu.Lock()
	l.dialing = nil
	if err == nil && l.closed {
		t.discard(conn.raw.Conn)
		err = l.failure
	}
	if err != nil {
		l.recordFailure(err)
	} else {
		l.conn = conn
	}
	l.mu.Unlock()
	close(dialing)
	if err != nil {
		t.stats.dialsFailed.Add(1)
		if l.ctx.Err() == nil && !quiet {
			t.report(l.peer, "cannot connect to a peer", zap.String("peer", l.peer), zap.String("address", l.address), zap.Error(err))
		}
		return
	}
	t.stats.dialed.Add(1)
	t.reportPlainText(conn)
	logger.Debug("connected to a peer", zap.String("peer", l.peer), zap.String("address", l.address))

	err = conn.readFrames(conn.receiveResponse)

	l.mu.Lock()
	l.conn = nil
	l.recordFailure(err)
	if conn.framesRead > 0 {
		l.pause, l.retryAt = 0, time.Time{}
	}
	l.mu.Unlock()
	conn.end()
	close(conn.ended)
	t.discard(conn.raw.Conn)
	if l.ctx.Err() == nil {
		t.reportBroken(conn, err)
	}
}

// recordFailure records why no connection exists, and doubles the back-off. l.mu is held.
func (l *link) recordFailure(err error) {
	if !l.closed {
		l.failure = err
	}
	l.pause = min(max(2*l.pause, minBackOff), l.transport.options.Timeout/2, maxBackOff)
	l.retryAt = time.Now().Add(l.pause)
}

// endBackOff lets the links to a peer connect at once, because that peer has just connected.
func (t *Transport) endBackOff(peer string) {
	t.mu.Lock()
	links := []*link{t.links[linkKey{peer, wire.PurposeControl}], t.links[linkKey{peer, wire.PurposeBulk}]}
	t.mu.Unlock()
	for _, l := range links {
		if l != nil {
			l.mu.Lock()
			l.retryAt = time.Time{}
			l.mu.Unlock()
		}
	}
}

// close breaks the connection, or the attempt to connect, without waiting.
func (l *link) close(reason error) {
	l.mu.Lock()
	l.closed, l.failure = true, reason
	conn := l.conn
	l.mu.Unlock()
	l.cancel()
	if conn != nil {
		conn.fail(reason)
	}
}
