package engine

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
)

// pulse is the one timer of a host whose groups all sleep.
func (h *Host) pulse(ctx context.Context) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		timer.Reset(max(1, h.shared.Pulse()-time.Since(h.epoch)))
		select {
		case <-timer.C:
		case <-h.pulsing:
		case <-ctx.Done():
			return
		}
	}
}

func (e hostEnv) WakePulser() { signal(e.pulsing) }

func (e hostEnv) SendPulse(request *proto.ForwardRequest, timeout time.Duration, done proto.Responder) {
	if e.transport.Start(request.To, request, timeout, done) {
		return
	}
	e.mu.RLock()
	defer e.mu.RUnlock()
	if e.pulseContext.Err() != nil {
		return
	}
	e.pulseCalls.Go(func() {
		ctx, cancel := context.WithTimeout(e.pulseContext, timeout)
		defer cancel()
		done(e.transport.Call(ctx, request.To, request))
	})
}

// endPulses ends the calls of the pulser, and waits for them.
func (h *Host) endPulses() {
	h.mu.Lock()
	h.cancelPulses()
	h.mu.Unlock()
	h.pulseCalls.Wait()
}

func (e hostEnv) ReportPeer(peer proto.NodeID, isLinked bool) {
	if isLinked {
		e.log.Info("regain peer", zap.String("peer", string(peer)), zap.String("because", "it answers host heartbeats again"))
	} else {
		e.log.Warn("lose peer", zap.String("peer", string(peer)), zap.String("because", "it is silent or has restarted, or a disk is stalled"))
	}
}

// watchSpace watches the volume for the sleepers.
func (h *Host) watchSpace(ctx context.Context) {
	ticker := time.NewTicker(host.SpaceTimeouts * h.settings.ElectionTimeout)
	defer ticker.Stop()
	for {
		h.shared.WatchSpace()
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

func (e hostEnv) ReportLink(peer proto.NodeID, finding string) {
	e.log.Warn("link is unfit", zap.String("peer", string(peer)), zap.String("because", finding))
}
