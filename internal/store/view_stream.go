package store

import (
	"cmp"
	"context"
	"errors"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/backup"
	"github.com/raft/raft/internal/store/snapshot"
)

// ViewStream yields the bytes that the file of a snapshot would have, straight from a view. The view writes on a goroutine of
// its own, which runs only while a call waits for it. So a simulation can repeat a run. iter.Pull cannot do that
// job, because a view may lock its thread.
type ViewStream struct {
	job     proto.SnapshotJob
	store   *Snapshots
	ctx     context.Context
	cancel  context.CancelFunc
	turn    chan struct{} // holds a value while no call runs; synctest would not count a mutex as idle
	resumed chan struct{}
	paused  chan struct{} // closed once the view is closed

	// Owned by the view's goroutine while it runs, and otherwise by whoever has the turn.
	encoder  *snapshot.Encoder // nil before the first pull
	data     []byte            // for the present pull, which wants as many bytes as this can hold
	spool    *backup.Spool     // what the view has written ahead; nil: nothing
	rest     []byte            // what follows that, because the spool has refused it
	hasEnded bool
	err      error
}

var (
	// ErrViewExited is the error of a view that has called runtime.Goexit.
	ErrViewExited   = errors.New("the view of the state machine ended the goroutine that it was called from")
	errStreamClosed = errors.New("the stream of the view has ended")
)

// Stream returns the stream of a view. It does not block. Close must follow.
func (s *Snapshots) Stream(ctx context.Context, job proto.SnapshotJob) *ViewStream {
	v := &ViewStream{job: job, store: s, turn: make(chan struct{}, 1), resumed: make(chan struct{}), paused: make(chan struct{})}
	v.ctx, v.cancel = context.WithCancel(ctx)
	v.turn <- struct{}{}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stream = v
	return v
}

// Read returns the bytes after those of the last Read, and with the last ones the size of all.
func (v *ViewStream) Read(r proto.SnapshotRead) proto.ReadResult {
	<-v.turn
	defer func() { v.turn <- struct{}{} }()
	result := proto.ReadResult{SnapshotRead: r}
	switch {
	case v.spool != nil:
		result.Data, result.Err = v.unspool(r.Bytes)
	case len(v.rest) > 0:
		n := min(r.Bytes, len(v.rest))
		result.Data, v.rest = v.rest[:n:n], v.rest[n:]
	case !v.hasEnded:
		result.Data = v.pull(r.Bytes)
	default:
		result.Err = cmp.Or(v.err, errStreamClosed)
		return result
	}
	result.Number, result.Err = v.encoder.Info().Identity, cmp.Or(v.err, result.Err)
	if v.hasEnded && v.spool == nil && len(v.rest) == 0 {
		result.Size = uint64(v.encoder.Info().Size)
	}
	return result
}

// Spool lets the view write so many bytes ahead of Read, into a temporary file. It must not be called again once it has
// returned false, because the view has ended or the disk has no space to spare.
func (v *ViewStream) Spool(bytes int) (mayGoOn bool) {
	<-v.turn
	defer func() { v.turn <- struct{}{} }()
	if v.hasEnded {
		return false
	}
	if v.spool == nil {
		v.spool = backup.NewSpool(0, v.store.CreateSpoolFile)
	}
	data := v.pull(bytes)
	n, err := v.spool.Offer(data)
	if err != nil {
		v.rest = data[n:]
	}
	if v.spool.Len() == 0 {
		v.closeSpool()
	}
	return err == nil && !v.hasEnded
}

// unspool takes up to so many bytes from the spool, whose file goes once it is read.
func (v *ViewStream) unspool(bytes int) ([]byte, error) {
	data := make([]byte, min(int64(bytes), v.spool.Len()))
	n, err := v.spool.Read(data)
	if v.spool.Len() == 0 {
		v.closeSpool()
	}
	return data[:n], err
}

func (v *ViewStream) closeSpool() {
	if v.spool != nil {
		_ = v.spool.Close() // or else the next start removes its file
	}
	v.spool = nil
}

// pull runs the view until it has written so many bytes, or has ended.
func (v *ViewStream) pull(bytes int) (data []byte) {
	v.data = make([]byte, 0, bytes)
	if v.encoder == nil {
		v.encoder = v.store.Files.NewEncoder(FileID(v.job.Metadata.EntryID), (*streamWriter)(v))
		go v.write()
	} else {
		v.resumed <- struct{}{}
	}
	<-v.paused
	data, v.data = v.data, nil
	return data
}

// write has the view write its state, and closes it.
func (v *ViewStream) write() {
	err := ErrViewExited
	defer func() {
		v.hasEnded, v.err = true, err
		close(v.paused)
	}()
	metadata, failed := proto.AppendSnapshotMetadata(&v.job.Metadata, nil)
	if failed == nil {
		failed = v.encoder.Begin(metadata)
	}
	if failed != nil {
		err = errors.Join(failed, CloseView(v.job))
		return
	}
	if err = writeState(v.ctx, v.job, v.encoder); err == nil {
		err = v.encoder.End()
	}
}

// streamWriter takes the output of a stream's encoder.
type streamWriter ViewStream

// Write pauses only while it has further bytes, so the Read that gets the last ones learns that they are the last.
func (w *streamWriter) Write(p []byte) (written int, err error) {
	for written < len(p) {
		if err := w.ctx.Err(); err != nil {
			return written, err
		}
		if len(w.data) == cap(w.data) {
			w.paused <- struct{}{}
			<-w.resumed
			continue
		}
		n := min(len(p)-written, cap(w.data)-len(w.data))
		w.data, written = append(w.data, p[written:written+n]...), written+n
	}
	return written, nil
}

// Close ends the context of the view, and returns once the view is closed. It may be called during a Read.
func (v *ViewStream) Close() error {
	v.cancel()
	<-v.turn
	defer func() {
		v.closeSpool()
		v.job, v.encoder, v.rest = proto.SnapshotJob{}, nil, nil // the store keeps the stream, which must not keep the state
		v.turn <- struct{}{}
	}()
	switch {
	case v.hasEnded:
	case v.encoder == nil:
		v.hasEnded = true
		return CloseView(v.job)
	default:
		close(v.resumed)
		<-v.paused
	}
	return nil
}
