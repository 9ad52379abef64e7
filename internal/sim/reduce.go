package sim

// Reduce removes the elements that a failing list does not need in order to fail, first in large pieces and then
// one by one. It calls fails at most tries times. If that is enough, each remaining element is needed.
func Reduce[S ~[]E, E any](list S, tries int, fails func(S) bool) S {
	for size := len(list); size > 0; {
		before := len(list)
		for at := 0; at < len(list); {
			if tries--; tries < 0 {
				return list
			}
			shorter := append(list[:at:at], list[min(at+size, len(list)):]...)
			if fails(shorter) {
				list = shorter
			} else {
				at += size
			}
		}
		if size == 1 && len(list) == before {
			return list
		}
		size = max(1, min(size, len(list))/2)
	}
	return list
}

// Least returns the least number above low that fails, to within step. It assumes that high fails, and all numbers
// above a failing one.
func Least[N ~int | ~int64](low, high, step N, fails func(N) bool) N {
	for high-low > step {
		if middle := low + (high-low)/2; fails(middle) {
			high = middle
		} else {
			low = middle
		}
	}
	return high
}
