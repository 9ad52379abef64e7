package raft

import (
	"cmp"
	"maps"
	"slices"
)

func boolToUint(v bool) uint64 {
	if v {
		return 1
	}
	return 0
}

// sortedKeys returns the keys of m in order, so that results never depend on the order of map
// iteration.
func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K {
	return slices.Sorted(maps.Keys(m))
}
