package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"
)

// metric is one of the things that a cell measures.
type metric string

const (
	rate        metric = "perSecond"
	p50         metric = "p50Micros"
	p99         metric = "p99Micros"
	cpuMicros   metric = "cpuMicros"   // of the whole process for one operation: three nodes and the callers
	allocations metric = "allocations" // of the whole process for one operation
	flushes     metric = "flushes"     // of the disk for one operation
	peakMemory  metric = "peakMiB"     // resident memory of the whole process
	idleMemory  metric = "idleMiB"     // before the first command
	healthyRate metric = "healthyPerSecond"
	healthyP99  metric = "healthyP99Micros"
	healthyPeak metric = "healthyPeakMiB"
	largeRate   metric = "largePerSecond" // of the large commands beside
	elected     metric = "electedMillis"
	outage      metric = "outageMillis"  // without service, after the leader has fallen ill
	wrote       metric = "wroteMillis"   // until the new leader has committed and applied a command
	applied     metric = "appliedMillis" // until three nodes have applied all that was in their logs
	longestGap  metric = "gapMillis"     // between two acknowledged writes
	otherCores  metric = "otherCores"    // CPUs that other processes were using
	failures    metric = "failures"      // operations that returned an error
	newTerms    metric = "newTerms"      // elections under load, in all groups together
)

// The metrics of sleeping groups. Memory is that of a host's whole process, divided by its replicas.
const (
	created      metric = "createdMillis"    // until each group has taken a write
	gaveUp       metric = "gaveUpSeconds"    // after which the groups were still not created
	idleCPU      metric = "idlePercent"      // of a core, for one host
	collectorCPU metric = "collectorPercent" // the part of it that was added for the forced collection
	residentKiB  metric = "residentKiB"
	peakKiB      metric = "peakKiB"     // resident
	liveKiB      metric = "liveKiB"     // live heap and stacks
	descriptors  metric = "descriptors" // that a host has beyond those without groups
	asleepWrite  metric = "asleepMicros"
	awakeWrite   metric = "awakeMicros"
	wakeFactor   metric = "wakeFactor"     // the first of these two, divided by the second
	allWrote     metric = "allWroteMillis" // from the kill of a host until each group has taken a write
)

// The metrics of moves.
const (
	stateMiB          metric = "stateMiB"
	viewsWritten      metric = "viewsWritten"  // by all founders, also in part
	restoresBegun     metric = "restoresBegun" // by the newcomer
	moveSeconds       metric = "moveSeconds"
	secondsPerGiB     metric = "secondsPerGiB"
	loadedPipeSeconds metric = "loadedPipeSeconds"
	arrivedSeconds    metric = "arrivedSeconds"       // until the last restore has begun
	restoredSeconds   metric = "restoredSeconds"      // until the last restore has ended
	snapshotRate      metric = "snapshotMiBPerSecond" // the state divided by that time
	neverCaughtUp     metric = "neverCaughtUpSeconds" // after which the move had not ended
	writeRate         metric = "writeMiBPerSecond"    // that the writers have reached during the move
	p99Before         metric = "p99BeforeMillis"
	p99During         metric = "p99DuringMillis"
	p99Factor         metric = "p99Factor"         // during divided by before
	senderHeap        metric = "senderHeapMiB"     // the peak of the live heap during the move
	senderHeapRise    metric = "senderHeapRiseMiB" // above the peak before it
	receiverHeap      metric = "receiverHeapMiB"
	receiverHeapRise  metric = "receiverHeapRiseMiB"
	writtenPerByte    metric = "writtenPerByte" // by this library to its files, for each byte of commands
	compactions       metric = "compactions"    // of the leader's log
)

// The further metrics of a witness. Its peakMemory and peakDisk include writes at full speed.
const (
	steadyMemory metric = "steadyPeakMiB"
	steadyDisk   metric = "steadyDiskMiB"
	peakDisk     metric = "peakDiskMiB"
)

// samples are the measurements of a cell. Most metrics have one value, and some have several.
type samples map[metric][]float64

func (s samples) add(m metric, v float64) { s[m] = append(s[m], v) }

// result is the outcome of a cell, and a line of the results file.
type result struct {
	Row      string    `json:"row"`
	Peer     string    `json:"peer"`
	Round    int       `json:"round"`
	Seconds  float64   `json:"seconds"`
	Settings string    `json:"settings,omitempty"` // that are not the defaults
	At       time.Time `json:"at"`
	Machine  string    `json:"machine"`
	Revision string    `json:"revision"` // of this library
	Samples  samples   `json:"samples,omitempty"`
	Error    string    `json:"error,omitempty"`
}

// results are in the order of measurement.
type results []result

// readResults reads a file that may not be there yet. A last line that was cut short by a
// crash counts as not measured.
func readResults(name string) (results, error) {
	file, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer file.Close()
	var all results
	lines := bufio.NewScanner(file)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var r result
		if json.Unmarshal(lines.Bytes(), &r) == nil {
			all = append(all, r)
		}
	}
	return all, lines.Err()
}

