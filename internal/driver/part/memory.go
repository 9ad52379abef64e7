package part

// Helpers that spare a command its allocations and cache misses.

// maxReused is the largest capacity of a slice that is kept for reuse.
const maxReused = 1024

// Cleared empties a slice for reuse. It drops one that a burst has made large.
func Cleared[T any](s []T) []T {
	if cap(s) > maxReused {
		return nil
	}
	clear(s)
	return s[:0]
}

// Put adds to a map that is nil while it is empty. A look into it then touches no memory, which counts for maps that each
// message consults.
func Put[K comparable, V any](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = map[K]V{}
	}
	(*m)[key] = value
}

// Drop deletes from such a map.
func Drop[K comparable, V any](m *map[K]V, key K) {
	delete(*m, key)
	if len(*m) == 0 {
		*m = nil
	}
}
