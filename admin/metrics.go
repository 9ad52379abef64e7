package admin

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/health"
)

// serveMetrics waits for a turn of the event loop, and never for a disk or a peer.
func (h *handler) serveMetrics(w http.ResponseWriter, _ *http.Request) {
	writeMetrics(w, renderMetrics(h.node.Status(), h.node.Metrics(), raft.ReadyOptions{MaxLag: h.options.MaxReadyLag}))
}

func writeMetrics(w http.ResponseWriter, text []byte) {
	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	_, _ = w.Write(text) // fails only if the client has left
}

func renderMetrics(s raft.Status, m raft.Metrics, ready raft.ReadyOptions) []byte {
	e := &exposition{node: s.ID}
	e.identity(s)
	e.ready(s.Readiness(ready))
	e.leadership(s, m)
	e.log(s, m)
	e.requests(m)
	e.peers(s, m)
	e.snapshots(s, m)
	e.transfers(s)
	e.integrity(s)
	e.witness(s)
	e.retention(s)
	e.certificate(m)
	return e.text.Bytes()
}

func (e *exposition) ready(r raft.Readiness) {
	e.gauge("raft_ready", "Whether the node can serve, as /readyz says.").add(r.Err() == nil)
}

func (e *exposition) identity(s raft.Status) {
	e.info(s)
	e.otherClusters(len(s.OtherCluster))
}

func (e *exposition) otherClusters(peers int) {
	e.gauge("raft_other_cluster_peers", "Peers that belong to another cluster, or that have one under the number of a group.").add(peers)
}

func (e *exposition) info(s raft.Status) {
	e.gauge("raft_info", "Always 1. The labels identify the member, its cluster and the version of the library.")
	e.add(1, label("member", s.ID), label("fingerprint", s.Fingerprint), label("founding", s.Founding), label("version", libraryVersion()))
}

func (e *exposition) leadership(s raft.Status, m raft.Metrics) {
	e.gauge("raft_has_leader", "Whether the node knows a leader.").add(s.Leader != "")
	e.gauge("raft_is_leader", "Whether the node leads.").add(s.Role == raft.Leader)
	e.gauge("raft_term", "The current term.").add(s.Term)
	e.elections(m)
	e.causes(s.Causes)
	members := map[raft.MemberRole]int{}
	for _, member := range s.Members {
		members[member.Role]++
	}
	e.gauge("raft_members", "Members in the node's configuration.")
	for role := raft.Voter; role <= raft.Leaving; role++ {
		e.add(members[role], label("role", role.String()))
	}
}

func (e *exposition) certificate(m raft.Metrics) {
	e.gauge("raft_certificate_expiry_timestamp_seconds", "When the first of the certificates expires that the node presents to its peers, absent with a key or without TLS.")
	if !m.CertificateExpiry.IsZero() {
		e.add(m.CertificateExpiry.Unix())
	}
}

func (e *exposition) elections(m raft.Metrics) {
	e.counter("raft_leader_changes_total", "New leaders that the node has seen, at most one per term.").add(m.LeaderChanges)
	e.counter("raft_elections_total", "Elections in which the node was a candidate.")
	e.add(m.ElectionsWon, label("result", "won"))
	e.add(m.ElectionsLost, label("result", "lost"))
	e.histogram("raft_election_seconds", "Duration of each period without a known leader.").add(m.Election)
}

func (e *exposition) causes(causes []raft.Cause) {
	e.gauge("raft_cause", "1 for each code in Status.Causes, absent otherwise.")
	for _, cause := range causes {
		e.add(1, label("cause", cause))
	}
}

func (e *exposition) log(s raft.Status, m raft.Metrics) {
	e.gauge("raft_first_index", "The first entry of the log, 0 if it has none.").add(s.FirstIndex)
	e.gauge("raft_last_index", "The last entry of the log.").add(s.LastIndex)
	e.gauge("raft_durable_index", "The last entry on the node's disk.").add(s.DurableIndex)
	e.gauge("raft_commit_index", "The last entry of the node's log that is known to be committed.").add(s.CommitIndex)
	e.gauge("raft_leader_commit_index", "The leader's commit index, as last reported to the node.").add(max(s.LeaderCommitIndex, s.CommitIndex))
	e.gauge("raft_applied_index", "The last entry applied.").add(s.AppliedIndex)
	e.disk(m, s.DiskFreeBytes, s.DiskBytes)
}

