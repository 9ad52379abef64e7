package raft

import (
	proto "github.com/raft/raft/internal/proto"
)

// HostStatus is what a host knows about itself at one moment. It is a copy. [Node.Status] says more about one group.
type HostStatus struct {
	ID NodeID `json:"id"`

	Groups     int `json:"groups"`     // replicas, stopped ones too
	Leading    int `json:"leading"`    // of them, those that lead
	Leaderless int `json:"leaderless"` // those that run or start, and know no leader
	Stopped    int `json:"stopped"`    // those that have stopped, or could not start

	MemoryBytes  int64 `json:"memory_bytes"`   // in use, of HostConfig.MemoryBytes
	LogBytes     int64 `json:"log_bytes"`      // in use, of HostConfig.LogBytes
	LogFileBytes int64 `json:"log_file_bytes"` // what the files of the log take

	// Troubled lists up to ten groups: those that have stopped with an error, then those whose logs
	// have more than their part of LogBytes, then those without a leader.
	Troubled []GroupTrouble `json:"troubled,omitempty"`
}

// GroupTrouble says what is wrong with a replica. The words may change between releases.
type GroupTrouble struct {
	Group  GroupID `json:"group"`
	Reason string  `json:"reason"`
}

const maxTroubled = 10

// Status returns what the host knows at this moment. It waits for no replica. It has only the ID until
// the host has opened its directory.
func (h *Host) Status() HostStatus {
	s := HostStatus{ID: h.config.ID}
	if !h.isOpened() {
		return s
	}
	log := h.shared.Log()
	_, s.LogBytes = log.LiveBytes(0)
	s.LogFileBytes, s.MemoryBytes = log.FileBytes(), h.shared.Budgets.MemoryBytes()
	var failed, long, leaderless []GroupTrouble
	for _, t := range h.shared.Tenants() {
		var leadership Leadership
		if n, ok := h.Node(t.Group); ok {
			leadership = n.Leader()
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
			long = append(long, GroupTrouble{t.Group, "its log has more than its part of LogBytes, and is not compacted yet"})
		}
	}
	all := append(append(failed, long...), leaderless...)
	s.Troubled = append(s.Troubled, all[:min(len(all), maxTroubled)]...)
	return s
}

func (h *Host) isOpened() bool {
	select {
	case <-h.opened:
		return true
	default:
		return false
	}
}
