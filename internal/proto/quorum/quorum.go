// Package quorum is the arithmetic of majorities: pure functions of numbers.
package quorum

import "slices"

// Majority returns how many of n voters are a majority.
func Majority(n int) int { return n/2 + 1 }

// Reached returns the largest value that a majority of the voters has reached,
// given the value of each. It sorts values. Without voters it returns 0.
//
// For match indexes, the result is the last index that a majority stores (thesis
// §3.6.2). For times of last contact, it is the time since which a majority has been
// in contact. With 1 for each granted vote and 0 for the others, it is 1 if the
// election is won.
func Reached(values []uint64) uint64 {
	if len(values) == 0 {
		return 0
	}
	slices.Sort(values)
	return values[len(values)-Majority(len(values))]
}

// ReachedByBoth returns the largest value that a majority of the incoming voters and a
// majority of the outgoing voters have both reached (§4.3). A voter of both
// configurations has its value in both lists. Outside a joint phase outgoing is empty,
// and incoming decides alone.
func ReachedByBoth(incoming, outgoing []uint64) uint64 {
	reached := Reached(incoming)
	if len(outgoing) > 0 {
		reached = min(reached, Reached(outgoing))
	}
	return reached
}