func (e *exposition) disk(m raft.Metrics, free, size uint64) {
	e.gauge("raft_oldest_entry_age_seconds", "Approximate age of the first entry, at most the node's uptime.").add(m.OldestEntryAge.Seconds())
	e.histogram("raft_wal_fsync_seconds", "Duration of each write to the log, including its sync.").add(m.Sync)
	e.counter("raft_wal_written_bytes_total", "Bytes of entries written to the log.").add(m.WrittenBytes)
	e.gauge("raft_wal_segments", "Files of the log.").add(m.Segments)
	e.gauge("raft_disk_free_bytes", "Free space on the volume of the data directory, absent if unknown.")
	if size > 0 {
		e.add(free)
	}
	e.gauge("raft_disk_size_bytes", "Size of that volume, absent if unknown.")
	if size > 0 {
		e.add(size)
	}
}

func (e *exposition) requests(m raft.Metrics) {
	e.counter("raft_proposals_total", "Proposals by their result on this node.")
	e.add(m.ProposalsCommitted, label("result", "committed"))
	e.add(m.ProposalsNotLeader, label("result", "not_leader"))
	e.add(m.ProposalsRefused, label("result", "refused"))
	e.add(m.ProposalsUnknown, label("result", "unknown"))
	e.gauge("raft_proposals_pending", "Proposals that are queued, or appended and not applied.").add(m.ProposalsPending)
	e.histogram("raft_proposal_seconds", "On the leader, time from queueing a command until it is applied.").add(m.Proposal)
	e.histogram("raft_proposal_stage_seconds", "On the leader, time that a command spends in each stage. Do not sum them: disk and network overlap.")
	e.add(m.StageQueue, label("stage", "queue"))
	e.add(m.StageDisk, label("stage", "disk"))
	e.add(m.StageNetwork, label("stage", "network"))
	e.add(m.StageApply, label("stage", "apply"))
	e.histogram("raft_apply_seconds", "Time that the state machine takes for a batch of entries.").add(m.Apply)
	e.histogram("raft_apply_batch_entries", "Entries in each batch for the state machine.").add(m.ApplyEntries)
	e.counter("raft_reads_total", "Reads by how they were served.")
	e.add(m.ReadsLinearizable, label("mode", "linearizable"))
	e.add(m.ReadsConfirmed, label("mode", "confirmed"))
	e.add(m.ReadsLocal, label("mode", "local"))
	e.add(m.ReadsByLease, label("mode", "lease"))
	e.histogram("raft_read_seconds", "Time that a read waits for a majority, or for the leader.").add(m.Read)
}

func (e *exposition) peers(s raft.Status, m raft.Metrics) {
	e.gauge("raft_peer_lag_entries", "On the leader, entries that a peer is not known to have.")
	for _, p := range s.Peers {
		e.add(distance(p.Match, s.LastIndex), label("peer", p.ID))
	}
	e.gauge("raft_peer_last_contact_seconds", "On the leader, time since a peer's last answer.")
	for _, p := range s.Peers {
		e.add(p.LastContact.Seconds(), label("peer", p.ID))
	}
	e.gauge("raft_peer_rtt_seconds", "On the leader, moving average of the round trip of heartbeats.")
	for _, p := range s.Peers {
		e.add(p.RoundTrip.Seconds(), label("peer", p.ID))
	}
	e.counter("raft_peer_errors_total", "Failed requests to a peer.")
	for _, member := range s.Members {
		if member.ID != s.ID {
			e.add(m.PeerErrors[member.ID], label("peer", member.ID))
		}
	}
	e.counter("raft_refused_requests_total", "Refused requests: malformed, from another cluster, or addressed to another node or disk.").add(s.Refused)
}

func (e *exposition) snapshots(s raft.Status, m raft.Metrics) {
	e.gauge("raft_snapshot_index", "The last entry that the newest snapshot covers.").add(s.SnapshotIndex)
	e.gauge("raft_snapshot_size_bytes", "Size of the newest snapshot.").add(s.SnapshotBytes)
	e.snapshotWork(m)
}

