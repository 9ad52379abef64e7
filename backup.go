package raft

import (
	"context"
	"io"
	"time"

	"github.com/raft/raft/internal/engine"
	"github.com/raft/raft/internal/ops/hooks"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
)

// Backup writes a consistent copy of the state to w, and returns the last index that the copy covers. The copy has
// at least everything that this node had applied when Backup was called, and includes the client sessions.
// [RestoreBackup] makes a new cluster from a backup, and [Node.Restore] loads one into a running cluster.
//
// Backup works on any member, even without a leader, and reads only from this node. If the node has applied
// nothing yet, or is streaming a [DurableStateMachine] to a follower, Backup waits. Status shows the progress. A member
// that has diverged gives its state too, so that you can examine it. To rule that out, call [Node.ReadIndex] first.
//
// A slow w blocks neither snapshots nor the node. Up to 16 MiB that w has not accepted yet are kept in memory. The
// rest goes to a temporary file beside the snapshots, which is at most as large as the state. Backup fails if that
// file would take disk space that the log and the next snapshot need. A node has only one such file. While it is
// in use, a second backup fails with [ErrOverloaded] once it has waited a total of five seconds for its own w.
//
// Backup returns when ctx ends or the node stops, but it does not interrupt a call of w.Write. If the node stops,
// the error matches [ErrStopped]. Backup also fails if the node restores a leader's snapshot meanwhile: call it
// again. After any error, what w has received is not a valid backup, and RestoreBackup refuses it.
func (n *Node) Backup(ctx context.Context, w io.Writer) (Index, error) {
	return n.replica.Backup(ctx, w)
}

// Restore replaces the state of the running cluster with that of a backup. Call it on the leader. It returns the
// index of the new state, once this node has that state and the cluster accepts commands again. The index is
// higher than the last index of both the log and the backup. The members and the fingerprint stay the same, and a
// new term begins. All sessions end, including those in the backup.
//
// The state machine must implement [BackupChecker]. Otherwise Restore fails at once, without reading backup.
//
// A restore has these steps:
//
//   - The node copies backup to a file beside the snapshots. It accepts the same input as [RestoreBackup].
//   - It gives up a snapshot that it is writing, and waits for the backups that it is taking.
//   - From then on commands wait, and membership changes fail with [ErrChangeInProgress].
//   - This node's state machine checks the backup. Its state stays as it is, and reads go on.
//   - The new state goes through the log to all members, which switch to it together. Either all members switch or
//     none does, whatever crashes. Commands that have waited are applied to the new state.
//
// An error that matches [ErrNotAccepted] means that the state has not changed. It also matches the cause:
// [ErrNotLeader], [ErrCorrupt] for a damaged backup, [ErrChangeInProgress], [ErrDiskFull], the error of the state
// machine, the error of ctx, or [ErrUnsupported]. The cause is ErrUnsupported without a BackupChecker, and until every
// member has reported that it has this node's Config.ApplicationVersion. Any other error is an
// [*OutcomeUnknownError]: pass its index and term to [Node.Resolve].
//
// Restore does not interrupt a call of backup.Read. If ctx belongs to a job of [Node.WhileLeading] on this node,
// the end of that job does not cancel the call.
func (n *Node) Restore(ctx context.Context, backup io.Reader) (Index, error) {
	ctx, release := n.engine.OutlastJobs(ctx)
	defer release()
	return n.replica.Restore(ctx, backup, recovery.StageBackup)
}

func init() {
	hooks.ExpectRestores = func(nodeOrHost any) {
		switch s := nodeOrHost.(type) {
		case *Node:
			s.engine.ExpectRestores()
		case *Host:
			s.engine.ExpectRestores()
		}
	}
}

// WriteBackup writes a backup of any state to w, without a node. state must yield the bytes that the state machine
// restores from, and is read as a stream. A cluster that is restored from the backup has no sessions, and its
// indexes continue 2^40 above last.Index. For [RestoreBackup], the index that a [DurableStateMachine] finds in the
// state must not exceed last.Index.
//
// last.Index is 1 to 2^47, and last.Term is 1 to 2^48-2^32-1. For a state that does not come from a log, pass 1
// for both.
//
// An error of w or of state is returned wrapped. What w has received by then is not a valid backup, and
// [RestoreBackup] refuses it.
func WriteBackup(w io.Writer, last EntryID, state io.Reader) error {
	return recovery.WriteBackup(w, last, state)
}

