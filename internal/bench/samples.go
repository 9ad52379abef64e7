package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
)

// unit is one of the things that a cell measures, by its name in Go's benchmark format. benchstat scales the units
// that end in ns or B.
type unit string

// The units of a load. CPU, allocations and memory are those of all members and their callers.
const (
	rate        unit = "ops/s"
	p50         unit = "p50-ns"
	p99         unit = "p99-ns"
	cpuTime     unit = "cpu-ns/op"
	allocations unit = "allocs/op"
	peakMemory  unit = "peak-B"      // resident, since the process started
	otherCores  unit = "other-cores" // CPUs that other processes and kernel threads were using
	failures    unit = "failures"    // operations that returned an error, also in the warm-up; only if there were any
)

// outage is a time without service: in an election, in a rolling update, or under a sick leader. It may be 0, which
// benchstat would not convert from ns, and would show in a table of its own.
const outage unit = "outage-sec"

// The units of sleeping groups. Memory is that of a host's whole process.
const (
	createTime     unit = "create-ns"  // until each group has taken a write
	gaveUp         unit = "gave-up-ns" // after which the groups were still not created
	idleCPU        unit = "idle-%core"
	residentMemory unit = "resident-B/replica" // after garbage is collected and free pages are returned
	liveMemory     unit = "live-B/replica"     // heap and stacks
	peakResident   unit = "peak-B/replica"
	descriptors    unit = "descriptors" // that a host has beyond those without groups
	asleepWrite    unit = "asleep-ns"   // the median write to a sleeping group
	awakeWrite     unit = "awake-ns"    // the median of the next write
	wakeFactor     unit = "asleep/awake"
	recoverTime    unit = "recover-ns" // from the kill of a host until each group has taken a write
)

// The units of moves. Their p99 is that of the writes during the move.
const (
	moveTime       unit = "move-ns"
	arriveTime     unit = "arrive-ns"    // until the last restore has begun
	snapshotRate   unit = "snapshot-B/s" // the state divided by the time until that has ended
	viewsWritten   unit = "views"        // by all founders, also in part
	restoresBegun  unit = "restores"     // by the newcomer
	writeRate      unit = "write-B/s"
	p99Before      unit = "p99-before-ns"
	senderHeap     unit = "sender-heap-B" // the peak of the live heap
	receiverHeap   unit = "receiver-heap-B"
	idlePipeTime   unit = "idle-pipe-ns" // without writes; the moveTime of a pipe is beside them
	pipeHeap       unit = "pipe-heap-B"
	writtenPerByte unit = "written/proposed" // bytes
)

// The further units of a witness. Its peakMemory and peakDisk include writes at full speed, whose rate is writeRate.
const (
	startMemory  unit = "start-B"
	steadyMemory unit = "steady-peak-B"
	steadyDisk   unit = "steady-disk-B"
	peakDisk     unit = "disk-B"
)

// samples are the measurements of a cell. A unit has one value, or one for each trial.
type samples map[unit][]float64

func (s samples) add[T ~int | ~int64 | ~uint64 | ~float64](u unit, value T) {
	s[u] = append(s[u], float64(value))
}

// print writes a line of Go's benchmark format for each trial. Its count of iterations is always 1.
func (s samples) print(w io.Writer, name string) {
	var lines []string
	for _, u := range slices.Sorted(maps.Keys(s)) {
		for trial, value := range s[u] {
			if trial == len(lines) {
				lines = append(lines, "Benchmark"+name+" 1")
			}
			lines[trial] += fmt.Sprintf(" %s %s", decimal(value), u)
		}
	}
	for _, line := range lines {
		fmt.Fprintln(w, line)
	}
}

// decimal formats a value with at least seven digits, and a large one without an exponent.
func decimal(value float64) string {
	if value >= 1e6 {
		return fmt.Sprintf("%.0f", value)
	}
	return fmt.Sprintf("%.7g", value)
}
