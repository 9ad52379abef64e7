package main

import (
	"runtime"
	"runtime/metrics"
	"time"
)

// pollInterval is the pause between two looks at something that is measured.
const pollInterval = 10 * time.Millisecond

// watch calls look now, after each pollInterval, and once more when stop is called. No two calls overlap.
func watch(look func()) (stop func()) {
	look()
	stopping, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		for ticks := time.Tick(pollInterval); ; look() {
			select {
			case <-ticks:
			case <-stopping:
				return
			}
		}
	}()
	return func() {
		close(stopping)
		<-ended
		look()
	}
}

// watchHeap follows the live Go heap, which each garbage collection determines. stop returns its peak in bytes. It
// forces one collection, so that a process that has had none still gets a figure.
//
// A peak between two collections is missed. The heap is that of the whole process, so it is an upper bound for the
// library's. With cgo, Pebble keeps its memtables and its cache outside it.
func watchHeap() (stop func() uint64) {
	var peak uint64
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	stopWatching := watch(func() {
		metrics.Read(live)
		peak = max(peak, live[0].Value.Uint64())
	})
	return func() uint64 {
		runtime.GC()
		stopWatching()
		return peak
	}
}
