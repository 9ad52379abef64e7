package replica

import (
	"container/list"
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	proto "github.com/raft/raft/internal/proto"
)

// Gate keeps the readers of a state apart from the calls that replace it. Any goroutine may use it.
//
// It does not know whether the state is whole or current. A read says that, and the gate says that the state has not been
// replaced since before that read: a reader notes the epoch, reads, and then passes with that epoch.
type Gate struct {
	epoch atomic.Uint64 // odd while the gate is closed; changed under mu

	mu      sync.Mutex // guards what follows
	readers list.List  // of the context.CancelCauseFunc of each
	left    sync.Cond  // the last reader has left
	stopped error      // why the gate stays closed; nil until the replica stops
}

// errReplacing ends the readers for whom a replacement waits.
var errReplacing = fmt.Errorf("%w: the state is about to be replaced", proto.ErrNotAccepted)

// Epoch returns a number that changes whenever a replacement begins or ends, and whether one is under way.
func (g *Gate) Epoch() (epoch uint64, isClosed bool) {
	epoch = g.epoch.Load()
	return epoch, epoch%2 == 1
}

// Pass calls read, unless the gate has been closed at some time since Epoch. If it begins to close meanwhile, the context of read
// ends, and the error says why. Pass reports false if the reader has to start over.
func (g *Gate) Pass(ctx context.Context, since uint64, read func(context.Context) error) (isDone bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	place, err := g.enter(since, cancel)
	if place == nil {
		return err != nil, err
	}
	defer func() { // even if read panics
		if cause := g.leave(place, since); cause != nil {
			err = cause
		}
	}()
	return true, read(ctx)
}

func (g *Gate) enter(since uint64, cancel context.CancelCauseFunc) (*list.Element, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if epoch, isClosed := g.Epoch(); isClosed || epoch != since || g.stopped != nil {
		return nil, g.stopped
	}
	return g.readers.PushBack(cancel), nil
}

// leave returns why the reader was ended, or nil.
func (g *Gate) leave(place *list.Element, since uint64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.readers.Remove(place); g.readers.Len() == 0 {
		g.left.Broadcast()
	}
	if g.stopped == nil && g.epoch.Load() != since {
		return errReplacing
	}
	return g.stopped
}

// close ends the readers, and waits until they have left. One replacement is under way at a time.
func (g *Gate) close() {
	g.mu.Lock()
	g.epoch.Add(1)
	g.endReaders(errReplacing)
	g.mu.Unlock()
	g.AwaitReaders()
}

func (g *Gate) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.epoch.Add(1)
}

// stop closes the gate for good, because the application may drop the state of a stopped node. It does not wait.
func (g *Gate) stop(cause error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.stopped = cause
	g.endReaders(cause)
}

// endReaders is called with mu held.
func (g *Gate) endReaders(cause error) {
	for reader := g.readers.Front(); reader != nil; reader = reader.Next() {
		reader.Value.(context.CancelCauseFunc)(cause)
	}
}

// AwaitReaders waits until the readers of a closed gate have left.
func (g *Gate) AwaitReaders() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.readers.Len() > 0 {
		g.left.Wait()
	}
}

// behind returns a state machine that closes the gate for each call that may replace or empty its state.
func (m MachineFuncs) behind(g *Gate) MachineFuncs {
	restore := m.Restore
	m.Restore = func(ctx context.Context, state io.Reader, size int64) error {
		g.close()
		defer g.open()
		return restore(ctx, state, size)
	}
	m.AppliedIndex, m.discard = whileClosed(g, m.AppliedIndex), whileClosed(g, m.discard) // the first may load the state anew
	return m
}

func whileClosed[T any](g *Gate, f func() (T, error)) func() (T, error) {
	if f == nil {
		return nil
	}
	return func() (T, error) {
		g.close()
		defer g.open()
		return f()
	}
}
