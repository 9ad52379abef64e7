package raft

import (
	"cmp"
	"slices"
)

// SortedKeys returns the keys of m in order, so that results never depend on the order of map
// iteration.
func SortedKeys[K cmp.Ordered, V any](m map[K]V) []K {
	keys := slices.Grow([]K(nil), len(m))
	for key := range m {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	return keys
}
