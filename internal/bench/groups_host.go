package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync/atomic"
	"time"
)

// step is a line that a host's process reads. It prints an answer when it has finished the step.
type step string

// The steps of a cell, in order.
const (
	stepOpen     step = "open"
	stepCreate   step = "create"   // a replica of each group
	stepSpread   step = "spread"   // hand over the groups that another host should lead
	stepLoad     step = "load"     // start the callers
	stepCollect  step = "collect"  // garbage
	stepMeasure  step = "measure"  // begin to count
	stepMeasured step = "measured" // stop counting. The callers go on, because another host may still count.
	stepUnload   step = "unload"   // stop the callers
	stepState    step = "state"
	stepClose    step = "close"
)

// The further steps of the rows of sleeping groups.
const (
	stepBegin   step = "begin"   // with one further group
	stepFound   step = "found"   // create the groups, and write to each
	stepRest    step = "rest"    // until all replicas sleep
	stepWeigh   step = "weigh"   // memory and descriptors
	stepIdle    step = "idle"    // measure the CPU
	stepWake    step = "wake"    // some groups, by writes
	stepSurvive step = "survive" // write to each group, after a host was killed
)

// answer is the result of a step. Most steps leave it empty.
type answer struct {
	LedAtHome int              // stepSpread: groups that this host should lead, and leads
	Measured  *measurement     // stepUnload
	State     state            // stepState
	WroteAt   time.Time        // stepFound, stepSurvive
	Samples   samples          // stepIdle, stepWake
	Peaks     peaks            // stepPeaks
	Period    period           // stepPeriod
	Progress  databaseProgress // stepProgress
}

// measurement is one host's share of a load.
type measurement struct {
	outcome
	Duration, CPU time.Duration
	Mallocs       uint64
	PeakBytes     uint64
}

// homeOf returns the host that should lead the group with an index, which counts from 0.
func (r row) homeOf(index int) int { return index % r.members() }

// hostProcess is the state of a host's process between steps.
type hostProcess struct {
	task
	host     host
	replicas []replica

	load     *groupLoad
	from, to usage

	emptyDescriptors int      // before there were groups
	commands         []uint64 // that each replica had applied when it fell asleep
	weight           samples
}

// runHost is the body of a host's process.
func (t task) runHost(ctx context.Context, in io.Reader, out io.Writer) error {
	h := &hostProcess{task: t}
	take := h.take
	switch t.Row.Kind {
	case move, written:
		take = (&moveProcess{hostProcess: h}).take
	case witnessSize:
		take = (&witnessProcess{moveProcess: &moveProcess{hostProcess: h}}).take
	}
	for lines := bufio.NewScanner(in); lines.Scan(); {
		a, err := take(ctx, step(lines.Text()))
		if err != nil {
			return fmt.Errorf("host %d, step %q: %w", t.Node, lines.Text(), err)
		}
		if err := json.NewEncoder(out).Encode(a); err != nil {
			return err
		}
	}
	return nil
}

func (h *hostProcess) take(ctx context.Context, s step) (a answer, err error) {
	switch s {
	case stepOpen:
		err = h.openHost()
	case stepCreate:
		err = h.create(ctx)
	case stepSpread:
		a.LedAtHome = h.spread(ctx)
	case stepLoad:
		h.load = startGroupLoad(h.replicas, h.Row, h.Node)
	case stepCollect:
		runtime.GC()
	case stepMeasure:
		h.from = usageNow()
		h.load.stage.Store(measuring)
	case stepMeasured:
		h.load.stage.Store(warming)
		h.to = usageNow()
	case stepUnload:
		a.Measured, err = h.unload()
	case stepState:
		a.State = digest(h.replicas)
	case stepClose:
		err = h.host.Close()
	case stepBegin:
		err = h.begin(ctx)
	case stepFound:
		a.WroteAt, err = h.found(ctx)
	case stepRest:
		err = h.rest(ctx)
	case stepWeigh:
		err = h.weigh()
	case stepIdle:
		a.Samples, err = h.idle(ctx)
	case stepWake:
		a.Samples, err = h.wake(ctx)
	case stepSurvive:
		a.WroteAt, err = h.survive(ctx)
	default:
		err = errors.New("there is no such step")
	}
	return a, err
}

func (h *hostProcess) openHost() error {
	o, err := h.optionsOf(h.Node)
	if err == nil {
		h.host, err = peers[h.Peer].openHost(o)
	}
	return err
}

func (h *hostProcess) create(ctx context.Context) error {
	h.replicas = make([]replica, h.Row.groups())
	return inParallel(len(h.replicas), func(i int) (err error) {
		h.replicas[i], err = h.host.Create(ctx, i+1)
		return err
	})
}

// spread hands each group that this host leads to its home, and returns how many it keeps.
func (h *hostProcess) spread(ctx context.Context) int {
	var kept atomic.Int64
	_ = inParallel(len(h.replicas), func(i int) error { // the next step repeats a failed transfer
		if !h.replicas[i].Leads() {
			return nil
		}
		if home := h.Row.homeOf(i); home != h.Node {
			return h.replicas[i].Transfer(ctx, home)
		}
		kept.Add(1)
		return nil
	})
	return int(kept.Load())
}

func (h *hostProcess) unload() (*measurement, error) {
	if err := h.load.stop(); err != nil {
		return nil, err
	}
	return &measurement{
		outcome: h.load.outcome(), Duration: h.to.at.Sub(h.from.at), CPU: h.to.cpu - h.from.cpu,
		Mallocs: h.to.mallocs - h.from.mallocs, PeakBytes: processMemory("VmHWM"),
	}, nil
}

// digest returns the commands of all replicas together, and a checksum over their states.
func digest(replicas []replica) state {
	var all machine
	var commands uint64
	for _, r := range replicas {
		s := r.State()
		all.apply(fmt.Append(nil, s))
		commands += s.Commands
	}
	return state{commands, all.state().Checksum}
}
