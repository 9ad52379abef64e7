package raft

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/raft/raft/internal/ops/errcode"
	proto "github.com/raft/raft/internal/proto"
)

// Status is what a node knows about itself and its cluster at one moment.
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
	SnapshotIndex Index    `json:"snapshot_index"` // the last index that the latest snapshot covers, even if that is removed; 0 if there was none
	SnapshotBytes uint64   `json:"snapshot_bytes"` // the size of that snapshot
	DurableIndex  Index    `json:"durable_index"`  // up to here the log is on this node's disk
	Members       []Member `json:"members"`

	// LeaderCommitIndex is the highest index known to be committed, even beyond this node's log. It is 0 until a leader
	// has told it.
	LeaderCommitIndex Index `json:"leader_commit_index,omitempty"`

	// Fingerprint, a hash of the cluster's name and initial members, and Founding, a random number, identify the
	// cluster. Each is empty until known. Two nodes are of different clusters if either is set on both and differs.
	Fingerprint string `json:"fingerprint,omitempty"`
	Founding    string `json:"founding,omitempty"`

	// OtherCluster lists the nodes in Config.Peers, and on a leader the members, that belong to another cluster.
	OtherCluster []NodeID `json:"other_cluster,omitempty"`

	// LeaderSince is since when this node has known Leader in this term, without a break.
	LeaderSince time.Time `json:"leader_since,omitzero"`

	// LeaderContact is when this node last heard from a leader or, on a leader, from a majority. It is zero before the
	// first contact.
	LeaderContact time.Time `json:"leader_contact,omitzero"`

	// Asleep says that the node's group on a [Host] is idle. Host heartbeats then count as contact.
	Asleep bool `json:"asleep,omitempty"`

	// ApplicationVersion is that of the node's Config.
	ApplicationVersion string `json:"application_version,omitempty"`

	// ConfigurationIndex is the entry that contains Members. While CommitIndex is lower, it may be rolled back.
	ConfigurationIndex Index `json:"configuration_index"`

	// Joint says that a change of several voters is under way, and needs majorities of both the old and the new voters.
	// A new learner may then still count as a voter.
	Joint bool `json:"joint,omitempty"`

	Peers []PeerStatus `json:"peers,omitempty"` // on a leader: the other members, and for a while removed ones

	// Receiving is the snapshot that a leader is sending to this node, or nil.
	Receiving *SnapshotTransfer `json:"receiving,omitempty"`

	// Restoring is the snapshot that the state machine is reading, or nil.
	Restoring *SnapshotTransfer `json:"restoring,omitempty"`

	// Backup is the latest running call of [Node.Backup], or nil.
	Backup *SnapshotTransfer `json:"backup,omitempty"`

	// Scrub is the last scrub since the start, or nil.
	Scrub *ScrubStatus `json:"scrub,omitempty"`

	// Repairs counts how often the node has set damaged data aside since its start, see Config.Repair.
	Repairs uint64 `json:"repairs,omitempty"`

	// LastRepair is when it last did.
	LastRepair time.Time `json:"last_repair,omitzero"`

	// Comparison is the last comparison of states, or nil.
	Comparison *Comparison `json:"comparison,omitempty"`

	// DiskFreeBytes and DiskBytes describe the volume of DataDir. Both are 0 if not known, as with Config.Storage.
	DiskFreeBytes uint64 `json:"disk_free_bytes,omitempty"`
	DiskBytes     uint64 `json:"disk_bytes,omitempty"`

	// RetainedFrom is the index of the last [Node.RetainLog]. RetentionLost says that the member has dropped that
	// entry, and retains nothing until the next call. A new member that lacks what its leader retained shows both.
	RetainedFrom  Index `json:"retained_from,omitempty"`
	RetentionLost bool  `json:"retention_lost,omitempty"`

	// WitnessBytes is how much of Config.WitnessBytes a witness uses.
	WitnessBytes uint64 `json:"witness_bytes,omitempty"`

	// OneCopySince is since when this node has seen [CauseOneCopy]. Only the leader sees that a data member is silent.
	OneCopySince time.Time `json:"one_copy_since,omitzero"`

	// Refused counts the refused requests since the start: malformed ones, and those for another cluster, node or
	// incarnation.
	Refused uint64 `json:"refused"`

	// Reason says in words why the node has no leader, makes no progress or takes no part. It is empty if nothing is
	// wrong.
	Reason string `json:"reason,omitempty"`

	// Causes says the same as Reason in codes, each at most once.
	Causes []Cause `json:"causes,omitempty"`
}

// Cause is a code for a part of Status.Reason. Codes keep their meaning, and later releases may add some.
type Cause = proto.Cause