// RestoreBackup creates a new cluster in dataDir from a backup that [Node.Backup] has written. member is the
// cluster's only member, and starts with the state of the backup. The old members are forgotten, so member may
// have any ID, and the cluster has a new fingerprint. Its indexes continue 2^40 above the backup's, so none is that of a
// lost command. The sessions in the backup continue. Any other session gets [ErrSessionExpired], even one that was
// opened after another restore of the same backup.
//
// Start the node with this directory, the ID of member, and Peers that list only the node itself. It leads at
// once. Then add the other nodes, with empty directories and Config.Join.
//
// r is read up to the end of the backup. r may also yield a backup that is compressed with gzip, or one of a
// node's snapshot files. In these two cases r is read and checked up to its own end.
//
// dataDir must be missing or empty, apart from what the system keeps there, such as lost+found. The directory is
// filled and not replaced, so it may be a mount point. After an error it is as before. After a crash no node
// starts on it until RestoreBackup is called again.
//
// dataDir cannot be a group of a [Host]: use [RestoreHost]. A missing
// directory with a path such as data/groups/7 counts as a group, even if there is no host yet. To use such a path
// for a plain node, create the directory first.
//
// The error matches
//   - [ErrCorrupt] if the backup is damaged or truncated;
//   - [ErrUnsupported] if a later version of this library wrote it, if it is compressed or archived in a format
//     other than gzip, or if it is a text such as base64 or JSON;
//   - [fs.ErrExist] if dataDir has files or is among the groups of a host;
//   - [ErrInvalidChange] if member is invalid, or the backup ends beyond entry 3*2^46;
//   - [ErrDataDirInUse] while another restore uses dataDir.
func RestoreBackup(r io.Reader, dataDir string, member Member) error {
	return recovery.RestoreDataDir(r, dataDir, proto.Member(member), engine.RandomOdd)
}

// InspectBackup reads and checks a whole backup. It returns the last entry that the backup covers, and the
// size of its state. Its input and its errors are those of [RestoreBackup].
func InspectBackup(r io.Reader) (last EntryID, stateBytes int64, err error) {
	info, err := DescribeBackup(r)
	return EntryID{Index: info.Index, Term: info.Term}, info.StateBytes, err
}

// BackupInfo says what a backup covers, and where it is from.
type BackupInfo struct {
	Index      Index  `json:"index"` // the last entry that it covers
	Term       Term   `json:"term"`
	StateBytes int64  `json:"state_bytes"`
	Checksum   uint32 `json:"checksum"` // the CRC-32C of its state

	// The rest may be zero for a snapshot file, and for a backup from WriteBackup, SalvageBackup or a release up to 0.3.0.
	Group       *GroupID  `json:"group,omitempty"`       // nil unless it is from a Host
	Cluster     string    `json:"cluster,omitempty"`     // Config.Cluster
	Fingerprint string    `json:"fingerprint,omitempty"` // as in Status
	Founding    string    `json:"founding,omitempty"`    // as in Status; empty if version 0.4.0 wrote it
	Time        time.Time `json:"time,omitzero"`         // when it was taken
}

// DescribeBackup is [InspectBackup], and also says where the backup is from. [Node.Restore] and [RestoreBackup] accept a
// backup of any group and cluster, so check that with this function first.
func DescribeBackup(r io.Reader) (BackupInfo, error) { return ReadBackup(r, io.Discard) }

// ReadBackup is [DescribeBackup], and also writes the state in the backup to state, as the state machine has written it.
// [Node.Commands] from the index of the backup plus 1 continues that state. After an error, what state has received is of no use.
func ReadBackup(r io.Reader, state io.Writer) (BackupInfo, error) {
	info, err := recovery.CopyState(r, state)
	return BackupInfo(info), err
}
