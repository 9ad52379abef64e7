package replica

import (
	"context"
	"fmt"
	"io"

	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/backup"
)

// maxSpoolBytes bounds the memory of a backup.
const maxSpoolBytes = 16 << 20

// BackupJob is the [proto.BackupTarget] of a caller of Backup.
type BackupJob struct {
	begun chan proto.SnapshotMetadata // receives the metadata before the state
	state *backup.Spool
}

// NewBackupJob returns a job that keeps what exceeds maxSpoolBytes in a file.
func NewBackupJob(createFile func() (backup.File, error)) *BackupJob {
	return &BackupJob{begun: make(chan proto.SnapshotMetadata, 1), state: backup.NewSpool(maxSpoolBytes, createFile)}
}

// Close frees what the job holds. It may be called again.
func (j *BackupJob) Close() error { return j.state.Close() }

func (j *BackupJob) Begin(m proto.SnapshotMetadata) { j.begun <- m }

func (j *BackupJob) Write(state []byte) (int, error) { return j.state.Write(state) }

func (j *BackupJob) Abort(err error) { j.state.End(err) }

// End signals the end of the state to its reader. Only io.EOF itself means that the state is complete, so an error
// is wrapped: the state machine may fail with io.EOF too.
func (j *BackupJob) End(_ proto.Index, err error) {
	if err == nil {
		j.state.End(io.EOF)
		return
	}
	j.state.End(fmt.Errorf("the state is incomplete: %w", err))
}

// BeginBackup has the state written to a target, unless the replica has stopped. Any goroutine may call it.
func (r *Replica) BeginBackup(target proto.BackupTarget) error {
	return r.request(driver.BackupRequested{Target: target})
}

// CopyBackup writes a backup as its state arrives, and calls origin once that has begun. It blocks, and any goroutine may call it.
func (r *Replica) CopyBackup(ctx context.Context, w io.Writer, job *BackupJob, origin func() proto.BackupOrigin) (proto.Index, error) {
	piece := make([]byte, 256<<10)
	size, err := job.state.Read(piece) // waits for the state
	if err != nil && err != io.EOF {
		return 0, err
	}
	m := <-job.begun
	b, failed := backup.NewWriter(w, proto.BackupMetadata{EntryID: m.EntryID, Sessions: m.Sessions, Origin: origin()}.Marshal())
	if failed != nil {
		return 0, failed
	}
	copied := &progress{Index: m.Index, began: r.env.Now()}
	r.backup.Store(copied)
	defer r.backup.CompareAndSwap(copied, nil)
	for ; err == nil; size, err = job.state.Read(piece) {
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
