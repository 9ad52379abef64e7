package main

import (
	"context"
	"crypto/rand"
	"sync"
	"sync/atomic"
	"time"
)

// steadyWriters propose commands on a fixed schedule. A command that is late counts its latency from when it was
// due, so a stall shows in every command that it delays.
type steadyWriters struct {
	bytes    int
	began    time.Time
	interval time.Duration // between two commands
	ended    atomic.Int64  // commands
	current  atomic.Pointer[writePeriod]
	stop     func() error // waits for the commands under way
}

// writePeriod counts the commands that end in it.
type writePeriod struct {
	began     time.Time
	latencies latencies
	failed    atomic.Uint64
}

// writeFigures describe a period.
type writeFigures struct {
	BytesPerSecond float64
	P99            time.Duration
	Failed         uint64
}

// startSteadyWriters starts the callers of a row.
func startSteadyWriters(to replica, r row) *steadyWriters {
	w := &steadyWriters{bytes: r.Bytes, began: time.Now(), interval: time.Second * time.Duration(r.Bytes) / time.Duration(r.WriteRate)}
	w.current.Store(&writePeriod{began: w.began})
	running, cancel := context.WithCancel(context.Background())
	var issued atomic.Int64
	var group sync.WaitGroup
	for range r.Callers {
		command := make([]byte, r.Bytes)
		rand.Read(command)
		group.Go(func() {
			for running.Err() == nil {
				w.write(to, command, w.dueAt(issued.Add(1)))
			}
		})
	}
	w.stop = func() error {
		cancel()
		return wait(&group, 15*time.Second)
	}
	return w
}

func (w *steadyWriters) dueAt(command int64) time.Time {
	return w.began.Add(time.Duration(command) * w.interval)
}

func (w *steadyWriters) write(to replica, command []byte, due time.Time) {
	defer w.ended.Add(1)
	if early := time.Until(due); early > 0 {
		time.Sleep(early)
		due = time.Now() // a late timer is not the library's fault
	}
	if to.Propose(context.Background(), command) != nil {
		w.current.Load().failed.Add(1)
		return
	}
	w.current.Load().latencies.add(time.Since(due))
}

// endPeriod begins the next period. Commands that still wait count with their latency so far, or a stall that lasts
// would not show.
func (w *steadyWriters) endPeriod() writeFigures {
	now := time.Now()
	p := w.current.Swap(&writePeriod{began: now})
	rate := float64(p.latencies.count()) * float64(w.bytes) / now.Sub(p.began).Seconds()
	for command := w.ended.Load() + 1; w.dueAt(command).Before(now); command++ {
		p.latencies.add(now.Sub(w.dueAt(command)))
	}
	return writeFigures{BytesPerSecond: rate, P99: p.latencies.percentile(99), Failed: p.failed.Load()}
}
