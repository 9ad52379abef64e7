package main

import (
	"context"
	"encoding/json"
	"time"
)

const tickInterval = 100 * time.Millisecond

// run advances the clock of the state whenever this member leads, until ctx ends or the node stops.
func (s *service) run(ctx context.Context) error { return s.node.WhileLeading(ctx, s.keepTime) }

// keepTime is the job of a leader. Each tick adds the time that has passed here since the previous one was
// applied. The time of day plays no part, and elections do not count, so the clock may be slow but never fast.
func (s *service) keepTime(ctx context.Context) {
	for {
		now, needed := s.table.clock()
		began := time.Now()
		select {
		case <-time.After(tickInterval):
		case <-ctx.Done():
			return
		}
		if needed {
			tick, _ := json.Marshal(command{Op: "tick", Now: now + time.Since(began)})
			_, _ = s.node.Propose(ctx, tick) // a lost tick only makes locks last longer
		}
	}
}
