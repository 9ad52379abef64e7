package raft

import (
	"time"

	"github.com/raft/raft/internal/replica"
)

// Metrics returns the sums of the counters of all replicas since the start, also of those that were stopped or
// deleted. Sync and Segments are those of the shared log, and OldestEntryAge is that of the oldest entry in it.
func (h *Host) Metrics() Metrics {
	var meters replica.Meters
	h.mu.RLock()
	meters.Add(&h.retired)
	replicas := make([]*replica.Replica, 0, len(h.homes))
	for _, home := range h.homes {
		replicas = append(replicas, home.node.replica)
	}
	h.mu.RUnlock()
	for _, r := range replicas {
		meters.Add(&r.Meters)
	}
	sum, now := metricsOf(&meters), time.Since(h.epoch)
	for _, r := range replicas {
		sum.addPresent(r, now)
	}
	if h.isOpened() {
		sum.Sync, sum.Segments = shortHistogram(h.shared.Syncs()), h.shared.Log().Segments()
	}
	return sum
}
