package raft

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/raft/raft/internal/backup"
)

// Backup writes a consistent copy of the state to w: everything that this node has applied when Backup is called,
// perhaps more, with the sessions of clients. It returns the last index that the copy has. It works on any member, also
// without a leader, and reads only from this one. [RestoreBackup] makes a new cluster of it.
// On a node that has applied nothing yet, it waits.
//
// A slow w holds up neither snapshots nor the node. What it has not taken yet is kept in memory, up to 16 MiB, and
// from then on in a file beside the snapshots, which needs at most as much space as the state. Status shows the progress.
// A node has one such file. While it is in use, another backup fails with [ErrOverloaded] after it has waited five seconds
// in all for its w.
//
// Backup ends with ctx and with the node, but it does not interrupt a call of w.Write. After an error what w has received
// is no backup, which RestoreBackup notices. If the node stops, the error matches [ErrStopped]. If the node restores the
// snapshot of a leader meanwhile, call Backup again.
func (n *Node) Backup(ctx context.Context, w io.Writer) (Index, error) {
	if ctx.Err() != nil {
		return 0, contextError(ctx)
	}
	job := newBackupJob(func() (backup.File, error) { return n.storage.Snapshots().createSpoolFile() })
	defer job.close() // also if w panics
	if err := n.replica.beginBackup(job); err != nil {
		return 0, err
	}
	stop := context.AfterFunc(ctx, func() { job.abort(contextError(ctx)) })
	defer stop()
	index, err := n.replica.copyBackup(ctx, w, job)
	if err = errors.Join(err, job.close()); err != nil {
		return 0, fmt.Errorf("raft: node %s cannot write a backup: %w", n.config.ID, err)
	}
	return index, nil
}