// appendResult adds a line to the file. It starts with a newline, because the previous line may be truncated.
func appendResult(name string, r result) error {
	file, err := os.OpenFile(name, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	line, err := json.Marshal(r)
	if err == nil {
		_, err = fmt.Fprintf(file, "\n%s\n", line)
	}
	return errors.Join(err, file.Close())
}

// has reports whether a cell was measured without an error.
func (rs results) has(row, peer string, round int) bool {
	return slices.ContainsFunc(rs, func(r result) bool {
		return r.Row == row && r.Peer == peer && r.Round == round && r.Error == ""
	})
}

// values returns what all rounds have measured.
func (rs results) values(row, peer string, m metric) []float64 {
	var all []float64
	for _, r := range rs {
		if r.Row == row && r.Peer == peer && r.Error == "" {
			all = append(all, r.Samples[m]...)
		}
	}
	return all
}

// median of all rounds; ok is false if nothing was measured.
func (rs results) median(row, peer string, m metric) (v float64, ok bool) {
	return median(rs.values(row, peer, m))
}

// byRound returns the results of each round.
func (rs results) byRound() []results {
	var all []results
	for _, round := range rs.rounds() {
		all = append(all, slices.DeleteFunc(slices.Clone(rs), func(r result) bool { return r.Round != round }))
	}
	return all
}

// rounds returns the numbers of the rounds.
func (rs results) rounds() []int {
	return distinct(rs, func(r result) int { return r.Round })
}

// revisions returns the measured revisions of this library, so that the report can show if there are several.
func (rs results) revisions() []string {
	return distinct(rs, func(r result) string { return r.Revision })
}

// distinct returns the distinct values of a field, in order of first occurrence.
func distinct[T comparable](rs results, of func(result) T) []T {
	var all []T
	for _, r := range rs {
		if v := of(r); !slices.Contains(all, v) {
			all = append(all, v)
		}
	}
	return all
}

// best returns which of some peers is the best by its median.
func (rs results) best(row string, m metric, among []peer) (name string, ok bool) {
	var most float64
	for _, p := range among {
		v, measured := rs.median(row, p.name, m)
		if measured && (!ok || m.better(v, most)) {
			name, most, ok = p.name, v, true
		}
	}
	return name, ok
}

// better reports whether a is better than b.
func (m metric) better(a, b float64) bool {
	if m == rate || m == healthyRate || m == largeRate || m == snapshotRate || m == writeRate {
		return a > b
	}
	return a < b
}

// rankedBy returns the metric that selects the peer to compare with. For latencies that is the rate, because
// low latency is easy at a low rate.
func (m metric) rankedBy() metric {
	if m == p50 || m == p99 {
		return rate
	}
	return m
}

// isRandom reports whether a value depends more on chance than on the machine. Such values are compared over
// all rounds together, because the best peer of a few trials is only the luckiest.
func (m metric) isRandom() bool { return m == elected || m == wrote || m == outage }

// ratio is one value divided by another, in several rounds.
type ratio struct{ median, least, most float64 }

// timesBest returns our value divided by that of the best other library in the same round. A round that
// lacks one of the others does not count, because the missing one may be the best.
func (rs results) timesBest(row string, m metric) (r ratio, ok bool) {
	among := rs.measured(row, m.rankedBy(), others())
	best := func(of results) (float64, bool) {
		if len(of.measured(row, m.rankedBy(), among)) < len(among) {
			return 0, false
		}
		name, ok := of.best(row, m.rankedBy(), among)
		if !ok {
			return 0, false
		}
		return of.median(row, name, m)
	}
	if m.isRandom() {
		return divided(row, m, []results{rs}, best)
	}
	return divided(row, m, rs.byRound(), best)
}

// measured returns the peers in among that have a value.
func (rs results) measured(row string, m metric, among []peer) []peer {
	return slices.DeleteFunc(slices.Clone(among), func(p peer) bool { return len(rs.values(row, p.name, m)) == 0 })
}

// timesBaseline returns our value divided by that of a baseline in the same round.
func (rs results) timesBaseline(row, baseline string, m metric) (r ratio, ok bool) {
	return divided(row, m, rs.byRound(), func(of results) (float64, bool) { return of.median(row, baseline, m) })
}

// divided returns the ratios of our value to the result of by, in each of parts.
func divided(row string, m metric, parts []results, by func(results) (float64, bool)) (r ratio, ok bool) {
	var all []float64
	for _, part := range parts {
		a, measured := part.median(row, ours, m)
		b, compared := by(part)
		if measured && compared && b > 0 {
			all = append(all, a/b)
		}
	}
	if r.median, ok = median(all); ok {
		r.least, r.most = slices.Min(all), slices.Max(all)
	}
	return r, ok
}

// percentile returns the least value that percent of the values do not exceed. There must be one.
func percentile(values []float64, percent int) float64 {
	return slices.Sorted(slices.Values(values))[(len(values)*percent+99)/100-1]
}

func median(values []float64) (v float64, ok bool) {
	n := len(values)
	if n == 0 {
		return 0, false
	}
	values = slices.Sorted(slices.Values(values))
	return (values[(n-1)/2] + values[n/2]) / 2, true
}
