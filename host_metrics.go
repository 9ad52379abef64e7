package raft

import "maps"

// Metrics returns the sums of the counters of all replicas since the start, also of those that were stopped or
// deleted. Sync and Segments are those of the shared log, and OldestEntryAge is that of the oldest entry in it.
func (h *Host) Metrics() Metrics {
	var sum Metrics
	h.mu.RLock()
	sum.add(h.retired)
	homes := maps.Clone(h.homes)
	h.mu.RUnlock()
	for _, home := range homes {
		m := home.node.Metrics()
		sum.add(m)
		sum.ProposalsPending += m.ProposalsPending
		sum.OldestEntryAge = max(sum.OldestEntryAge, m.OldestEntryAge)
	}
	if h.isOpened() {
		sum.Sync, sum.Segments = shortHistogram(h.shared.Syncs()), h.shared.Log().Segments()
	}
	return sum
}

// add adds the counters and histograms of other, and not what it says about the present.
func (m *Metrics) add(other Metrics) {
	from := other.counters()
	for i, counter := range m.counters() {
		*counter += *from[i]
	}
	histograms := other.histograms()
	for i, histogram := range m.histograms() {
		histogram.add(histograms[i])
	}
	for peer, count := range other.PeerErrors {
		if m.PeerErrors == nil {
			m.PeerErrors = map[NodeID]uint64{}
		}
		m.PeerErrors[peer] += count
	}
}

func (m *Metrics) counters() []*uint64 {
	return []*uint64{
		&m.ProposalsCommitted, &m.ProposalsNotLeader, &m.ProposalsRefused, &m.ProposalsUnknown, &m.WrittenBytes,
		&m.LeaderChanges, &m.ElectionsWon, &m.ElectionsLost, &m.ReadsLinearizable, &m.ReadsConfirmed, &m.ReadsLocal,
		&m.ReadsByLease, &m.SnapshotBytesSent, &m.SnapshotBytesReceived,
	}
}

func (m *Metrics) histograms() []*Histogram {
	return []*Histogram{
		&m.Proposal, &m.StageQueue, &m.StageDisk, &m.StageNetwork, &m.StageApply, &m.Apply, &m.ApplyEntries,
		&m.Sync, &m.Election, &m.Read, &m.SnapshotWrite, &m.SnapshotRestore,
	}
}

// add adds a histogram that has the same buckets, unless one of the two has none.
func (h *Histogram) add(other *Histogram) {
	h.Count, h.Sum = h.Count+other.Count, h.Sum+other.Sum
	for i, bucket := range other.Buckets {
		if i == len(h.Buckets) {
			h.Buckets = append(h.Buckets, bucket)
		} else {
			h.Buckets[i].Count += bucket.Count
		}
	}
}
