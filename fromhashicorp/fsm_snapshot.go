package fromhashicorp

import (
	"cmp"
	"context"
	"errors"
	"io"

	hashicorp "github.com/hashicorp/raft"

	"github.com/raft/raft"
)

// capture returns a snapshot of fsm as a view.
func capture(fsm hashicorp.FSM) (raft.SnapshotView, error) {
	snapshot, err := fsm.Snapshot()
	if err != nil {
		return nil, err
	}
	return view{snapshot}, nil
}

type view struct{ snapshot hashicorp.FSMSnapshot }

// WriteTo also fails if Persist returns nil after a failed write or after Cancel.
func (v view) WriteTo(ctx context.Context, w io.Writer) error {
	s := &sink{ctx: ctx, w: w}
	err := v.snapshot.Persist(s)
	return cmp.Or(err, s.Close())
}

func (v view) Close() error {
	v.snapshot.Release()
	return nil
}

// sink is a SnapshotSink that remembers its first failure. The first call of Close or Cancel decides, because
// an FSM may defer one and call the other.
type sink struct {
	ctx   context.Context
	w     io.Writer
	err   error
	ended bool
}

func (s *sink) ID() string { return "fromhashicorp" }

func (s *sink) Write(p []byte) (n int, err error) {
	if s.err = cmp.Or(s.err, s.ctx.Err()); s.err == nil && s.ended {
		s.err = errors.New("the FSM wrote to a closed snapshot")
	}
	if s.err == nil {
		n, s.err = s.w.Write(p)
	}
	return n, s.err
}

func (s *sink) Close() error {
	s.ended = true
	return s.err
}

func (s *sink) Cancel() error {
	if !s.ended {
		s.ended, s.err = true, cmp.Or(s.err, errors.New("the FSM cancelled its snapshot"))
	}
	return nil
}

// restore gives a snapshot to fsm, and reads what fsm leaves. A decoder stops at the end of its value, but a
// damaged stream may fail only at its own end.
func restore(ctx context.Context, fsm hashicorp.FSM, r io.Reader) error {
	state := &stateReader{ctx: ctx, r: r}
	if err := fsm.Restore(io.NopCloser(state)); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, state)
	return err
}

// stateReader ends with its context, which the files of an import and the reader of a node of version 0.4.0 do not. It repeats its
// first error, which an FSM may have ignored.
type stateReader struct {
	ctx context.Context
	r   io.Reader
	err error
}

func (s *stateReader) Read(p []byte) (n int, err error) {
	if s.err = cmp.Or(s.err, s.ctx.Err()); s.err == nil {
		n, s.err = s.r.Read(p)
	}
	return n, s.err
}
