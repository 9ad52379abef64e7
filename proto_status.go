package raft

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Status is what a node knows about itself and its cluster at one moment. It is a copy.
type Status struct {
	ID            NodeID   `json:"id"`
	Role          Role     `json:"role"`
	Term          Term     `json:"term"`
	Leader        NodeID   `json:"leader"` // empty if not known
	LeaderAddress string   `json:"leader_address"`
	CommitIndex   Index    `json:"commit_index"`
	AppliedIndex  Index    `json:"applied_index"` // never below the Index of a Result that this node has returned
	LastIndex     Index    `json:"last_index"`
	FirstIndex    Index    `json:"first_index"`    // the first entry kept; 0 if there is none
	SnapshotIndex Index    `json:"snapshot_index"` // the last index that a snapshot covers; 0 if there is none
	SnapshotBytes uint64   `json:"snapshot_bytes"` // the size of that snapshot
	DurableIndex  Index    `json:"durable_index"`  // up to here the log is on this node's disk
	Members       []Member `json:"members"`

	// LeaderCommitIndex is the highest index that this node knows to be committed. Unlike CommitIndex
	// it may lie beyond the end of this node's log. It is 0 until the node has learned it from a leader.
	LeaderCommitIndex Index `json:"leader_commit_index,omitempty"`

	// Fingerprint and Founding identify the cluster, in hexadecimal. Each is empty until the node
	// knows it. Two nodes belong to different clusters if both know one of these, and it differs.
	Fingerprint string `json:"fingerprint,omitempty"`
	Founding    string `json:"founding,omitempty"`

	// OtherCluster lists the nodes of Config.Peers that belong to another cluster. A leader lists such members too.
	OtherCluster []NodeID `json:"other_cluster,omitempty"`

	// LeaderSince is since when this node has known Leader in this term, without a break.
	LeaderSince time.Time `json:"leader_since,omitzero"`

	// ConfigurationIndex is the entry that contains Members. While CommitIndex is less, they may
	// still be rolled back.
	ConfigurationIndex Index `json:"configuration_index"`

	// Joint says that the cluster is in a joint phase: a change of more than one voter has not
	// ended, and majorities of both the old and the new voters must agree. A member that becomes a
	// learner by the change may still count as a voter.
	Joint bool `json:"joint,omitempty"`

	Peers []PeerStatus `json:"peers,omitempty"` // on a leader: the other members, and for a while removed ones

	// Receiving is the snapshot that a leader is sending to this node, or nil.
	Receiving *SnapshotTransfer `json:"receiving,omitempty"`

	// Backup is the progress of [Node.Backup], of the last call if there are several, or nil. Its Peer is empty.
	Backup *SnapshotTransfer `json:"backup,omitempty"`

	// Scrub is the last pass over the files at rest, or nil if none has ended since the start.
	Scrub *ScrubStatus `json:"scrub,omitempty"`

	// Repairs counts how often the node has set damaged data aside since its start, see Config.Repair.
	Repairs uint64 `json:"repairs,omitempty"`

	// LastRepair is when it last did so.
	LastRepair time.Time `json:"last_repair,omitzero"`

	// Comparison is the result of the last comparison of the members' states, or nil.
	Comparison *Comparison `json:"comparison,omitempty"`

	// Refused counts the requests of peers that this node has refused since its start: from another
	// cluster, for another node, for another disk, or malformed.
	Refused uint64 `json:"refused"`

	// Reason says in words why there is no leader, why entries are not committed or applied, or why
	// this node takes no part. It is empty if nothing is wrong.
	Reason string `json:"reason,omitempty"`

	// Causes says the same as Reason in codes, each at most once.
	Causes []Cause `json:"causes,omitempty"`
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
	CauseUncommitted    Cause = "uncommitted"     // entries of this leader wait for a majority
	CauseUnapplied      Cause = "unapplied"       // committed entries wait for the state machine
	CauseRestoring      Cause = "restoring"       // a snapshot replaces its log or its state
	CauseSnapshotFailed Cause = "snapshot_failed" // one could not be taken, stored or opened
	CausePeerRefused    Cause = "peer_refused"    // a member is of another cluster, or has another disk
	CauseStatesDiffer   Cause = "states_differ"   // see Status.Comparison
	CauseApplyStalled   Cause = "apply_stalled"   // committed entries wait, and none was applied for 40 election timeouts
	CauseCatchingUp     Cause = "catching_up"     // it has not applied all that was committed when it started
	CauseNotVoting      Cause = "not_voting"      // it is meant to vote, and does not yet
	CauseOtherCluster   Cause = "other_cluster"   // see Status.OtherCluster
)

