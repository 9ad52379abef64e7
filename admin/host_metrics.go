package admin

import (
	"maps"
	"slices"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/health"
)

// renderHostMetrics has no series for a single group. It shares those of a node that make sense as sums.
func renderHostMetrics(o raft.HostOverview, m raft.Metrics) []byte {
	s := o.Status
	e := &exposition{node: s.ID}
	e.info(raft.Status{ID: s.ID})
	e.ready(o.Readiness)
	e.replicas(o)
	e.findings(o.Groups)
	e.hostCopies(health.CountCopies(o))
	e.gauge("raft_host_draining", "Whether the host hands over its leadership.").add(s.Draining)
	e.gauge("raft_host_peer_absent", "Whether another host does not answer.")
	for _, p := range s.Peers {
		e.add(p.Absent, label("peer", p.ID))
	}
	e.gauge("raft_host_memory_bytes", "Bytes in use of MemoryBytes.").add(s.MemoryBytes)
	e.gauge("raft_host_log_bytes", "Bytes in use of LogBytes.").add(s.LogBytes)
	e.gauge("raft_host_log_file_bytes", "Size of the files of the shared log.").add(s.LogFileBytes)
	e.elections(m)
	e.disk(m, s.DiskFreeBytes, s.DiskBytes)
	e.requests(m)
	e.snapshotWork(m)
	e.hostTransfers(health.TransfersOfHosts(o))
	e.certificate(m)
	return e.text.Bytes()
}

func (e *exposition) replicas(o raft.HostOverview) {
	counts := health.CountStates(o.Groups)
	e.gauge("raft_host_replicas", "Replicas by their state.")
	for _, state := range health.GroupStates {
		e.add(counts[state], label("state", state))
	}
	e.gauge("raft_host_leaders", "Replicas that lead.").add(o.Status.Leading)
	e.gauge("raft_host_sleepers", "Replicas that sleep.").add(o.Status.Asleep)
}

func (e *exposition) hostTransfers(transfers []health.Transfer) {
	running, waiting := map[string]int{}, map[string]int{}
	for _, t := range transfers {
		if t.IsRunning() {
			running[t.Direction]++
		}
		waiting[t.WaitsFor]++
	}
	e.gauge("raft_host_snapshot_transfers", "Snapshots that replicas are sending, receiving or restoring.")
	for _, direction := range []string{health.Send, health.Receive, health.Restore} {
		e.add(running[direction], label("direction", direction))
	}
	e.gauge("raft_host_snapshot_transfers_waiting", "Members that need a snapshot from a leader on this host, by what they wait for.")
	for _, wait := range health.Waits {
		e.add(waiting[wait], label("waits_for", wait))
	}
}

// findings reports what any replica has found, so that the alerts of nodes also work for hosts.
func (e *exposition) findings(groups []raft.GroupStatus) {
	causes, isDamaged, lastRepair := map[raft.Cause]bool{}, false, time.Time{}
	foreign := map[raft.NodeID]bool{}
	for _, g := range groups {
		for _, peer := range g.OtherCluster {
			foreign[peer] = true
		}
		for _, cause := range g.Causes {
			causes[cause] = true
		}
		isDamaged = isDamaged || g.Damaged
		if g.LastRepair.After(lastRepair) {
			lastRepair = g.LastRepair
		}
	}
	e.otherClusters(len(foreign))
	e.causes(slices.Sorted(maps.Keys(causes)))
	e.damage(isDamaged, lastRepair)
}
