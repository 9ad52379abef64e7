package raft

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Status mirrors the type of that name in package raft, which documents it.
type Status struct {
	ID                 NodeID            `json:"id"`
	Role               Role              `json:"role"`
	Term               Term              `json:"term"`
	Leader             NodeID            `json:"leader"`
	LeaderAddress      string            `json:"leader_address"`
	CommitIndex        Index             `json:"commit_index"`
	AppliedIndex       Index             `json:"applied_index"`
	LastIndex          Index             `json:"last_index"`
	FirstIndex         Index             `json:"first_index"`
	SnapshotIndex      Index             `json:"snapshot_index"`
	SnapshotBytes      uint64            `json:"snapshot_bytes"`
	DurableIndex       Index             `json:"durable_index"`
	Members            []Member          `json:"members"`
	LeaderCommitIndex  Index             `json:"leader_commit_index,omitempty"`
	Fingerprint        string            `json:"fingerprint,omitempty"`
	Founding           string            `json:"founding,omitempty"`
	OtherCluster       []NodeID          `json:"other_cluster,omitempty"`
	LeaderSince        time.Time         `json:"leader_since,omitzero"`
	LeaderContact      time.Time         `json:"leader_contact,omitzero"`
	Asleep             bool              `json:"asleep,omitempty"`
	ApplicationVersion string            `json:"application_version,omitempty"`
	ConfigurationIndex Index             `json:"configuration_index"`
	Joint              bool              `json:"joint,omitempty"`
	Peers              []PeerStatus      `json:"peers,omitempty"`
	Receiving          *SnapshotTransfer `json:"receiving,omitempty"`
	Restoring          *SnapshotTransfer `json:"restoring,omitempty"`
	Backup             *SnapshotTransfer `json:"backup,omitempty"`
	Scrub              *ScrubStatus      `json:"scrub,omitempty"`
	Repairs            uint64            `json:"repairs,omitempty"`
	LastRepair         time.Time         `json:"last_repair,omitzero"`
	Comparison         *Comparison       `json:"comparison,omitempty"`
	DiskFreeBytes      uint64            `json:"disk_free_bytes,omitempty"`
	DiskBytes          uint64            `json:"disk_bytes,omitempty"`
	RetainedFrom       Index             `json:"retained_from,omitempty"`
	RetentionLost      bool              `json:"retention_lost,omitempty"`
	WitnessBytes       uint64            `json:"witness_bytes,omitempty"`
	OneCopySince       time.Time         `json:"one_copy_since,omitzero"`
	Refused            uint64            `json:"refused"`
	Reason             string            `json:"reason,omitempty"`
	Causes             []Cause           `json:"causes,omitempty"`
}

// Cause is a code for a part of Status.Reason. Codes keep their meaning, and later releases may add some.
type Cause string

// The causes. Under load CauseUncommitted and CauseUnapplied are normal while the indexes move.
const (
	CauseStarting       Cause = "starting"        // the node does not serve yet
	CauseStopped        Cause = "stopped"         // see Node.Err
	CauseRepairing      Cause = "repairing"       // it is between a damaged disk and a new one
	CauseNoLeader       Cause = "no_leader"       // it knows none
	CauseVoteUnanswered Cause = "vote_unanswered" // a voter has not answered its campaign
	CauseVoteRefused    Cause = "vote_refused"    // a voter has refused it
	CauseMajorityLost   Cause = "majority_lost"   // too many voters have lost their disks, see RecoverCluster
	CauseNotMember      Cause = "not_member"      // it waits to be added, or was removed
	CauseNotAdmitted    Cause = "not_admitted"    // its last request to join or to be repaired has failed
	CauseDiskStalled    Cause = "disk_stalled"    // a write has taken an election timeout, or waits for a file descriptor
	CauseDiskFull       Cause = "disk_full"       // its disk has no space for commands, or it leads and no majority has
	CauseUncommitted    Cause = "uncommitted"     // entries of this leader wait for a majority
	CauseUnapplied      Cause = "unapplied"       // committed entries wait for the state machine
	CauseRestoring      Cause = "restoring"       // a snapshot replaces its log or its state, or it checks a backup
	CauseSnapshotFailed Cause = "snapshot_failed" // one could not be taken, stored or opened
	CausePeerRefused    Cause = "peer_refused"    // a member is of another cluster, or has another incarnation
	CauseStatesDiffer   Cause = "states_differ"   // see Status.Comparison
	CauseApplyStalled   Cause = "apply_stalled"   // committed entries wait, and none was applied for 40 election timeouts
	CauseCatchingUp     Cause = "catching_up"     // it has not applied all that was committed when it started
	CauseNotVoting      Cause = "not_voting"      // it is meant to vote, and does not yet
	CauseOtherCluster   Cause = "other_cluster"   // see Status.OtherCluster
	CauseCutOff         Cause = "cut_off"         // it cannot call its leader, a majority, or a voter that others can call
	CauseLogBehind      Cause = "log_behind"      // its log lacks committed entries, and gets none
	CauseCannotCommit   Cause = "cannot_commit"   // it votes, but its disk is full, and the others commit without it
	CauseOneCopy        Cause = "one_copy"        // the cluster has a witness, and only one data member votes and keeps up
	CauseDiverged       Cause = "diverged"        // its own state has differed or may have, and has not agreed since
	CauseNoCommit       Cause = "no_commit"       // its leader has committed no entry of its own term, so reads wait
	CauseCommandHangs   Cause = "command_hangs"   // one call of Apply or ApplyBatch has taken 40 election timeouts
	CauseOldState       Cause = "old_state"       // it is no member, and keeps a state whose log its host lacks
)