// The causes. Under load CauseUncommitted and CauseUnapplied are normal, as long as the indexes advance.
const (
	CauseStarting       Cause = proto.CauseStarting       // the node does not serve yet
	CauseStopped        Cause = proto.CauseStopped        // see Node.Err
	CauseRepairing      Cause = proto.CauseRepairing      // it has given up damaged data, and has not rejoined yet
	CauseNoLeader       Cause = proto.CauseNoLeader       // it knows no leader
	CauseVoteUnanswered Cause = proto.CauseVoteUnanswered // a voter has not answered its request for a vote
	CauseVoteRefused    Cause = proto.CauseVoteRefused    // a voter has refused it a vote
	CauseMajorityLost   Cause = proto.CauseMajorityLost   // too many voters have lost their data, see RecoverCluster
	CauseNotMember      Cause = proto.CauseNotMember      // it waits to be added, or was removed
	CauseNotAdmitted    Cause = proto.CauseNotAdmitted    // its last request to join or to be repaired has failed
	CauseDiskStalled    Cause = proto.CauseDiskStalled    // a write has taken an election timeout, or waits for a file descriptor
	CauseDiskFull       Cause = proto.CauseDiskFull       // it lacks disk space for commands, or it leads and no majority has space
	CauseUncommitted    Cause = proto.CauseUncommitted    // entries of this leader wait for a majority
	CauseUnapplied      Cause = proto.CauseUnapplied      // committed entries wait for the state machine
	CauseRestoring      Cause = proto.CauseRestoring      // a snapshot is replacing its log or its state, or it is checking a backup
	CauseSnapshotFailed Cause = proto.CauseSnapshotFailed // a snapshot could not be taken, stored or opened
	CausePeerRefused    Cause = proto.CausePeerRefused    // a member belongs to another cluster, or has another incarnation
	CauseStatesDiffer   Cause = proto.CauseStatesDiffer   // see Status.Comparison
	CauseApplyStalled   Cause = proto.CauseApplyStalled   // as CauseUnapplied, without progress for 20 s by default (40 election timeouts)
	CauseCatchingUp     Cause = proto.CauseCatchingUp     // it has not applied all that was committed when it started
	CauseNotVoting      Cause = proto.CauseNotVoting      // it is meant to vote, and does not yet
	CauseOtherCluster   Cause = proto.CauseOtherCluster   // see Status.OtherCluster
	CauseCutOff         Cause = proto.CauseCutOff         // it cannot call its leader, a majority, or a voter that others can call
	CauseLogBehind      Cause = proto.CauseLogBehind      // its log lacks committed entries, and gets none
	CauseCannotCommit   Cause = proto.CauseCannotCommit   // it votes, but its disk is full, and the others commit without it
	CauseOneCopy        Cause = proto.CauseOneCopy        // the cluster has a witness, and only one data member votes and keeps up
	CauseDiverged       Cause = proto.CauseDiverged       // its own state has differed or may have, and has not agreed since; see ErrDiverged
	CauseNoCommit       Cause = proto.CauseNoCommit       // its leader has committed no entry of its own term, so reads wait
)

// ScrubStatus is the result of a scrub, see Config.ScrubInterval.
type ScrubStatus struct {
	Ended time.Time `json:"ended"`
	Bytes uint64    `json:"bytes"`           // how many it read
	Found string    `json:"found,omitempty"` // the first damage, or why a file could not be checked; empty if all is well
}

// Comparison is the result of a comparison of the members' states, see [ChecksumStateMachine].
type Comparison struct {
	Index    Index    `json:"index"`           // the last entry that the states reflect
	Checksum uint64   `json:"checksum,string"` // of this node's state
	Compared []NodeID `json:"compared"`        // the members whose checksums this node knows, including itself

	// Differing lists the members whose state is not that of a majority of the voters. Each stays listed until it
	// agrees, changes its ApplicationVersion or is removed. After a restart only Index and Differing are set at first.
	Differing []NodeID `json:"differing,omitempty"`

	// Split says that states differ and no majority agrees, so no member can be named as wrong.
	Split bool `json:"split,omitempty"`
}

// PeerStatus is what a leader knows about another member.
type PeerStatus struct {
	ID            NodeID            `json:"id"`
	Match         Index             `json:"match"`              // up to here its log is durable and equals the leader's
	Next          Index             `json:"next"`               // the next entry to send
	Replicating   bool              `json:"replicating"`        // false while the leader looks for where the logs agree
	Inflight      int               `json:"inflight"`           // unanswered AppendEntries
	InflightBytes int               `json:"inflight_bytes"`     // the size of their entries
	LastContact   time.Duration     `json:"last_contact_ns"`    // the time since its last answer
	RoundTrip     time.Duration     `json:"round_trip_ns"`      // of heartbeats, as a moving average
	Trouble       string            `json:"trouble,omitempty"`  // what is wrong with it, if anything is known
	Snapshot      *SnapshotTransfer `json:"snapshot,omitempty"` // being sent to it, or nil

	// WaitsFor says what a member that needs a snapshot waits for: "turn" (other transfers), "state" (the leader's
	// state machine or disk), "rate_limit", "receiver" (the link, or the member's disk) or "restore" (the member's
	// state machine). Later releases may add values.
	WaitsFor string `json:"waits_for,omitempty"`
}

