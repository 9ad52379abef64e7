package raft

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/backup"
)

// maxSpoolBytes bounds the memory of a backup.
const maxSpoolBytes = 16 << 20

// backupJob is the [backupTarget] of a caller of Backup.
type backupJob struct {
	begun chan SnapshotMetadata // receives what belongs to the state, before that
	state *backup.Spool
}

// newBackupJob returns a job that keeps what exceeds maxSpoolBytes in a file.
func newBackupJob(createFile func() (backup.File, error)) *backupJob {
	return &backupJob{begun: make(chan SnapshotMetadata, 1), state: backup.NewSpool(maxSpoolBytes, createFile)}
}

// close frees what the job holds. It may be called again.
func (j *backupJob) close() error { return j.state.Close() }

func (j *backupJob) begin(m SnapshotMetadata) { j.begun <- m }

func (j *backupJob) Write(state []byte) (int, error) { return j.state.Write(state) }

func (j *backupJob) abort(err error) { j.state.End(err) }

// end tells the reader of the state that nothing follows. Only io.EOF itself says that the state is
// complete, so an error is wrapped: the state machine may fail with io.EOF too.
func (j *backupJob) end(_ Index, err error) {
	if err == nil {
		j.state.End(io.EOF)
		return
	}
	j.state.End(fmt.Errorf("the state is incomplete: %w", err))
}

// beginBackup has the state written to a target, unless the replica has stopped. Any goroutine may call it.
func (r *replica) beginBackup(target backupTarget) error { return r.request(backupWanted{target}) }

// copyBackup writes a backup as its state arrives. It blocks, and any goroutine may call it.
func (r *replica) copyBackup(ctx context.Context, w io.Writer, job *backupJob) (Index, error) {
	piece := make([]byte, 256<<10)
	size, err := job.state.Read(piece) // waits for the state
	if err != nil && err != io.EOF {
		return 0, err
	}
	m := <-job.begun
	b, failed := backup.NewWriter(w, backupMetadata{m.EntryID, m.Sessions}.marshal())
	if failed != nil {
		return 0, failed
	}
	progress := &backupProgress{SnapshotTransfer: SnapshotTransfer{Index: m.Index}, began: r.env.now()}
	r.backup.Store(progress)
	defer r.backup.CompareAndSwap(progress, nil)
	for ; err == nil; size, err = job.state.Read(piece) {
		if _, failed := b.Write(piece[:size]); failed != nil {
			return 0, failed
		}
		progress.done.Add(uint64(size))
		if stopped := r.inbox.closedBecause(); stopped != nil {
			return 0, stopped
		}
		if ctx.Err() != nil {
			return 0, contextError(ctx)
		}
	}
	if err != io.EOF {
		return 0, err
	}
	return m.Index, b.Close()
}

// backupProgress is how far a backup is.
type backupProgress struct {
	SnapshotTransfer
	began time.Duration
	done  atomic.Uint64
}

// backupStatus returns Status.Backup. Any goroutine may call it.
func (r *replica) backupStatus() *SnapshotTransfer {
	p := r.backup.Load()
	if p == nil {
		return nil
	}
	s := p.SnapshotTransfer
	s.Done = p.done.Load()
	s.BytesPerSecond = int64(float64(s.Done) / max(r.env.now()-p.began, time.Millisecond).Seconds())
	return &s
}
