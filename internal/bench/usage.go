package main

import (
	"os"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// usage is a reading of the counters. The difference between two readings is reported.
type usage struct {
	at      time.Time
	cpu     time.Duration // of this process, user and system
	busy    time.Duration // of the machine, all CPUs
	mallocs uint64        // of this process

	collections uint32 // of garbage, in this process
}

func usageNow() usage {
	var r syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &r)
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return usage{
		cpu:     time.Duration(r.Utime.Nano() + r.Stime.Nano()),
		busy:    machineBusy(),
		mallocs: m.Mallocs,
		at:      time.Now(),

		collections: m.NumGC,
	}
}

// usage adds the rate, and the resources used per operation.
func (s samples) usage(from, to usage, operations int64) {
	seconds, n := to.at.Sub(from.at).Seconds(), float64(operations)
	s.add(rate, n/seconds)
	s.add(cpuTime, float64(to.cpu-from.cpu)/n)
	s.add(allocations, float64(to.mallocs-from.mallocs)/n)
	s.add(otherCores, max(0, ((to.busy-from.busy)-(to.cpu-from.cpu)).Seconds()/seconds))
}

// machineBusy returns the total busy time of all CPUs, or 0 if it is unknown.
func machineBusy() time.Duration {
	data, _ := os.ReadFile("/proc/stat")
	line, _, _ := strings.Cut(string(data), "\n")
	fields := strings.Fields(line) // cpu user nice system idle iowait irq softirq ...
	var ticks uint64
	for _, i := range []int{1, 2, 3, 6, 7} {
		ticks += number(fields, i)
	}
	return time.Duration(ticks) * 10 * time.Millisecond
}

func number(fields []string, i int) uint64 {
	if i >= len(fields) {
		return 0
	}
	n, _ := strconv.ParseUint(fields[i], 10, 64)
	return n
}

// processMemory returns a field of the process's status, such as VmHWM, in bytes.
func processMemory(field string) uint64 {
	data, _ := os.ReadFile("/proc/self/status")
	_, rest, _ := strings.Cut(string(data), field+":")
	return number(strings.Fields(rest), 0) * kib
}