// ScrubStatus is the result of reading and checking the log and the snapshots of a node.
type ScrubStatus struct {
	Ended time.Time `json:"ended"`
	Bytes uint64    `json:"bytes"`           // that were read
	Found string    `json:"found,omitempty"` // the first damage, or why a file could not be checked; empty if all is well
}

// Comparison is what a node has found when members last compared the checksums of their states, see
// [ChecksumStateMachine].
type Comparison struct {
	Index    Index    `json:"index"`           // the last entry that the states reflect
	Checksum uint64   `json:"checksum,string"` // of this node's state
	Compared []NodeID `json:"compared"`        // members of this node's ApplicationVersion whose checksum it knows, itself included

	// Differing are the members whose state is not that of a majority of the voters. A member stays
	// among them until it agrees with a majority, changes its ApplicationVersion or is removed. A node
	// keeps the finding about itself across restarts. After a restart only Index and Differing are set,
	// until the next comparison.
	Differing []NodeID `json:"differing,omitempty"`

	// Split says that the states of other members differ and no majority agrees, so that none can be named.
	Split bool `json:"split,omitempty"`
}

// PeerStatus is what a leader knows about another member.
type PeerStatus struct {
	ID            NodeID        `json:"id"`
	Match         Index         `json:"match"`       // up to here its log is known to equal the leader's, durably
	Next          Index         `json:"next"`        // the next entry to send to it
	Replicating   bool          `json:"replicating"` // false while the leader looks for the point where the logs agree
	Inflight      int           `json:"inflight"`    // AppendEntries under way
	InflightBytes int           `json:"inflight_bytes"`
	LastContact   time.Duration `json:"last_contact_ns"`   // time since its last answer
	RoundTrip     time.Duration `json:"round_trip_ns"`     // of heartbeats, as a moving average
	Trouble       string        `json:"trouble,omitempty"` // what is wrong with it, in words; empty if nothing is known

	// Snapshot is the snapshot that is being sent to it, or nil.
	Snapshot *SnapshotTransfer `json:"snapshot,omitempty"`
}

// SnapshotTransfer is the progress of a snapshot from a leader to a follower.
type SnapshotTransfer struct {
	Peer           NodeID `json:"peer"`  // the other end
	Index          Index  `json:"index"` // the last entry that it covers
	Done           uint64 `json:"done"`  // bytes
	Total          uint64 `json:"total"` // bytes; 0 if not known yet
	BytesPerSecond int64  `json:"bytes_per_second"`
}

// addReason appends to Reason and Causes, unless reason is empty.
func (s *Status) addReason(cause Cause, reason string) {
	if reason == "" {
		return
	}
	s.Reason = strings.TrimPrefix(s.Reason+"; "+reason, "; ")
	if !s.has(cause) {
		s.Causes = append(s.Causes, cause)
	}
}

func (s *Status) has(cause Cause) bool { return slices.Contains(s.Causes, cause) }

func (s *Status) addf(cause Cause, format string, args ...any) {
	s.addReason(cause, fmt.Sprintf(format, args...))
}

// clone copies what a status may share with the configuration, or with the last status of a stopped node.
func (s Status) clone() Status {
	s.Members, s.Causes, s.OtherCluster = slices.Clone(s.Members), slices.Clone(s.Causes), slices.Clone(s.OtherCluster)
	for i, m := range s.Members {
		s.Members[i].Metadata = slices.Clone(m.Metadata)
	}
	if s.Receiving != nil {
		receiving := *s.Receiving
		s.Receiving = &receiving
	}
	if s.Comparison != nil {
		c := *s.Comparison
		c.Compared, c.Differing = slices.Clone(c.Compared), slices.Clone(c.Differing)
		s.Comparison = &c
	}
	return s
}

// inactive returns the status of a node that takes no part in its cluster.
func (s Status) inactive(cause Cause, reason string) Status {
	s.Role, s.Leader, s.LeaderAddress, s.LeaderSince, s.Peers = Follower, "", "", time.Time{}, nil
	s.Reason, s.Causes = reason, []Cause{cause}
	return s
}
