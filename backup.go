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

// Backup writes a consistent copy of the state and the sessions to w, for [RestoreBackup] or [Node.Restore], and
// returns the last index that it covers. The copy has at least what this node had applied before the call. Backup works
// even without a leader, and on a diverged member. To rule out an old or diverged state, call [Node.ReadIndex] first.
// Backup waits if nothing is applied yet, or while a [DurableStateMachine] is streamed to a follower.
//
// A slow w does not block the node. Beyond 16 MiB the data waits in a temporary file, and Backup fails if that needs
// the disk space of the log. A second backup that needs the file fails with [ErrOverloaded] after five seconds. Backup
// also fails if the node stops or restores a snapshot. It does not interrupt w.Write. After any error, w holds no valid
// backup.
func (n *Node) Backup(ctx context.Context, w io.Writer) (Index, error) {
	return n.replica.Backup(ctx, w)
}

// Restore replaces the state of the running cluster with a backup, in any form that [RestoreBackup] accepts. Call it on
// the leader. It returns the index of the new state, which is higher than any in the log or the backup. Either all
// members switch or none does, whatever crashes. Members and fingerprint stay, a new term begins, and all sessions end.
//
// Meanwhile membership changes fail, and commands wait and are then applied to the new state. Restore needs disk space
// for a copy of the backup. It does not interrupt backup.Read, and the end of a job of [Node.WhileLeading] does not
// cancel it.
//
// An error that matches [ErrNotAccepted] means that the state has not changed. It also matches the cause:
// [ErrNotLeader], [ErrCorrupt], [ErrChangeInProgress], [ErrDiskFull], the error of the state machine or of ctx, or
// [ErrUnsupported]. That last one means that the state machine is no [BackupChecker], that the cluster has a witness,
// or that not all members have reported the same Config.ApplicationVersion. Any other error is an
// [*OutcomeUnknownError], for [Node.Resolve].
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

// WriteBackup writes a backup without a node. state must yield the bytes that the state machine restores from.
// last.Index is 1 to 2^47, and last.Term is 1 to 2^48-2^32-1. For a state that does not come from a log, pass 1 for
// both. The index in the state of a [DurableStateMachine] must not exceed last.Index. After an error, w holds no valid
// backup.
func WriteBackup(w io.Writer, last EntryID, state io.Reader) error {
	return recovery.WriteBackup(w, last, state)
}

// RestoreBackup creates a new cluster in dataDir from a backup, which may be compressed with gzip, or from a snapshot
// file. member is the only member, and may have any ID. Start it with Peers that list only itself, and then add the
// other nodes, with empty directories.
//
// The cluster has a new fingerprint, and its indexes continue 2^40 above the backup's. Only the sessions in the backup
// continue.
//
// dataDir must be missing or empty, and may be a mount point. After an error it is as before. After a crash, repeat the
// call. For a [Host], use [RestoreHost]. The error matches
//   - [ErrCorrupt] if the backup is damaged or truncated;
//   - [ErrUnsupported] if it has another format, or is from a later release;
//   - [fs.ErrExist] if dataDir has files, or is missing and has the path of a group, such as data/groups/7;
//   - [ErrInvalidChange] if member is invalid, or the backup ends beyond entry 3*2^46;
//   - [ErrDataDirInUse] while another restore uses dataDir.
func RestoreBackup(r io.Reader, dataDir string, member Member) error {
	return recovery.RestoreDataDir(r, dataDir, proto.Member(member), engine.RandomOdd)
}

// InspectBackup is [DescribeBackup] for a caller that needs only the last entry and the size of the state.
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

	// The rest may be zero for a snapshot file, and for a backup from WriteBackup, SalvageBackup or a release before 0.4.0.
	Group       *GroupID  `json:"group,omitempty"`       // nil unless it is from a Host
	Cluster     string    `json:"cluster,omitempty"`     // Config.Cluster
	Fingerprint string    `json:"fingerprint,omitempty"` // as in Status
	Founding    string    `json:"founding,omitempty"`    // as in Status; empty if version 0.4.0 wrote it
	Time        time.Time `json:"time,omitzero"`         // when it was taken
}

// DescribeBackup reads and checks a whole backup, with the input and errors of [RestoreBackup]. Restores accept a
// backup of any group and cluster, so check its origin with this function first.
func DescribeBackup(r io.Reader) (BackupInfo, error) { return ReadBackup(r, io.Discard) }

// ReadBackup is [DescribeBackup], and also writes the bytes of the state machine to state. [Node.Commands] continues
// them from the backup's index plus 1. After an error, discard what state has received.
func ReadBackup(r io.Reader, state io.Writer) (BackupInfo, error) {
	info, err := recovery.CopyState(r, state)
	return BackupInfo(info), err
}
