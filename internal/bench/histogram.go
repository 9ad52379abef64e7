package main

import (
	"encoding/json"
	"math/bits"
	"sync/atomic"
	"time"
)

// histogram counts durations in 32 steps for each power of two, so its quantiles are at most 3% off. It is
// safe for concurrent use.
type histogram struct{ counts [64 * steps]atomic.Uint64 }

const steps = 32

func (h *histogram) add(d time.Duration) {
	v := uint64(d)
	if v < steps {
		h.counts[v].Add(1)
		return
	}
	shift := bits.Len64(v) - 6
	h.counts[(shift+1)*steps+int(v>>shift)-steps].Add(1)
}

// merge adds the counts of other.
func (h *histogram) merge(other *histogram) {
	for i := range h.counts {
		if n := other.counts[i].Load(); n > 0 {
			h.counts[i].Add(n)
		}
	}
}

// MarshalJSON encodes all counts, so that another process can merge them.
func (h *histogram) MarshalJSON() ([]byte, error) {
	var counts [len(h.counts)]uint64
	for i := range counts {
		counts[i] = h.counts[i].Load()
	}
	return json.Marshal(counts)
}

// UnmarshalJSON decodes what MarshalJSON has encoded.
func (h *histogram) UnmarshalJSON(data []byte) error {
	var counts [len(h.counts)]uint64
	err := json.Unmarshal(data, &counts)
	for i, n := range counts {
		h.counts[i].Store(n)
	}
	return err
}

func (h *histogram) count() (n uint64) {
	for i := range h.counts {
		n += h.counts[i].Load()
	}
	return n
}

// quantile returns the duration that the given share of all durations does not exceed.
func (h *histogram) quantile(share float64) time.Duration {
	total := h.count()
	if total == 0 {
		return 0
	}
	wanted := min(uint64(share*float64(total)), total-1)
	var seen uint64
	for i := range h.counts {
		if seen += h.counts[i].Load(); seen > wanted {
			return lowest(i)
		}
	}
	return 0
}

// lowest is the least duration that is counted at i.
func lowest(i int) time.Duration {
	if i < steps {
		return time.Duration(i)
	}
	return time.Duration(i%steps+steps) << (i/steps - 1)
}
