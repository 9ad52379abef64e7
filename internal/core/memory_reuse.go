package core

import "slices"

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
	if *spare = nil; p == nil {
		p = new(T)
	}
	*p = value
	return p
}

// enqueue appends to a queue whose front is cut off as it is used. With append alone, a queue that is mostly empty
// would need a new array for each element.
func enqueue[T any](queue []T, element T) []T {
	if len(queue) == cap(queue) {
		queue = slices.Grow(queue, 32)
	}
	return append(queue, element)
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
	if delete(*m, key); len(*m) == 0 {
		*m = nil
	}
}
