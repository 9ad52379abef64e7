package raft

import (
	"time"

	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/replica/meter"
)

// Metrics is what a node has counted since its start. Histograms count seconds unless they say otherwise.
type Metrics struct {
	// Proposals by their result on this node. A forwarded proposal counts as NotLeader here, and by its result on
	// the leader.
	ProposalsCommitted uint64 `json:"proposals_committed"`
	ProposalsNotLeader uint64 `json:"proposals_not_leader"`
	ProposalsRefused   uint64 `json:"proposals_refused"` // too large, or the queue or the disks are full
	ProposalsUnknown   uint64 `json:"proposals_unknown"` // appended, and then leadership was lost
	ProposalsPending   int    `json:"proposals_pending"` // at present: queued, or appended and not applied

	// The stages of commands on a leader. StageQueue, StageNetwork and StageApply add up to Proposal. StageDisk
	// overlaps StageNetwork. Commands that arrive together are timed together, from the first of them.
	Proposal     Histogram `json:"proposal"`      // from entering the queue until applied
	StageQueue   Histogram `json:"stage_queue"`   // until appended
	StageDisk    Histogram `json:"stage_disk"`    // from appended until on the leader's disk
	StageNetwork Histogram `json:"stage_network"` // from appended until on the disks of a majority
	StageApply   Histogram `json:"stage_apply"`   // from the end of StageNetwork until applied

	Apply        Histogram `json:"apply"`         // duration of each batch of entries in the state machine
	ApplyEntries Histogram `json:"apply_entries"` // how many entries these batches have

	Sync           Histogram     `json:"sync"`                // duration of each write to the log, with its sync
	WrittenBytes   uint64        `json:"written_bytes"`       // size of the entries in these writes
	Segments       int           `json:"segments"`            // files of the log at present; 0 with Config.Storage
	OldestEntryAge time.Duration `json:"oldest_entry_age_ns"` // approximate, and at most the time since the start

	LeaderChanges uint64    `json:"leader_changes"` // terms in which this node has known a leader
	ElectionsWon  uint64    `json:"elections_won"`
	ElectionsLost uint64    `json:"elections_lost"` // not counting pre-votes
	Election      Histogram `json:"election"`       // duration of each period without a known leader

	// Reads by the level that they asked for. A read that a lease has answered without any wait counts as
	// ReadsByLease instead.
	ReadsLinearizable uint64    `json:"reads_linearizable"`
	ReadsConfirmed    uint64    `json:"reads_confirmed"`
	ReadsLocal        uint64    `json:"reads_local"`
	ReadsByLease      uint64    `json:"reads_by_lease"`
	Read              Histogram `json:"read"` // how long reads waited for a majority, or for the leader

	SnapshotWrite         Histogram `json:"snapshot_write"`
	SnapshotRestore       Histogram `json:"snapshot_restore"`
	SnapshotBytesSent     uint64    `json:"snapshot_bytes_sent"`
	SnapshotBytesReceived uint64    `json:"snapshot_bytes_received"`

	PeerErrors map[NodeID]uint64 `json:"peer_errors"` // failed requests to each member

	// CertificateExpiry is when the first certificate of the presented chain expires. It is zero without [WithTLS] or
	// [WithCurrentTLS].
	CertificateExpiry time.Time `json:"certificate_expiry,omitzero"`
}

// Histogram counts values in buckets, as Prometheus does.
type Histogram struct {
	Count   uint64   `json:"count"`
	Sum     float64  `json:"sum"`
	Buckets []Bucket `json:"buckets"` // each bound is twice the one before
}

// Bucket says how many values of a [Histogram] are at most UpperBound.
type Bucket struct {
	UpperBound float64 `json:"le"`
	Count      uint64  `json:"count"`
}

// histogram copies the buckets from 1<<first to 1<<last, with values divided by unit.
func histogram(h *meter.Histogram, first, last int, unit float64) Histogram {
	upTo, sum := h.Read()
	out := Histogram{Count: upTo[len(upTo)-1], Sum: float64(sum) / unit}
	for i := first; i <= last; i++ {
		out.Buckets = append(out.Buckets, Bucket{float64(uint64(1)<<i) / unit, upTo[i]})
	}
	return out
}

// shortHistogram copies a histogram of durations from 16 µs to 8 s.
func shortHistogram(h *meter.Histogram) Histogram { return histogram(h, 4, 23, 1e6) }

// Metrics returns a copy of the node's counters, at any time and without waiting.
func (n *Node) Metrics() Metrics {
	m := metricsOf(&n.replica.Meters)
	m.addPresent(n.replica, n.engine.Now())
	m.CertificateExpiry = n.engine.CertificateExpiry()
	return m
}

// Metrics returns the sums over all replicas since the host's start, including deleted ones. Sync, Segments and
// OldestEntryAge describe the shared log.
func (h *Host) Metrics() Metrics {
	meters, replicas := h.engine.Meters()
	sum, now := metricsOf(meters), h.engine.Now()
	for _, r := range replicas {
		sum.addPresent(r, now)
	}
	sum.CertificateExpiry = h.engine.CertificateExpiry()
	if shared := h.engine.Shared(); shared != nil {
		sum.Sync, sum.Segments = shortHistogram(shared.Syncs()), shared.Log().Segments()
	}
	return sum
}

// addPresent adds what a replica says about the present.
func (m *Metrics) addPresent(r *replica.Replica, now time.Duration) {
	m.ProposalsPending += r.Inbox.Queued() + int(r.Meters.Stages.Pending.Load())
	m.OldestEntryAge = max(m.OldestEntryAge, r.Meters.OldestEntryAge(now))
}

func metricsOf(m *replica.Meters) Metrics {
	short := shortHistogram
	long := func(h *meter.Histogram) Histogram { return histogram(h, 10, 30, 1e6) } // 1 ms to 18 min
	return Metrics{
		ProposalsCommitted: m.Committed.Load(), ProposalsNotLeader: m.NotLeader.Load(),
		ProposalsRefused: m.Refused.Load(), ProposalsUnknown: m.Unknown.Load(),
		Proposal: short(&m.Stages.Total), StageQueue: short(&m.Stages.Queue), StageDisk: short(&m.Stages.Disk),
		StageNetwork: short(&m.Stages.Network), StageApply: short(&m.Stages.Apply),
		Apply: short(&m.Apply), ApplyEntries: histogram(&m.ApplyEntries, 0, 16, 1),
		Sync: short(&m.Sync), WrittenBytes: m.Written.Load(),
		Segments:      int(m.Segments.Load()),
		LeaderChanges: m.Leaders.Load(), ElectionsWon: m.Won.Load(), ElectionsLost: m.Lost.Load(), Election: long(&m.Election),
		ReadsLinearizable: m.Reads[ReadLinearizable].Load(), ReadsConfirmed: m.Reads[ReadConfirmed].Load(),
		ReadsLocal: m.Reads[ReadLocal].Load(), ReadsByLease: m.Leased.Load(), Read: short(&m.Read),
		SnapshotWrite: long(&m.Snapshot), SnapshotRestore: long(&m.Restore),
		SnapshotBytesSent: m.Sent.Load(), SnapshotBytesReceived: m.Received.Load(),
		PeerErrors: m.ErrorsByPeer(),
	}
}
