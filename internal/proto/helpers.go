package raft

import (
	"cmp"
	"maps"
	"slices"
)

// BoolToUint returns 1 for true and 0 for false.
func BoolToUint(v bool) uint64 {
	if v {
		return 1
	}
	return 0
}

// SortedKeys returns the keys of m in order, so that results never depend on the order of map
// iteration.
func SortedKeys[K cmp.Ordered, V any](m map[K]V) []K {
	return slices.Sorted(maps.Keys(m))
}
