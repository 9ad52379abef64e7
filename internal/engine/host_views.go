package engine

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/host"
	"github.com/raft/raft/internal/host/overview"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// Shared returns what the replicas share, or nil until the host has opened its directory.
func (h *Host) Shared() *host.Host {
	if !h.isOpened() {
		return nil
	}
	return h.shared
}

// Now returns the time on the clock of the replicas.
func (h *Host) Now() time.Duration { return time.Since(h.epoch) }

// CertificateExpiry returns raft.Metrics.CertificateExpiry.
func (h *Host) CertificateExpiry() time.Time { return h.transport.CertificateExpiry() }

// Meters returns the sums of what all replicas have counted, also those that are gone, and the present replicas.
func (h *Host) Meters() (*replica.Meters, []*replica.Replica) {
	var meters replica.Meters
	h.mu.RLock()
	meters.Add(&h.retired)
	replicas := make([]*replica.Replica, 0, len(h.homes))
	for _, home := range h.homes {
		replicas = append(replicas, home.node.Replica)
	}
	h.mu.RUnlock()
	for _, r := range replicas {
		meters.Add(&r.Meters)
	}
	return &meters, replicas
}

// Overview asks the replicas, and judges them.
func (h *Host) Overview(options proto.ReadyOptions) overview.Overview {
	h.viewing.Lock()
	defer h.viewing.Unlock()
	viewer := overview.Viewer{Host: h.Shared(), Now: h.Now(), Options: options, ReplicaOf: func(t *host.Tenant) *overview.Replica {
		if home := h.home(t.Group); home != nil && home.tenant == t {
			return &home.viewed
		}
		return nil
	}}
	o := viewer.Overview()
	o.Readiness = slices.Insert(o.Readiness, 0, proto.Check{Name: "host", Failure: h.downReason()})
	return o
}

// downReason says why the host does not run, if it does not.
func (h *Host) downReason() string {
	switch err := h.Err(); {
	case err != nil:
		return "it has stopped: " + proto.ErrorText(err)
	case h.isStopping():
		return "it is stopping, or has stopped"
	case !h.isOpened():
		return "it is starting"
	default:
		return ""
	}
}
