package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"runtime/debug"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/snapshot"
)

// StateView is the view of a state that is in memory as a whole.
type StateView []byte

func (v StateView) WriteTo(_ context.Context, w io.Writer) error {
	_, err := w.Write(v)
	return err
}

func (v StateView) Close() error { return nil }

// writeState makes the view write its state, and closes it. If the view panics, writeTo returns an
// error and the node continues, because the state machine itself is unchanged.
func writeState(j proto.SnapshotJob, ctx context.Context, w io.Writer) (err error) {
	defer func() { err = errors.Join(err, CloseView(j)) }()
	defer viewPanicked(&err)
	return cmp.Or(j.View.WriteTo(ctx, w), ctx.Err()) // a view may give up without an error
}

// checksumOfView is writeTo for the checksum of the view.
func checksumOfView(j proto.SnapshotJob, ctx context.Context) (sum uint64, err error) {
	defer func() { err = errors.Join(err, CloseView(j)) }()
	defer viewPanicked(&err)
	if view, ok := j.View.(proto.ChecksumView); ok {
		sum, err = view.Checksum(ctx)
		return sum, cmp.Or(err, ctx.Err())
	}
	return 0, proto.ErrNoChecksum
}

func CloseView(j proto.SnapshotJob) (err error) {
	defer viewPanicked(&err)
	return j.View.Close()
}

func viewPanicked(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("the view of the state machine panicked: %v\n%s", p, debug.Stack())
	}
}

// copyToBackup is writeTo for a backup.
func copyToBackup(j proto.SnapshotJob, ctx context.Context) error {
	if ctx.Err() != nil { // AfterFunc would start a goroutine, which a simulation cannot repeat
		return errors.Join(viewEnded(ctx), CloseView(j))
	}
	j.Backup.Begin(j.Metadata)
	defer context.AfterFunc(ctx, func() { j.Backup.Abort(viewEnded(ctx)) })()
	err := writeState(j, ctx, j.Backup)
	if err != nil && ctx.Err() != nil {
		return viewEnded(ctx) // whichever of the two is first
	}
	return err
}

var ErrStateReplaced = errors.New("a leader's snapshot has replaced the state meanwhile: try again")

// viewEnded says why a view for a backup had to end.
func viewEnded(ctx context.Context) error {
	if errors.Is(context.Cause(ctx), snapshot.ErrNotNewer) {
		return ErrStateReplaced
	}
	return proto.ErrNodeStopped
}
