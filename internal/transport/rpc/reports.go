package rpc

import (
	"errors"
	"maps"
	"sync"
	"time"

	"go.uber.org/zap"
)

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
