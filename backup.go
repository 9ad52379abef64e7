package raft

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/backup"
	"github.com/raft/raft/internal/wire"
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
	state := backup.NewSpool(maxSpoolBytes, func() (backup.File, error) { return n.storage.Snapshots().createSpoolFile() })
	job := &backupJob{begun: make(chan SnapshotMetadata, 1), state: state}
	defer state.Close() // also if w panics
	if !n.replica.inbox.post(backupWanted{job}) {
		return 0, n.replica.inbox.closedBecause()
	}
	stop := context.AfterFunc(ctx, func() { state.End(contextError(ctx)) })
	defer stop()
	index, err := n.copyBackup(ctx, w, job)
	if err = errors.Join(err, state.Close()); err != nil {
		return 0, fmt.Errorf("raft: node %s cannot write a backup: %w", n.config.ID, err)
	}
	return index, nil
}

// maxSpoolBytes bounds the memory of a backup.
const maxSpoolBytes = 16 << 20

// backupJob is the [backupTarget] of a caller of Backup.
type backupJob struct {
	begun chan SnapshotMetadata // receives what belongs to the state, before that
	state *backup.Spool
}

func (j *backupJob) begin(m SnapshotMetadata)        { j.begun <- m }
func (j *backupJob) Write(state []byte) (int, error) { return j.state.Write(state) }
func (j *backupJob) abort(err error)                 { j.state.End(err) }

// end tells the reader of the state that nothing follows. Only io.EOF itself says that the state is
// complete, so an error is wrapped: the state machine may fail with io.EOF too.
func (j *backupJob) end(_ Index, err error) {
	if err == nil {
		j.state.End(io.EOF)
		return
	}
	j.state.End(fmt.Errorf("the state is incomplete: %w", err))
}

// createSpoolFile makes the file for a backup with a slow destination. There is one at a time,
// because it shares a disk with the log.
func (s *SnapshotStore) createSpoolFile() (backup.File, error) {
	if !s.spooling.CompareAndSwap(false, true) {
		return nil, fmt.Errorf("%w: %w: try again when that has ended", ErrOverloaded, backup.ErrBusy)
	}
	file, err := s.files.Scratch()
	if err != nil {
		s.spooling.Store(false)
		return nil, err
	}
	return spoolFile{file, s}, nil
}

type spoolFile struct {
	backup.File
	store *SnapshotStore
}

func (f spoolFile) Close() error {
	defer f.store.spooling.Store(false)
	return f.File.Close()
}

// copyBackup writes a backup as its state arrives.
func (n *Node) copyBackup(ctx context.Context, w io.Writer, job *backupJob) (Index, error) {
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
	progress := &backupProgress{SnapshotTransfer: SnapshotTransfer{Index: m.Index}, began: time.Now()}
	n.backup.Store(progress)
	defer n.backup.CompareAndSwap(progress, nil)
	for ; err == nil; size, err = job.state.Read(piece) {
		if _, failed := b.Write(piece[:size]); failed != nil {
			return 0, failed
		}
		progress.done.Add(uint64(size))
		if stopped := n.replica.inbox.closedBecause(); stopped != nil {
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
	began time.Time
	done  atomic.Uint64
}

// status returns it for Status; nil: no backup is being written.
func (p *backupProgress) status() *SnapshotTransfer {
	if p == nil {
		return nil
	}
	s := p.SnapshotTransfer
	s.Done = p.done.Load()
	s.BytesPerSecond = int64(float64(s.Done) / max(time.Since(p.began), time.Millisecond).Seconds())
	return &s
}

// backupMetadata is what a backup has beside the state.
type backupMetadata struct {
	EntryID
	sessions []byte
}

// marshal encodes it as [index, term, sessions].
func (m backupMetadata) marshal() []byte {
	b := wire.AppendUint(wire.AppendUint(wire.AppendArrayLen(nil, 3), uint64(m.Index)), uint64(m.Term))
	return wire.AppendBytes(b, m.sessions)
}

// unmarshal reads what marshal wrote, and ignores further fields.
func (m *backupMetadata) unmarshal(data []byte) error {
	r := wire.NewReader(data)
	fields := r.ArrayLen()
	m.Index, m.Term, m.sessions = Index(r.Uint()), Term(r.Uint()), r.Bytes()
	if r.Skip(fields - 3); r.Err() == nil && (m.Index == 0 || m.Term == 0 || m.Term > maxTerm) {
		r.Fail("not the place of an entry")
	}
	return r.Err()
}