// SnapshotTransfer is the progress of a snapshot that is being sent, restored or backed up.
type SnapshotTransfer struct {
	Peer           NodeID `json:"peer"`             // the other end; empty for a restore or a backup
	Index          Index  `json:"index"`            // the last entry that the snapshot covers
	Done           uint64 `json:"done"`             // bytes so far
	Total          uint64 `json:"total"`            // bytes in all; 0 if not known yet
	BytesPerSecond int64  `json:"bytes_per_second"` // the average since the start
}

// Status returns a copy of what the node knows. It never waits for a disk or a peer.
func (n *Node) Status() Status { return publicStatus(n.engine.Status()) }

// ReadyOptions adjust [Status.Readiness]. The zero value suits a readiness probe.
type ReadyOptions struct {
	// MaxLag is how many committed entries a ready node may have yet to apply. 0 means 10,000, and that the node has
	// applied everything that was committed when it started.
	MaxLag uint64

	// WithoutLeader omits the checks "member", "voter" and "leader". It suits nodes that serve stale reads, and is
	// unsafe for a rolling update.
	WithoutLeader bool
}

// Check is one condition of [Readiness].
type Check struct {
	Name    string `json:"name"`
	Failure string `json:"failure,omitempty"` // what is wrong; empty if the check passes
}

// Readiness says whether a member can serve. It can if all checks pass.
type Readiness []Check

// Err returns nil if all checks pass, and otherwise an error that says what is wrong.
func (r Readiness) Err() error {
	checks := make(proto.Readiness, len(r))
	for i, c := range r {
		checks[i] = proto.Check(c)
	}
	return checks.Err()
}

// Readiness reports whether the node can serve. Once it can, a rolling update may continue with the next member.
// Readiness uses only s, so s may come from another node. Later releases may add checks.
//
//	node      the node is running, and is not in the middle of a repair
//	disk      its disk responds, and has space for the committed entries
//	snapshot  no snapshot is replacing its state
//	applied   its state machine makes progress, and is near the leader's commit index
//	state     its state has not diverged from the majority's
//	member    it is a member
//	voter     it votes, if it is meant to, and has disk space for commands if the others have
//	leader    it hears from a leader that commits, and can call it, and enough voters to do without it
func (s Status) Readiness(options ReadyOptions) Readiness {
	return readinessOf(s.internal().Readiness(proto.ReadyOptions(options)))
}

func readinessOf(checks proto.Readiness) Readiness {
	r := make(Readiness, len(checks))
	for i, c := range checks {
		r[i] = Check(c)
	}
	return r
}

// MemberStatus is the status of one member, or why it is not known.
type MemberStatus struct {
	Member Member
	Status Status // zero if Err is set
	Err    error  // why the member did not answer; JSON has its text as "error", and a "code"
}

type memberStatusJSON struct {
	Member Member `json:"member"`
	Status Status `json:"status,omitzero"`
	errcode.Body
}

// MarshalJSON returns an object with "member", and either "status" or "error" and "code".
func (m MemberStatus) MarshalJSON() ([]byte, error) {
	return json.Marshal(memberStatusJSON{m.Member, m.Status, errcode.BodyOf(m.Err)})
}

// UnmarshalJSON reads what MarshalJSON wrote. Err keeps its text, and the sentinel that its code stands for.
func (m *MemberStatus) UnmarshalJSON(data []byte) error {
	var j memberStatusJSON
	if err := json.Unmarshal(data, &j); err != nil {
		return err
	}
	*m = MemberStatus{Member: j.Member, Status: j.Status, Err: j.Err()}
	return nil
}

// ClusterStatus asks all members that this node knows for their status, even without a leader. The result is sorted by
// ID. Each member has 1 s by default (2 election timeouts) to answer. The error of a member that runs without its
// data matches [ErrNoData].
func (n *Node) ClusterStatus(ctx context.Context) []MemberStatus {
	ctx, cancel := context.WithTimeout(ctx, 2*n.config.ElectionTimeout)
	defer cancel()
	own := n.Status()
	all := make([]MemberStatus, len(own.Members))
	var group sync.WaitGroup
	for i, m := range own.Members {
		all[i].Member = m
		if m.ID == own.ID {
			all[i].Status = own
		} else {
			group.Go(func() { all[i].Status, all[i].Err = n.statusOf(ctx, m.ID) })
		}
	}
	group.Wait()
	return all
}

func (n *Node) statusOf(ctx context.Context, id NodeID) (s Status, err error) {
	header := n.replica.Header()
	header.To, header.Disk = id, 0
	if header.From == "" {
		return s, proto.StoppedError(n.config.ID, proto.ErrRepairing)
	}
	answer, err := n.transport.Call(ctx, id, &ForwardRequest{Header: header, Kind: ForwardStatus})
	if errors.Is(err, ErrOtherDisk) { // the request names no incarnation, so the peer has none that counts
		err = proto.WithSentinel(err, ErrNoData)
	}
	if err != nil {
		return s, err
	}
	result, err := proto.ForwardedOutcome(answer.(*ForwardResponse), id)
	if err != nil {
		return s, err
	}
	if err := json.Unmarshal(result.Response, &s); err != nil {
		return Status{}, fmt.Errorf("%w: status of %s: %w", ErrInvalidMessage, id, err)
	}
	return s, nil
}
