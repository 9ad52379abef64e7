package raft

import (
	"context"
	"io"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store"
)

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
	if ctx.Err() != nil {
		return 0, proto.NotRestoredError(replica.ContextError(ctx))
	}
	ctx, release := outlastJobs(ctx, n)
	defer release()
	checked := newOutcomes()
	cancel := n.replica.CheckRestore(checked.send) // first, so that backup stays unread for another node
	if _, err := checked.await(ctx, func() { cancel(ctx.Err()) }); err != nil {
		return 0, proto.NotRestoredError(err)
	}
	state, last, err := recovery.StageBackup(backup, func(state io.Reader) (*store.StagedState, error) { return n.replica.Stage(ctx, state) })
	if err != nil {
		return 0, proto.NotRestoredError(err)
	}
	defer state.Close() // the next start removes what remains
	defer n.interruptJobs(ctx)()
	ended := newOutcomes()
	cancel = n.replica.Restore(state, last.Index, ended.send)
	defer context.AfterFunc(ctx, func() { cancel(replica.ContextError(ctx)) })()
	outcome := <-ended // only the loop knows whether the restore may still happen
	return outcome.index, outcome.err
}
