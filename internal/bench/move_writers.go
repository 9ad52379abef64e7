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
	bytes   int
	current atomic.Pointer[writePeriod]
	stop    func() error // waits for the commands under way
}

// writePeriod counts the commands that end in it.
type writePeriod struct {
	began     time.Time
	latencies histogram
	failed    atomic.Uint64
}

// writeFigures describe a period.
type writeFigures struct {
	MiBPerSecond float64
	P99          time.Duration
	Failed       uint64
}

// startSteadyWriters starts the callers of a row.
func startSteadyWriters(to replica, r row) *steadyWriters {
	w := &steadyWriters{bytes: r.Bytes}
	began, interval := time.Now(), time.Second*time.Duration(r.Bytes)/time.Duration(r.WriteRate)
	w.current.Store(&writePeriod{began: began})
	running, cancel := context.WithCancel(context.Background())
	var issued atomic.Int64
	var group sync.WaitGroup
	for range r.Callers {
		command := make([]byte, r.Bytes)
		rand.Read(command)
		group.Go(func() {
			for running.Err() == nil {
				w.write(to, command, began.Add(time.Duration(issued.Add(1))*interval))
			}
		})
	}
	w.stop = func() error {
		cancel()
		return wait(&group, 15*time.Second)
	}
	return w
}

func (w *steadyWriters) write(to replica, command []byte, due time.Time) {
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

// endPeriod begins the next period.
func (w *steadyWriters) endPeriod() writeFigures {
	p := w.current.Swap(&writePeriod{began: time.Now()})
	return writeFigures{
		MiBPerSecond: mebibytes(int(p.latencies.count())*w.bytes) / time.Since(p.began).Seconds(),
		P99:          p.latencies.quantile(.99),
		Failed:       p.failed.Load(),
	}
}
