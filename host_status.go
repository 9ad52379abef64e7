package raft

import (
	"cmp"
	"slices"
	"time"

	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
)

// HostStatus is what a host knows about itself at one moment. It is a copy. [Host.Overview] also judges each group.
type HostStatus struct {
	ID       NodeID     `json:"id"`
	Draining bool       `json:"draining,omitempty"` // see [Host.Drain]
	Peers    []HostPeer `json:"peers,omitempty"`    // the hosts with which it shares groups other than 0, sorted by ID

	Groups     int `json:"groups"`     // replicas, stopped ones too
	Leading    int `json:"leading"`    // of them, those that lead
	Asleep     int `json:"asleep"`     // those that sleep
	Leaderless int `json:"leaderless"` // those that run or start, and know no leader
	Stopped    int `json:"stopped"`    // those that have stopped, or could not start

	MemoryBytes  int64 `json:"memory_bytes"`   // in use, of HostConfig.MemoryBytes
	LogBytes     int64 `json:"log_bytes"`      // in use, of HostConfig.LogBytes
	LogFileBytes int64 `json:"log_file_bytes"` // what the files of the log take

	// DiskFreeBytes and DiskBytes are as in Status.
	DiskFreeBytes uint64 `json:"disk_free_bytes,omitempty"`
	DiskBytes     uint64 `json:"disk_bytes,omitempty"`

	// Busiest lists up to ten groups that have applied the most entries lately.
	Busiest []GroupLoad `json:"busiest,omitempty"`

	// Troubled lists up to ten groups: those that have stopped with an error, then those whose logs
	// have more than their part of LogBytes, then those without a leader.
	Troubled []GroupTrouble `json:"troubled,omitempty"`
}

// GroupTrouble says what is wrong with a replica. The words may change between releases.
type GroupTrouble struct {
	Group  GroupID `json:"group"`
	Reason string  `json:"reason"`
}

// GroupLoad says how busy a replica is.
type GroupLoad struct {
	Group            GroupID `json:"group"`
	EntriesPerSecond float64 `json:"entries_per_second"` // that it has applied, as a moving average over about ten seconds
}

// HostPeer is what a host knows about another one.
type HostPeer struct {
	ID       NodeID `json:"id"`
	Absent   bool   `json:"absent,omitempty"` // it does not answer, or the disk of either host is stalled
	Draining bool   `json:"draining,omitempty"`
}

const (
	maxListed     = 10 // troubled groups, and busy ones
	longLogReason = "its log has more than its part of LogBytes, and is not compacted yet"
)

// Status returns what the host knows at this moment. It waits for no replica. It has only the ID until
// the host has opened its directory.
func (h *Host) Status() HostStatus {
	if !h.isOpened() {
		return HostStatus{ID: h.config.ID}
	}
	return h.statusOf(h.shared.Tenants())
}

func (h *Host) statusOf(tenants []*host.Tenant) HostStatus {
	s := HostStatus{ID: h.config.ID}
	log := h.shared.Log()
	_, s.LogBytes = log.LiveBytes(0)
	s.LogFileBytes, s.MemoryBytes = log.FileBytes(), h.shared.Budgets.MemoryBytes()
	s.DiskFreeBytes, s.DiskBytes = h.shared.Volume()
	s.Draining = h.shared.IsDraining()
	for _, l := range h.shared.Links() {
		s.Peers = append(s.Peers, HostPeer{l.Peer, l.IsAbsent, l.IsDraining && !l.IsAbsent})
	}
	h.countGroups(&s, tenants)
	return s
}

func (h *Host) countGroups(s *HostStatus, tenants []*host.Tenant) {
	var failed, long, leaderless []GroupTrouble
	now := time.Since(h.epoch)
	for _, t := range tenants {
		var leadership Leadership
		if n, ok := h.Node(t.Group); ok {
			leadership = n.Leader()
			s.Asleep += int(proto.BoolToUint(n.replica.IsAsleep()))
			s.noteLoad(GroupLoad{t.Group, n.replica.Meters.EntriesPerSecond(now)})
		}
		s.Groups++
		switch hasEnded, err := t.Ended(); {
		case hasEnded:
			if s.Stopped++; err != nil {
				failed = append(failed, GroupTrouble{t.Group, "it has stopped: " + proto.ErrorText(err)})
				continue
			}
		case leadership.IsSelf:
			s.Leading++
		case leadership.Leader == "":
			s.Leaderless++
			leaderless = append(leaderless, GroupTrouble{t.Group, "it knows no leader"})
			continue
		}
		if t.HasUsedLogShare() {
			long = append(long, GroupTrouble{t.Group, longLogReason})
		}
	}
	all := append(append(failed, long...), leaderless...)
	s.Troubled = append(s.Troubled, all[:min(len(all), maxListed)]...)
}

func (s *HostStatus) noteLoad(load GroupLoad) {
	place, _ := slices.BinarySearchFunc(s.Busiest, load, func(a, b GroupLoad) int {
		return cmp.Or(cmp.Compare(b.EntriesPerSecond, a.EntriesPerSecond), cmp.Compare(a.Group, b.Group))
	})
	if load.EntriesPerSecond > 0 && place < maxListed {
		s.Busiest = slices.Insert(s.Busiest[:min(len(s.Busiest), maxListed-1)], place, load)
	}
}

func (h *Host) isOpened() bool {
	select {
	case <-h.opened:
		return true
	default:
		return false
	}
}
