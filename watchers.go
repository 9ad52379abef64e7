package raft

import (
	"context"
	"sync"
)

// watchers are channels whose readers never delay the sender.
type watchers[T any] struct {
	mu     sync.Mutex // guards what follows
	closed bool
	all    map[chan T]func() bool // each with the function that stops its AfterFunc
}

// add sends to a buffered channel until ctx ends, and then closes it.
func (w *watchers[T]) add(ctx context.Context, ch chan T) <-chan T {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		close(ch)
		return ch
	}
	if w.all == nil {
		w.all = map[chan T]func() bool{}
	}
	w.all[ch] = context.AfterFunc(ctx, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if _, ok := w.all[ch]; ok {
			delete(w.all, ch)
			close(ch)
		}
	})
	return ch
}

func (w *watchers[T]) isEmpty() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.all) == 0
}

// send sends what value returns to each channel. A full one first drops its oldest value.
func (w *watchers[T]) send(value func(dropped *T) T) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for ch := range w.all {
		var dropped *T
		if len(ch) == cap(ch) {
			select {
			case oldest := <-ch:
				dropped = &oldest
			default:
			}
		}
		ch <- value(dropped)
	}
}

func (w *watchers[T]) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	for ch, stop := range w.all {
		stop()
		close(ch)
	}
	w.all = nil
}
