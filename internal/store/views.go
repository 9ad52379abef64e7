package store

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync/atomic"

	"github.com/raft/raft/internal/guard"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/snapshot"
)

// StateView is the view of a state that is in memory as a whole.
type StateView []byte

func (v StateView) WriteTo(_ context.Context, w io.Writer) error {
	_, err := w.Write(v)
	return err
}

func (v StateView) Close() error { return nil }

// writeState makes the view write its state, and closes it. If the view panics, writeState returns an error and
// the node continues, because the state machine itself is unchanged.
func writeState(ctx context.Context, j proto.SnapshotJob, w io.Writer) (err error) {
	defer func() { err = errors.Join(err, CloseView(j)) }()
	return cmp.Or(guard.Call(theView, func() error { return j.View.WriteTo(ctx, guard.NewWriter(ctx, w)) }), ctx.Err()) // a view may give up without an error
}

// countingWriter shows the progress of a snapshot.
type countingWriter struct {
	w     io.Writer
	bytes *atomic.Int64
}

func (c countingWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.bytes.Add(int64(n))
	return n, err
}

// checksumOfView is writeState for the checksum of the view.
func checksumOfView(ctx context.Context, j proto.SnapshotJob) (sum uint64, err error) {
	defer func() { err = errors.Join(err, CloseView(j)) }()
	if view, ok := j.View.(proto.ChecksumView); ok {
		sum, err = guard.Get(theView, func() (uint64, error) { return view.Checksum(ctx) })
		return sum, cmp.Or(err, ctx.Err())
	}
	return 0, proto.ErrNoChecksum
}

// CloseView closes the view of a job. A panic becomes an error.
func CloseView(j proto.SnapshotJob) error { return guard.Call(theView, j.View.Close) }

const theView = "the view of the state machine"

// copyToBackup is writeState for a backup.
func copyToBackup(ctx context.Context, j proto.SnapshotJob, written *atomic.Int64) error {
	if ctx.Err() != nil { // AfterFunc would start a goroutine, which a simulation cannot repeat
		return errors.Join(viewCancelError(ctx), CloseView(j))
	}
	j.Backup.Begin(j.Metadata)
	defer context.AfterFunc(ctx, func() { j.Backup.Abort(viewCancelError(ctx)) })()
	err := writeState(ctx, j, countingWriter{j.Backup, written})
	if err != nil && ctx.Err() != nil {
		return viewCancelError(ctx) // whichever of the two is first
	}
	return err
}

// ErrStateReplaced ends a backup whose view was closed for the restore of a newer snapshot.
var ErrStateReplaced = errors.New("a leader's snapshot has replaced the state meanwhile: try again")

// viewCancelError returns why the view of a backup was cancelled.
func viewCancelError(ctx context.Context) error {
	if errors.Is(context.Cause(ctx), snapshot.ErrNotNewer) {
		return ErrStateReplaced
	}
	return proto.ErrNodeStopped
}
