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
	err = h.profiled("create", func() error {
		if err = h.create(ctx); err == nil {
			h.commands = make([]uint64, len(h.replicas))
			wroteAt, err = h.writeToAll(ctx)
		}
		return err
	})
	return wroteAt, err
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
	err = h.profiled("kill", func() error {
		wroteAt, err = h.writeToAll(ctx)
		return err
	})
	return wroteAt, err
}

// pollPerGroup sets the pause between two looks at all groups, so that looking takes a small, fixed share of the CPU.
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
			if leads, _ := w.Leadership(); leads && !w.isUnderWay.Swap(true) {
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
func (h *hostProcess) weigh() error {
	runtime.GC() // what a sync.Pool holds outlasts one collection
	debug.FreeOSMemory()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	process, groups := samples{}, float64(h.Row.Groups)
	process.memory(idleMemory, "VmRSS")
	process.memory(peakMemory, "VmHWM")
	open, err := countDescriptors()
	h.weight = samples{
		residentKiB: {medianOf(process[idleMemory]) * 1024 / groups},
		peakKiB:     {medianOf(process[peakMemory]) * 1024 / groups},
		liveKiB:     {float64(m.HeapAlloc+m.StackInuse) / 1024 / groups},
		descriptors: {float64(open - h.emptyDescriptors)},
	}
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
func (h *hostProcess) idle(ctx context.Context) (samples, error) {
	var from, to usage
	err := h.profiled("idle", func() error {
		from = usageNow(h.Dir)
		err := pause(ctx, h.duration())
		to = usageNow(h.Dir)
		return err
	})
	var collecting float64
	if to.collections == from.collections {
		before := usageNow(h.Dir)
		runtime.GC()
		collecting = 100 * float64(usageNow(h.Dir).cpu-before.cpu) / float64(forcedCollection)
	}
	h.weight.add(collectorCPU, collecting)
	h.weight.add(idleCPU, 100*float64(to.cpu-from.cpu)/float64(to.at.Sub(from.at))+collecting)
	return h.weight, err
}

const (
	wokenGroups = 100
	writePause  = 5 * time.Millisecond // before each timed write, so that all find the machine equally idle
)

// wake times two writes to each of some groups, one at a time. The first finds its group asleep. Only host 0 writes.
func (h *hostProcess) wake(ctx context.Context) (samples, error) {
	s := samples{}
	if h.Node != 0 {
		return s, nil
	}
	for _, r := range h.replicas {
		if leads, _ := r.Leadership(); !leads || len(s[asleepWrite]) == wokenGroups {
			continue
		}
		for _, m := range []metric{asleepWrite, awakeWrite} {
			time.Sleep(writePause)
			began := time.Now()
			if err := r.Propose(ctx, make([]byte, h.Row.Bytes)); err != nil {
				return nil, err
			}
			s.add(m, micros(time.Since(began)))
		}
	}
	if len(s) == 0 {
		return nil, errors.New("the host leads no group")
	}
	return s, nil
}
