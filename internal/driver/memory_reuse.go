package driver

import (
	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/prefetch"
)

// Helpers that spare a command its allocations and cache misses.

// maxReused is the largest capacity of a slice that is kept for reuse.
const maxReused = 1024

// cleared empties a slice for reuse. It drops one that a burst has made large.
func cleared[T any](s []T) []T {
	if cap(s) > maxReused {
		return nil
	}
	clear(s)
	return s[:0]
}

// placed returns a pointer to a copy of value. It uses up spare, or allocates if that is nil.
func placed[T any](spare **T, value T) *T {
	p := *spare
	*spare = nil
	if p == nil {
		p = new(T)
	}
	*p = value
	return p
}

// put and drop keep a map nil while it is empty. A look into it then touches no memory, which counts for maps that each
// message consults.

func put[K comparable, V any](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = map[K]V{}
	}
	(*m)[key] = value
}

func drop[K comparable, V any](m *map[K]V, key K) {
	delete(*m, key)
	if len(*m) == 0 {
		*m = nil
	}
}

// Shed frees the empty queues that the driver keeps for reuse. It changes no state.
func (d *Driver) Shed() {
	d.waiting, d.unfinished = core.NilIfEmpty(d.waiting), core.NilIfEmpty(d.unfinished)
	d.spareSave, d.spareTask = nil, nil
	d.core.Shed()
}

// PrefetchParts begins to load what most steps use outside the Driver and the Core themselves. It changes nothing.
func (d *Driver) PrefetchParts() {
	prefetch.First(d.waiting)
	prefetch.First(d.unfinished)
	prefetch.First(d.work.Requests)
	prefetch.First(d.work.Replies)
	prefetch.Value(d.spareSave)
	prefetch.Value(d.spareTask)
	for _, p := range d.followers {
		prefetch.Value(p)
	}
	d.core.PrefetchParts()
}
