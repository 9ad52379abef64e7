package rafttest

import (
	"runtime"
	"syscall"
	"time"
)

// inBubble reports whether the caller runs in a testing/synctest bubble. Only there time.Now has no
// monotonic reading.
func inBubble() bool {
	now := time.Now()
	return now == now.Round(0)
}

// awaitReal waits until done is closed, for at most d of real time. The clock of a bubble does not
// help, because it stands still while a goroutine waits for a mutex.
func awaitReal(done <-chan struct{}, d time.Duration) {
	if !inBubble() {
		select {
		case <-done:
		case <-time.After(d):
		}
		return
	}
	for end := realNow().Add(d); realNow().Before(end); runtime.Gosched() {
		select {
		case <-done:
			return
		default:
		}
	}
}

func realNow() time.Time {
	var now syscall.Timeval
	_ = syscall.Gettimeofday(&now) // fails only for a bad pointer
	return time.Unix(int64(now.Sec), int64(now.Usec)*1000)
}
