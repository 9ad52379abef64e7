package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
	"github.com/raft/raft/internal/store/backup"
)

// maxSpoolBytes bounds the memory of a backup.
const maxSpoolBytes = 16 << 20

// backupJob is the [proto.BackupTarget] of a caller of Backup.
type backupJob struct {
	metadata proto.SnapshotMetadata // set before any state is written
	state    *backup.Spool

	// These let the reader wait in its env, and not in the spool.
	unread  atomic.Int64  // bytes that are in the spool, or about to be
	written chan struct{} // holds a token after a Write
	ended   chan struct{} // closed once nothing follows
	ending  sync.Once
}

func (j *backupJob) Begin(m proto.SnapshotMetadata) { j.metadata = m }

func (j *backupJob) Write(state []byte) (int, error) {
	j.unread.Add(int64(len(state))) // first, because a large write waits for the reader
	select {
	case j.written <- struct{}{}:
	default:
	}
	return j.state.Write(state)
}

func (j *backupJob) Abort(err error) {
	j.state.End(err)
	j.ending.Do(func() { close(j.ended) })
}

// End signals the end of the state to its reader. Only io.EOF itself means that the state is complete, so an error
// is wrapped: the state machine may fail with io.EOF too.
func (j *backupJob) End(_ proto.Index, err error) {
	if err == nil {
		j.Abort(io.EOF)
		return
	}
	j.Abort(fmt.Errorf("the state is incomplete: %w", err))
}

// read waits for the next bytes of the state, or for its end.
func (j *backupJob) read(env CallerEnv, p []byte) (int, error) {
	for woken := (<-chan struct{})(nil); j.unread.Load() == 0 && woken != j.ended; {
		woken = env.Wait(NoAlarm, j.written, j.ended, nil)
	}
	size, err := j.state.Read(p)
	j.unread.Add(-int64(size))
	return size, err
}

// Backup writes a backup of the state, and returns its last index. It blocks, and any goroutine may call it.
func (r *Replica) Backup(ctx context.Context, w io.Writer) (proto.Index, error) {
	if ctx.Err() != nil {
		return 0, ContextError(ctx)
	}
	job := &backupJob{written: make(chan struct{}, 1), ended: make(chan struct{})}
	job.state = backup.NewSpool(maxSpoolBytes, func() (backup.File, error) { return r.stagingArea.Load().CreateSpoolFile() })
	defer job.state.Close() // also if w panics
	if !r.Inbox.post(state.BackupRequested{Target: job}) {
		return 0, r.Inbox.ClosedBecause()
	}
	defer r.env.AfterFunc(ctx, func() { job.Abort(ContextError(ctx)) })()
	index, err := r.copyBackup(ctx, w, job)
	if err = errors.Join(err, job.state.Close()); err != nil {
		return 0, fmt.Errorf("raft: node %s cannot write a backup: %w", r.ID(), err)
	}
	return index, nil
}

// BackupCurrent writes a backup that has all acknowledged writes, unless the state may be wrong.
func (r *Replica) BackupCurrent(ctx context.Context, w io.Writer) error {
	if err := r.awaitCurrent(ctx); err != nil {
		return err
	}
	_, err := r.Backup(ctx, w)
	return cmp.Or(err, r.checkSound()) // a comparison may have ended meanwhile
}

// awaitCurrent returns once this node has all acknowledged writes, or an error if its state may be wrong.
func (r *Replica) awaitCurrent(ctx context.Context) error {
	for {
		_, err := r.Read(ctx, proto.ReadOptions{Level: proto.ReadConfirmed})
		if unsound := r.checkSound(); unsound != nil || err == nil || ctx.Err() != nil || errors.Is(err, proto.ErrWitness) {
			return cmp.Or(unsound, err)
		}
		r.Pause(ctx, r.settings.Core.HeartbeatInterval)
	}
}

// checkSound returns an error if a finding bars this node's state from backups.
func (r *Replica) checkSound() error {
	switch found := r.RequestStatus()().Findings(proto.ReadyOptions{}); {
	case !found.Bars(finding.Backups):
		return nil
	case found.Has(finding.Stopped):
		return proto.StoppedError(r.ID(), r.StopCause())
	default:
		return fmt.Errorf("%w: node %s: %w", proto.ErrDiverged, r.ID(), found.Check(finding.Backups))
	}
}

// backupOrigin returns what a backup states about where it comes from.
func (r *Replica) backupOrigin() proto.BackupOrigin {
	s, c := r.RequestStatus()(), &r.settings.Core
	return proto.BackupOrigin{
		Cluster: c.Cluster, Fingerprint: s.Fingerprint, Founding: s.Founding, TaggedFrom: r.sessionNames.Load().From,
		IsHosted: r.share != nil, Group: c.Group, Time: r.env.Date(),
	}
}

// copyBackup writes a backup as its state arrives.
func (r *Replica) copyBackup(ctx context.Context, w io.Writer, job *backupJob) (proto.Index, error) {
	piece := make([]byte, 256<<10)
	size, err := job.read(r.env, piece)
	if err != nil && err != io.EOF {
		return 0, err
	}
	m := job.metadata
	b, failed := backup.NewWriter(w, proto.BackupMetadata{EntryID: m.EntryID, Sessions: m.Sessions, Origin: r.backupOrigin()}.Marshal())
	if failed != nil {
		return 0, failed
	}
	copied := &progress{Index: m.Index, began: r.env.Now()}
	r.backup.Store(copied)
	defer r.backup.CompareAndSwap(copied, nil)
	for ; err == nil; size, err = job.read(r.env, piece) {
		if _, failed := b.Write(piece[:size]); failed != nil {
			return 0, failed
		}
		copied.done.Add(uint64(size))
		if stopped := r.Inbox.ClosedBecause(); stopped != nil {
			return 0, stopped
		}
		if ctx.Err() != nil {
			return 0, ContextError(ctx)
		}
	}
	if err != io.EOF {
		return 0, err
	}
	return m.Index, b.Close()
}
