package engine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"go.uber.org/zap"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/backup"
)

// Backup is raft.Node.Backup.
func (n *Node) Backup(ctx context.Context, w io.Writer) (proto.Index, error) {
	if ctx.Err() != nil {
		return 0, replica.ContextError(ctx)
	}
	job := replica.NewBackupJob(func() (backup.File, error) { return store.SnapshotsOf(n.storage).CreateSpoolFile() })
	defer job.Close() // also if w panics
	if err := n.Replica.BeginBackup(job); err != nil {
		return 0, err
	}
	stop := context.AfterFunc(ctx, func() { job.Abort(replica.ContextError(ctx)) })
	defer stop()
	index, err := n.Replica.CopyBackup(ctx, w, job, n.backupOrigin)
	if err = errors.Join(err, job.Close()); err != nil {
		return 0, fmt.Errorf("raft: node %s cannot write a backup: %w", n.settings.ID, err)
	}
	return index, nil
}

func (n *Node) backupOrigin() proto.BackupOrigin {
	s := n.Status()
	names, _ := n.Replica.SessionNames()
	o := proto.BackupOrigin{Cluster: n.settings.Cluster, Fingerprint: s.Fingerprint, Founding: s.Founding, TaggedFrom: names.From, Time: time.Now()}
	if home, isHosted := n.home.(*hostedHome); isHosted {
		o.IsHosted, o.Group = true, home.tenant.Group
	}
	return o
}

// Restore is raft.Node.Restore.
func (n *Node) Restore(ctx context.Context, backup io.Reader) (proto.Index, error) {
	if ctx.Err() != nil {
		return 0, proto.NotRestoredError(replica.ContextError(ctx))
	}
	ctx, release := n.OutlastJobs(ctx)
	defer release()
	if err := n.Replica.CheckRestore(ctx); err != nil { // first, so that backup stays unread for another node
		return 0, proto.NotRestoredError(err)
	}
	state, m, err := n.stage(ctx, backup)
	if err != nil {
		return 0, proto.NotRestoredError(err)
	}
	defer state.Close() // the next start removes what remains
	last := m.Index
	if own := n.backupOrigin(); m.Origin.Fingerprint != own.Fingerprint || m.Origin.Founding != own.Founding {
		// It may be of another cluster that has gone on, and this log does not show how far. The recovery of a member that has
		// missed this restore must jump further.
		last += proto.GapIndexes / 2
	}
	return n.Replica.Restore(ctx, state, last)
}

// ExpectRestores warns if the node would refuse each restore. An operator should not learn that in an emergency.
func (n *Node) ExpectRestores() {
	if n.Replica.LacksChecker() {
		n.log.Warn("refuse all restores", zap.String("because", "admin.Options.AllowRestore is set, but "+replica.NoChecker))
	}
}

// ExpectRestores is [Node.ExpectRestores] for the present and all later replicas. One warning stands for all.
func (h *Host) ExpectRestores() {
	h.expectsRestores.Store(true)
	for _, home := range h.sortedHomes() {
		h.warnOfNoChecker(home.node)
	}
}

func (h *Host) warnOfNoChecker(n *Node) {
	if n.Replica.LacksChecker() && h.expectsRestores.Swap(false) {
		n.ExpectRestores()
	}
}

func (n *Node) stage(ctx context.Context, backup io.Reader) (*store.StagedState, proto.BackupMetadata, error) {
	defer n.Replica.BeginStaging()()
	return recovery.StageBackup(backup, func(state io.Reader) (*store.StagedState, error) { return n.Replica.Stage(ctx, state) })
}
