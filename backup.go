package raft

import (
	"context"
	"io"

	"github.com/raft/raft/internal/engine"
	"github.com/raft/raft/internal/recovery"
)

// Backup writes a consistent copy of the state to w: everything that this node has applied when Backup is called,
// perhaps more, with the sessions of clients. It returns the last index that the copy has. It works on any member, also
// without a leader, and reads only from this one. [RestoreBackup] makes a new cluster of it, and [Node.Restore]
// gives it to a running one. On a node that has applied nothing yet, it waits.
//
// A slow w holds up neither snapshots nor the node. What it has not taken yet is kept in memory, up to 16 MiB, and
// from then on in a file beside the snapshots, which needs at most as much space as the state. Backup fails if that
// file would take the room that the log and the next snapshot need. Status shows the progress.
// A node has one such file. While it is in use, another backup fails with [ErrOverloaded] after it has waited five seconds
// in all for its w.
//
// Backup ends with ctx and with the node, but it does not interrupt a call of w.Write. After an error what w has received
// is no backup, which RestoreBackup notices. If the node stops, the error matches [ErrStopped]. If the node restores the
// snapshot of a leader meanwhile, call Backup again.
func (n *Node) Backup(ctx context.Context, w io.Writer) (Index, error) {
	return n.engine.Backup(ctx, w)
}

// Restore replaces the state of the running cluster by that of a backup. Call it on the leader. It returns the index
// of the new state, once this node has that and the cluster takes commands again. The index exceeds both the log's and
// the backup's. The members and the fingerprint stay, a new term begins, and all sessions end, also those in the backup.
//
// backup is read as by [RestoreBackup], to a file beside the snapshots. Then commands wait, and changes of the members fail
// with [ErrChangeInProgress]. The jobs of [Node.WhileLeading] end, except one that makes this call. The state machine of
// this node tries the new state, and gets its own back, while reads on this node wait. Then the state goes through the log
// to all members, which switch to it together. Either all do or none, whatever crashes. Commands that have waited are
// applied to the new state.
//
// An error that matches [ErrNotAccepted] says that the state has not changed. It also matches the cause:
// [ErrNotLeader], [ErrCorrupt] for a damaged backup, [ErrChangeInProgress], [ErrDiskFull], the error of the state machine, that of ctx,
// or [ErrUnsupported] until every member has said that it understands restores and has this node's Config.ApplicationVersion.
// Any other error is an [*OutcomeUnknownError], whose index and term [Node.Resolve] accepts.
//
// Restore does not interrupt a call of backup.Read. The end of a job of [Node.WhileLeading] on this node does not end the call.
func (n *Node) Restore(ctx context.Context, backup io.Reader) (Index, error) {
	return n.engine.Restore(ctx, backup)
}

// WriteBackup writes a backup of any state to w, without a node. It streams state, which must yield what the state
// machine restores from. A cluster that is restored from the backup has no sessions, and its indexes go on above
// last.Index. For [RestoreBackup], the index that a [DurableStateMachine] finds in the state must not exceed last.Index.
//
// last.Index is 1 to 2^47, and last.Term is 1 to 2^48-2^32-1. For a state that comes from no log, pass 1 for both.
//
// An error of w or of state is wrapped. What w has received by then is no backup, which [RestoreBackup] notices.
func WriteBackup(w io.Writer, last EntryID, state io.Reader) error {
	return recovery.WriteBackup(w, last, state)
}

// RestoreBackup makes dataDir the directory of a new cluster from what [Node.Backup] has written. member is its only
// member, and starts with the state of the backup. The old members are forgotten, so member may have any ID, and the cluster
// has a new fingerprint. Start the node with this directory, the same ID, and Peers that name just itself. It leads at once.
// Then add others, from empty directories and with Config.Join. The sessions in the backup continue. Others get
// [ErrSessionExpired], also those of another restore of the same backup.
//
// r is read up to the end of the backup. It may also be compressed with gzip, or be a file of a node's snapshots. Then
// it is read and checked to its own end.
//
// dataDir must be missing or empty, apart from what a system keeps there, such as lost+found. It stays the same
// directory, so it may be a mount point. After an error it is as before. After a crash no node starts on it, until
// RestoreBackup is called again.
//
// dataDir cannot be a group of a [Host]: restore elsewhere, and call [AdoptDataDir]. A missing directory with a path
// such as data/groups/7 counts as a group, even if there is no host yet. For a plain node there, create it first.
//
// The error matches [ErrCorrupt] if the backup is damaged or cut off. It matches
// [ErrUnsupported] if a later version of this library wrote it or it is packed in another way, [fs.ErrExist] if
// dataDir has files or is among the groups of a host, and [ErrDataDirInUse] during another restore.
func RestoreBackup(r io.Reader, dataDir string, member Member) error {
	return recovery.RestoreDataDir(r, dataDir, member, engine.RandomOdd)
}

// InspectBackup reads and checks a whole backup. It returns the last entry that the backup covers, and the
// size of its state. Its input and its errors are those of [RestoreBackup].
func InspectBackup(r io.Reader) (last EntryID, stateBytes int64, err error) {
	return recovery.CheckBackup(r)
}
