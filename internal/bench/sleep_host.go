package main

import (
	"context"
	"errors"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"
)

// sleeper is a host whose idle groups sleep.
type sleeper interface {
	// AwaitSleep returns once all replicas sleep, if nothing uses them meanwhile.
	AwaitSleep(ctx context.Context) error

	// Rouse does what an application must do so that a sleeping follower misses its leader. It does not wait.
	Rouse(group int) error
}

// begin creates a group beside those that are measured.
func (h *hostProcess) begin(ctx context.Context) (err error) {
	if h.emptyDescriptors, err = countDescriptors(); err == nil {
		_, err = h.host.Create(ctx, h.Row.Groups+1)
	}
	return err
}

// found creates the groups, and writes to each.
func (h *hostProcess) found(ctx context.Context) (wroteAt time.Time, err error) {
	if err := h.create(ctx); err != nil {
		return wroteAt, err
	}
	h.commands = make([]uint64, len(h.replicas))
	return h.writeToAll(ctx)
}

// survive writes to each group after another host was killed.
func (h *hostProcess) survive(ctx context.Context) (wroteAt time.Time, err error) {
	for i := range h.replicas {
		if h.Row.homeOf(i) == h.Row.victim() {
			if err := h.host.(sleeper).Rouse(i + 1); err != nil {
				return wroteAt, err
			}
		}
	}
	return h.writeToAll(ctx)
}

// pollPerGroup sets the pause between two looks at all groups, so that looking takes a small, fixed share of the CPU.
// A measured time may be too long by two such pauses.
const pollPerGroup = 5 * time.Microsecond

// writeToAll proposes a command wherever this host leads, until each replica has applied more than h.commands. It
// returns when it saw that in the last of the groups to which it has proposed.
func (h *hostProcess) writeToAll(ctx context.Context) (wroteAt time.Time, err error) {
	type write struct {
		replica
		before     uint64
		wasTried   bool
		isUnderWay atomic.Bool // or has succeeded
	}
	var left []*write
	for i, r := range h.replicas {
		left = append(left, &write{replica: r, before: h.commands[i]})
	}
	for len(left) > 0 && err == nil {
		left = slices.DeleteFunc(left, func(w *write) bool {
			if w.State().Commands > w.before {
				if w.wasTried {
					wroteAt = time.Now()
				}
				return true
			}
			if w.Leads() && !w.isUnderWay.Swap(true) {
				w.wasTried = true
				go func() { w.isUnderWay.Store(w.Propose(ctx, make([]byte, h.Row.Bytes)) == nil) }()
			}
			return false
		})
		err = pause(ctx, max(time.Millisecond, time.Duration(len(h.replicas))*pollPerGroup))
	}
	return wroteAt, err
}

// rest waits until all replicas sleep, and records what they have applied.
func (h *hostProcess) rest(ctx context.Context) error {
	err := h.host.(sleeper).AwaitSleep(ctx)
	for i, r := range h.replicas {
		h.commands[i] = r.State().Commands
	}
	return err
}

// weigh measures the memory of the whole process and the descriptors that the groups have added. An idle process
// takes minutes to collect its garbage and to return the pages, so weigh has it do that at once.
//
// Each figure of memory is divided by the groups. The program links four libraries, and with 1,000 groups its code is a
// large part of the resident memory. The peak comes while the groups are created. The descriptors include connections.
func (h *hostProcess) weigh() error {
	runtime.GC() // what a sync.Pool holds outlasts one collection
	debug.FreeOSMemory()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	groups := float64(h.Row.Groups)
	h.weight = samples{}
	h.weight.add(residentMemory, float64(processMemory("VmRSS"))/groups)
	h.weight.add(peakResident, float64(processMemory("VmHWM"))/groups)
	h.weight.add(liveMemory, float64(m.HeapAlloc+m.StackInuse)/groups)
	open, err := countDescriptors()
	h.weight.add(descriptors, open-h.emptyDescriptors)
	return err
}

func countDescriptors() (int, error) {
	open, err := os.ReadDir("/proc/self/fd")
	return len(open), err
}

// forcedCollection is how often Go's runtime collects garbage in a process that allocates little.
const forcedCollection = 2 * time.Minute

// idle measures the CPU of a host that has nothing to do, and returns it with the results of weigh. If no collection
// has happened meanwhile, it times one and adds its share.
//
// The figure includes the files that this library still writes for its new groups, for Config.Repair.
// It misses this library's scrub, which runs once in 120 election timeouts. The hosts also share a wall clock,
// so their heartbeats leave together. Without that an idle host takes about 0.15 % of a core more.
func (h *hostProcess) idle(ctx context.Context) (samples, error) {
	from := usageNow()
	err := pause(ctx, h.Row.duration())
	to := usageNow()
	var collecting float64
	if to.collections == from.collections {
		before := usageNow()
		runtime.GC()
		collecting = 100 * float64(usageNow().cpu-before.cpu) / float64(forcedCollection)
	}
	h.weight.add(idleCPU, 100*float64(to.cpu-from.cpu)/float64(to.at.Sub(from.at))+collecting)
	return h.weight, err
}

const (
	wokenGroups = 100
	writePause  = 5 * time.Millisecond // before each timed write, so that all find the machine equally idle
)

// wake times two writes to each of some groups, one at a time. The first finds its group asleep. Only host 0 writes.
func (h *hostProcess) wake(ctx context.Context) (samples, error) {
	if h.Node != 0 {
		return nil, nil
	}
	led := slices.DeleteFunc(slices.Clone(h.replicas), func(r replica) bool { return !r.Leads() })
	if len(led) == 0 {
		return nil, errors.New("the host leads no group")
	}
	var asleep, awake latencies
	for _, r := range led[:min(wokenGroups, len(led))] {
		for _, took := range []*latencies{&asleep, &awake} {
			time.Sleep(writePause)
			began := time.Now()
			if err := r.Propose(ctx, make([]byte, h.Row.Bytes)); err != nil {
				return nil, err
			}
			took.add(time.Since(began))
		}
	}
	first, next := float64(asleep.percentile(50)), float64(awake.percentile(50))
	return samples{asleepWrite: {first}, awakeWrite: {next}, wakeFactor: {first / next}}, nil
}
