package raft

import (
	"cmp"
	"maps"
	"slices"
)

// SortedKeys returns the keys of m in order, so that results never depend on the order of map
// iteration.
func SortedKeys[K cmp.Ordered, V any](m map[K]V) []K {
	return slices.Sorted(maps.Keys(m))
}
