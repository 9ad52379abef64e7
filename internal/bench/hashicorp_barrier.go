package main

import "sync"

// sharedBarrier lets readers share barriers, as the readers of the other libraries share a round of heartbeats. One
// barrier is under way at a time. A reader never uses that one, because a write that ended before the read began may
// lie behind it in the log. It waits for the next, together with all that arrive meanwhile.
type sharedBarrier struct {
	write func() error // commits a barrier, and waits until it is applied

	mu     sync.Mutex    // guards the fields below
	latest *barrierRound // nil before the first
	isOpen bool          // latest has not begun, so readers may join it
}

// barrierRound is one barrier. Its first reader writes it.
type barrierRound struct {
	done chan struct{}
	err  error // valid once done is closed
}

// await returns the outcome of a barrier that began after the call.
func (b *sharedBarrier) await() error {
	b.mu.Lock()
	latest := b.latest
	if b.isOpen {
		b.mu.Unlock()
		<-latest.done
		return latest.err
	}
	round := &barrierRound{done: make(chan struct{})}
	b.latest, b.isOpen = round, true
	b.mu.Unlock()

	if latest != nil {
		<-latest.done
	}
	b.mu.Lock()
	b.isOpen = false
	b.mu.Unlock()
	round.err = b.write()
	close(round.done)
	return round.err
}
