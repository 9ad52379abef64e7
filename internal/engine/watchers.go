package engine

import (
	"context"
	"sync"
)

// Watchers are channels whose readers never delay the sender.
type Watchers[T any] struct {
	mu     sync.Mutex // guards what follows
	closed bool
	all    map[*watcher[T]]bool
}

type watcher[T any] struct {
	send  func(T)
	close func()
}

// Watch sends to a buffered channel until ctx ends, and then closes it. A full channel first drops its oldest value.
// convert gets that too, or nil.
func Watch[T, U any](ctx context.Context, w *Watchers[T], ch chan U, convert func(value T, dropped *U) U) <-chan U {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		close(ch)
		return ch
	}
	added := &watcher[T]{send: func(value T) { ch <- convert(value, freeSpace(ch)) }}
	stop := context.AfterFunc(ctx, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.all[added] {
			delete(w.all, added)
			close(ch)
		}
	})
	added.close = func() {
		stop()
		close(ch)
	}
	if w.all == nil {
		w.all = map[*watcher[T]]bool{}
	}
	w.all[added] = true
	return ch
}

// freeSpace takes the oldest value out of a full channel, and returns it.
func freeSpace[U any](ch chan U) *U {
	if len(ch) == cap(ch) {
		select {
		case oldest := <-ch:
			return &oldest
		default:
		}
	}
	return nil
}

func (w *Watchers[T]) isEmpty() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.all) == 0
}

func (w *Watchers[T]) send(value T) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for watcher := range w.all {
		watcher.send(value)
	}
}

func (w *Watchers[T]) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	for watcher := range w.all {
		watcher.close()
	}
	w.all = nil
}
