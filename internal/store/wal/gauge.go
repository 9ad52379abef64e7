package wal

import "sync"

// Gauge measures the space of the log. All callers that arrive during one measurement share the next, so none waits for
// more than two. A line would hold up the snapshots that free space, because a replica locks its files while it measures.
type Gauge struct {
	Measure func(release bool) Room // is called by one goroutine at a time

	mu   sync.Mutex // guards last, and the flags of each reading
	last *reading
}

// reading is one measurement.
type reading struct {
	releases, hasBegun bool

	room Room
	done chan struct{} // is closed once room is set
}

// Read returns a measurement that has begun after the call. With release the log first removes its recycled files.
func (g *Gauge) Read(release bool) Room {
	g.mu.Lock()
	last := g.last
	if last != nil && !last.hasBegun {
		last.releases = last.releases || release
		g.mu.Unlock()
		<-last.done
		return last.room
	}
	r := &reading{releases: release, done: make(chan struct{})}
	g.last = r
	g.mu.Unlock()

	if last != nil {
		<-last.done
	}
	g.mu.Lock()
	r.hasBegun = true
	g.mu.Unlock()
	defer close(r.done)
	r.room = g.Measure(r.releases)
	return r.room
}
