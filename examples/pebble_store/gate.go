package main

import (
	"errors"
	"sync"
)

var errReplaced = errors.New("the state was replaced during the read")

// epoch counts how often a gate was closed.
type epoch uint64

// gate keeps readers from a state that is partial, or is not the one that Node.Read has confirmed. Node.Read waits for a
// restore that is under way, but a restore or a deletion may begin just after it returns. The zero gate is open.
type gate struct {
	mu     sync.RWMutex // guards what follows
	epoch  epoch
	closed bool
}

func (g *gate) current() epoch {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.epoch
}

// pass calls read if the gate is open and has not been closed since an epoch. It never waits for a restore.
func (g *gate) pass(since epoch, read func() error) error {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if g.closed || g.epoch != since {
		return errReplaced
	}
	return read()
}

// close waits for the readers that have passed.
func (g *gate) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
	g.epoch++
}

func (g *gate) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = false
}
