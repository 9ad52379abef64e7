package main

import (
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// newHistogram returns a histogram of nanoseconds, whose percentiles are at most 1 % off.
func newHistogram() *hdrhistogram.Histogram { return hdrhistogram.New(1, int64(cellLimit), 2) }

// latencies is a histogram for concurrent use. Its zero value is empty.
type latencies struct {
	mu        sync.Mutex
	histogram *hdrhistogram.Histogram
}

func (l *latencies) add(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.histogram == nil {
		l.histogram = newHistogram()
	}
	_ = l.histogram.RecordValue(int64(d)) // nothing outlasts its cell
}

// addTo adds the counts so far to another histogram, and returns that.
func (l *latencies) addTo(sum *hdrhistogram.Histogram) *hdrhistogram.Histogram {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.histogram != nil {
		sum.Merge(l.histogram)
	}
	return sum
}

func (l *latencies) count() int64 { return l.addTo(newHistogram()).TotalCount() }

func (l *latencies) percentile(percent float64) time.Duration {
	return time.Duration(l.addTo(newHistogram()).ValueAtPercentile(percent))
}