func (e *exposition) snapshotWork(m raft.Metrics) {
	e.histogram("raft_snapshot_seconds", "Time to write or restore a snapshot.")
	e.add(m.SnapshotWrite, label("op", "write"))
	e.add(m.SnapshotRestore, label("op", "restore"))
	e.gauge("raft_restore_seconds", "Mean time to restore a snapshot, 0 before the first.")
	e.add(m.SnapshotRestore.Sum / float64(max(1, m.SnapshotRestore.Count)))
	e.counter("raft_snapshot_transferred_bytes_total", "Bytes of snapshots sent to peers and received from them.")
	e.add(m.SnapshotBytesSent, label("direction", "send"))
	e.add(m.SnapshotBytesReceived, label("direction", "receive"))
}

func (e *exposition) transfers(s raft.Status) {
	byLabels := map[string]*raft.SnapshotTransfer{}
	record := func(direction string, t *raft.SnapshotTransfer) {
		if t != nil {
			byLabels[label("direction", direction)+","+label("peer", t.Peer)] = t
		}
	}
	record("receive", s.Receiving)
	record("backup", s.Backup)
	for _, p := range s.Peers {
		record("send", p.Snapshot)
	}
	sorted := slices.Sorted(maps.Keys(byLabels))
	e.gauge("raft_snapshot_transfer_bytes", "Bytes transferred so far by a running snapshot transfer or backup.")
	for _, labels := range sorted {
		e.add(byLabels[labels].Done, labels)
	}
	e.gauge("raft_snapshot_transfer_size_bytes", "Total size of a running snapshot transfer, 0 if unknown.")
	for _, labels := range sorted {
		e.add(byLabels[labels].Total, labels)
	}
	e.gauge("raft_snapshot_transfer_bytes_per_second", "Rate of a running snapshot transfer or backup.")
	for _, labels := range sorted {
		e.add(byLabels[labels].BytesPerSecond, labels)
	}
	e.gauge("raft_snapshot_transfer_waiting", "On the leader, 1 for what a peer that needs a snapshot waits for.")
	for _, p := range s.Peers {
		if p.WaitsFor != "" {
			e.add(1, label("peer", p.ID), label("waits_for", p.WaitsFor))
		}
	}
	restoring := cmp.Or(s.Restoring, &raft.SnapshotTransfer{})
	e.gauge("raft_restoring_bytes", "Bytes that the state machine has read in a running restore.").add(restoring.Done)
	e.gauge("raft_restoring_size_bytes", "Total size of a running restore.").add(restoring.Total)
}

func (e *exposition) integrity(s raft.Status) {
	e.gauge("raft_scrub_timestamp_seconds", "When the last pass over the files ended, absent before the first.")
	if s.Scrub != nil {
		e.add(s.Scrub.Ended.Unix())
	}
	scrub := cmp.Or(s.Scrub, &raft.ScrubStatus{})
	e.gauge("raft_scrub_bytes", "Bytes that the last pass read.").add(scrub.Bytes)
	e.damage(scrub.Found != "", s.LastRepair)
	e.counter("raft_repairs_total", "Repairs in which the node set damaged data aside.").add(s.Repairs)
	comparison := cmp.Or(s.Comparison, &raft.Comparison{})
	e.gauge("raft_comparison_index", "The entry at which states were last compared.").add(comparison.Index)
	e.gauge("raft_state_diverged", "Whether the node's state differs from the majority's.").add(health.HasDiverged(s))
	e.gauge("raft_state_split", "Whether states differ and no majority agrees.").add(comparison.Split)
}

func (e *exposition) damage(isFound bool, lastRepair time.Time) {
	e.gauge("raft_scrub_failed", "Whether the last pass found damage or could not read a file.").add(isFound)
	e.gauge("raft_last_repair_timestamp_seconds", "When the node last set damaged data aside, absent if it has not since its start.")
	if !lastRepair.IsZero() {
		e.add(lastRepair.Unix())
	}
}

// distance returns how far from is behind to, or 0 if it is not behind.
func distance(from, to raft.Index) uint64 { return uint64(to - min(from, to)) }
