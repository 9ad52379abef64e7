package raft

import (
	"context"
	"fmt"
	"sync"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// Drain with on hands over the leadership of all groups, and returns once the host leads none. From then on the host
// refuses new replicas. Its replicas still vote and serve, and lead only while no other voter is fit to. That lasts until
// Drain is called without on, or the host stops.
//
// The error matches [ErrTransferFailed] if the remaining groups find no successor for 10 election timeouts, such as those
// with one voter. After that error, or if ctx ends, the host continues to drain.
func (h *Host) Drain(ctx context.Context, on bool) error {
	ctx, release := h.outlastJobs(ctx)
	defer release()
	if err := h.awaitOpened(ctx); err != nil {
		return err
	}
	if h.isStopping() {
		return proto.StoppedError(h.config.ID, h.Err())
	}
	if h.shared.SetDraining(on); !on {
		return nil
	}
	ticker := time.NewTicker(h.config.HeartbeatInterval)
	defer ticker.Stop()
	for fewest, movedAt := h.shared.Groups(), time.Now(); ; {
		switch leaders := h.leaders(); {
		case len(leaders) == 0:
			return nil
		case !h.shared.IsDraining():
			return fmt.Errorf("%w: a later call has ended the drain of host %s", ErrTransferFailed, h.config.ID)
		case len(leaders) < fewest:
			fewest, movedAt = len(leaders), time.Now()
		case time.Since(movedAt) >= 10*h.config.ElectionTimeout:
			return fmt.Errorf("%w: host %s still leads groups in which no other voter is fit to lead: %d in all, the first is group %d",
				ErrTransferFailed, h.config.ID, len(leaders), leaders[0].tenant.Group)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return fmt.Errorf("raft: host %s is still draining: %w", h.config.ID, replica.ContextError(ctx))
		}
	}
}

func (h *Host) leaders() (leaders []*hostedHome) {
	for _, home := range h.sortedHomes() {
		if home.node.Leader().IsSelf {
			leaders = append(leaders, home)
		}
	}
	return leaders
}

// handOverAll is the drain of a host that stops. Any successor will do, and each group gets one attempt.
func (h *Host) handOverAll() {
	h.shared.AnnounceStop()
	places := make(chan struct{}, replica.MaxElections)
	var handovers sync.WaitGroup
	for _, home := range h.leaders() {
		places <- struct{}{}
		handovers.Go(func() {
			home.node.handOver(h.ctx)
			<-places
		})
	}
	handovers.Wait()
}
