package rpc

import (
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

// Stats are counters of a [Transport] since New, and its current connections.
type Stats struct {
	Accepted, Dialed, DialsFailed, HandshakesRefused, MalformedFrames, Overloaded uint64
	FramesSent, FramesReceived, BytesSent, BytesReceived                          uint64
	Connections, ReceivedBytes                                                    int // now
}

type counters struct {
	accepted, dialed, dialsFailed, handshakesRefused, malformedFrames, overloaded atomic.Uint64
	framesSent, framesReceived, bytesSent, bytesReceived                          atomic.Uint64
}

// Stats returns a copy of the counters.
func (t *Transport) Stats() Stats {
	t.mu.Lock()
	connections := len(t.sockets)
	t.mu.Unlock()
	return Stats{
		Accepted:          t.stats.accepted.Load(),
		Dialed:            t.stats.dialed.Load(),
		DialsFailed:       t.stats.dialsFailed.Load(),
		HandshakesRefused: t.stats.handshakesRefused.Load(),
		MalformedFrames:   t.stats.malformedFrames.Load(),
		Overloaded:        t.stats.overloaded.Load(),
		FramesSent:        t.stats.framesSent.Load(),
		FramesReceived:    t.stats.framesReceived.Load(),
		BytesSent:         t.stats.bytesSent.Load(),
		BytesReceived:     t.stats.bytesReceived.Load(),
		Connections:       connections,
		ReceivedBytes:     t.budget.Used(),
	}
}

// report logs a problem with a peer, at most once a minute for each.
func (t *Transport) report(peer, what string, fields ...zap.Field) {
	if service := t.service.Load(); service != nil && t.reports.allow(peer, time.Now()) {
		service.local.Logger.Warn(what, fields...)
	}
}

func (t *Transport) reportBroken(c *conn, err error) {
	if t.ctx.Err() == nil && !errors.Is(err, errClosedByPeer) {
		t.report(c.peer, "connection broke", zap.String("peer", c.peer), zap.String("remote", c.address), zap.Error(err))
	}
}

// reportLimiter records the peers that the log has mentioned in the last minute.
type reportLimiter struct {
	mu   sync.Mutex // guards last
	last map[string]time.Time
}

const (
	reportInterval = time.Minute
	reportedPeers  = 1024 // peers choose their names, so the number is bounded
)

func (r *reportLimiter) allow(peer string, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if at, ok := r.last[peer]; ok && now.Sub(at) < reportInterval {
		return false
	}
	if len(r.last) >= reportedPeers {
		maps.DeleteFunc(r.last, func(_ string, at time.Time) bool { return now.Sub(at) >= reportInterval })
		if len(r.last) >= reportedPeers {
			return false
		}
	}
	if r.last == nil {
		r.last = make(map[string]time.Time)
	}
	r.last[peer] = now
	return true
}