// ScrubStatus is the result of reading and checking the log and the snapshots of a node.
// The root package documents its fields.
type ScrubStatus struct {
	Ended time.Time `json:"ended"`
	Bytes uint64    `json:"bytes"`
	Found string    `json:"found,omitempty"`
}

// Comparison is the result of the last comparison of the members' checksums. The root package documents its fields.
type Comparison struct {
	Index     Index    `json:"index"`
	Checksum  uint64   `json:"checksum,string"`
	Compared  []NodeID `json:"compared"`
	Differing []NodeID `json:"differing,omitempty"`
	Split     bool     `json:"split,omitempty"`
}

// PeerStatus is what a leader knows about another member.
// The root package documents its fields.
type PeerStatus struct {
	ID            NodeID            `json:"id"`
	Match         Index             `json:"match"`
	Next          Index             `json:"next"`
	Replicating   bool              `json:"replicating"`
	Inflight      int               `json:"inflight"`
	InflightBytes int               `json:"inflight_bytes"`
	LastContact   time.Duration     `json:"last_contact_ns"`
	RoundTrip     time.Duration     `json:"round_trip_ns"`
	Trouble       string            `json:"trouble,omitempty"`
	Snapshot      *SnapshotTransfer `json:"snapshot,omitempty"`
	WaitsFor      string            `json:"waits_for,omitempty"`
}

// SnapshotTransfer is the progress of a snapshot from a leader to a follower.
// The root package documents its fields.
type SnapshotTransfer struct {
	Peer           NodeID `json:"peer"`
	Index          Index  `json:"index"`
	Done           uint64 `json:"done"`
	Total          uint64 `json:"total"`
	BytesPerSecond int64  `json:"bytes_per_second"`
}

// GroupTransfer is the part of one replica in the transfer of a snapshot.
// The root package documents its fields.
type GroupTransfer struct {
	SnapshotTransfer
	Direction string `json:"direction"`
	WaitsFor  string `json:"waits_for,omitempty"`
}

// The values of GroupTransfer.Direction.
const (
	DirectionSend    = "send"
	DirectionReceive = "receive"
	DirectionRestore = "restore"
)

// Transfers lists the snapshots that a node receives, restores, sends or has yet to send.
func (s Status) Transfers() (all []GroupTransfer) {
	if s.Receiving != nil {
		all = append(all, GroupTransfer{SnapshotTransfer: *s.Receiving, Direction: DirectionReceive})
	}
	if s.Restoring != nil {
		all = append(all, GroupTransfer{SnapshotTransfer: *s.Restoring, Direction: DirectionRestore})
	}
	for _, p := range s.Peers {
		if p.Snapshot == nil && p.WaitsFor == "" {
			continue
		}
		t := GroupTransfer{Direction: DirectionSend, WaitsFor: p.WaitsFor}
		if p.Snapshot != nil {
			t.SnapshotTransfer = *p.Snapshot
		}
		t.Peer = p.ID
		all = append(all, t)
	}
	return all
}

// AddReason appends to Reason and Causes, unless reason is empty.
func (s *Status) AddReason(cause Cause, reason string) {
	if reason == "" {
		return
	}
	s.Reason = strings.TrimPrefix(s.Reason+"; "+reason, "; ")
	if !s.Has(cause) {
		s.Causes = append(s.Causes, cause)
	}
}

// Has reports whether cause is among s.Causes.
func (s *Status) Has(cause Cause) bool { return slices.Contains(s.Causes, cause) }

// Addf is AddReason with a format.
func (s *Status) Addf(cause Cause, format string, args ...any) {
	s.AddReason(cause, fmt.Sprintf(format, args...))
}

// Clone copies what a status may share with the configuration, or with the last status of a stopped node.
func (s Status) Clone() Status {
	s.Members, s.Causes, s.OtherCluster = slices.Clone(s.Members), slices.Clone(s.Causes), slices.Clone(s.OtherCluster)
	for i, m := range s.Members {
		s.Members[i].Metadata = slices.Clone(m.Metadata)
	}
	for _, transfer := range []**SnapshotTransfer{&s.Receiving, &s.Restoring} {
		if *transfer != nil {
			copied := **transfer
			*transfer = &copied
		}
	}
	if s.Comparison != nil {
		c := *s.Comparison
		c.Compared, c.Differing = slices.Clone(c.Compared), slices.Clone(c.Differing)
		s.Comparison = &c
	}
	return s
}

// Inactive returns the status of a node that takes no part in its cluster.
func (s Status) Inactive(cause Cause, reason string) Status {
	s.Role, s.Leader, s.LeaderAddress, s.LeaderSince, s.Peers = Follower, "", "", time.Time{}, nil
	s.Reason, s.Causes, s.Asleep, s.Restoring = reason, []Cause{cause}, false, nil
	return s
}
