package engine

import (
	"context"
	"fmt"
	"sync"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// Drain is raft.Host.Drain.
func (h *Host) Drain(ctx context.Context, on bool) error {
	ctx, release := h.outlastJobs(ctx)
	defer release()
	if err := h.awaitOpened(ctx); err != nil {
		return err
	}
	if h.isStopping() {
		return proto.StoppedError(h.settings.ID, h.Err())
	}
	h.shared.SetDraining(on)
	if !on {
		return nil
	}
	ticker := time.NewTicker(h.settings.HeartbeatInterval)
	defer ticker.Stop()
	for fewest, movedAt := h.shared.Groups(), time.Now(); ; {
		switch leaders := h.leaders(); {
		case len(leaders) == 0:
			return nil
		case !h.shared.IsDraining():
			return fmt.Errorf("%w: a later call has ended the drain of host %s", proto.ErrTransferFailed, h.settings.ID)
		case len(leaders) < fewest:
			fewest, movedAt = len(leaders), time.Now()
		case time.Since(movedAt) >= 10*h.settings.ElectionTimeout:
			return fmt.Errorf("%w: host %s still leads groups in which no other voter is fit to lead: %d in all, the first is group %d",
				proto.ErrTransferFailed, h.settings.ID, len(leaders), leaders[0].tenant.Group)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return fmt.Errorf("raft: host %s is still draining: %w", h.settings.ID, replica.ContextError(ctx))
		}
	}
}

func (h *Host) leaders() (leaders []*hostedHome) {
	for _, home := range h.sortedHomes() {
		if home.node.Replica.Leader().IsSelf {
			leaders = append(leaders, home)
		}
	}
	return leaders
}

// handOverAll is the drain of a host that stops. Any successor will do, and each group gets one attempt.
func (h *Host) handOverAll() {
	h.mu.Lock()
	h.stopping = true
	h.mu.Unlock()
	places := make(chan struct{}, replica.MaxElections)
	var handovers sync.WaitGroup
	for _, home := range h.leaders() {
		places <- struct{}{}
		handovers.Go(func() {
			_ = home.node.Replica.HandOver(h.ctx)
			<-places
		})
	}
	handovers.Wait()
}
