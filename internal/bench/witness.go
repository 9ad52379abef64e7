package main

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

// The rows of a witness measure the memory and the disk of its process, beside two data members with a large state.

// witnessNode is the number of the witness. The nodes before it found the cluster.
const witnessNode = 2

// The further steps of these rows.
const (
	stepAdmit step = "admit" // add the witness, and wait until it votes
	stepFlood step = "flood" // write as much as the state has, as fast as possible
	stepPeaks step = "peaks" // of the witness, since its start
)

func witnessRows() []row {
	r := row{Kind: witnessSize, Groups: 1, Bytes: valueBytes, Callers: 256, StateBytes: largestStateMiB << 20 / 4, WriteRate: 8 << 20}
	late := r
	late.AddedLate = true
	return []row{r, late}
}

func (r row) witnessCase() string {
	if r.AddedLate {
		return "added"
	}
	return "early"
}

var witnessCosts = ourTable{"This library: the process of a witness", witnessSize, []column{
	{"state, MiB", stateMiB, medianOf, 0},
	{"memory at its start, MiB", idleMemory, slices.Max[[]float64], 1},
	{"peak memory at 8 MiB/s, MiB", steadyMemory, slices.Max[[]float64], 1},
	{"peak disk at 8 MiB/s, MiB", steadyDisk, slices.Max[[]float64], 1},
	{"full speed, MiB/s", writeRate, medianOf, 0},
	{"peak memory at full speed, MiB", peakMemory, slices.Max[[]float64], 1},
	{"peak disk at full speed, MiB", peakDisk, slices.Max[[]float64], 1},
}}

// witnessPeaks adds the witness before the state is loaded, or afterwards under steady writes. Then it lets as many bytes
// pass through the log as the state has.
func (t task) witnessPeaks(ctx context.Context, s samples) error {
	hs, err := t.startHosts(ctx)
	if err != nil {
		return err
	}
	defer hs.kill()
	if err := hs.found(ctx, t.Row.Groups); err != nil {
		return err
	}
	peaks := func() (samples, error) {
		answers, err := hs.ask(ctx, stepPeaks)
		if err != nil {
			return nil, err
		}
		return answers[witnessNode].Samples, nil
	}
	idle, err := peaks()
	if err != nil {
		return err
	}
	steps := []step{stepAdmit, stepIngest, stepLoad}
	if t.Row.AddedLate {
		steps = []step{stepIngest, stepLoad, stepAdmit}
	}
	if err := hs.take(ctx, steps...); err != nil {
		return err
	}
	time.Sleep(t.duration())
	written, err := hs.ask(ctx, stepPeriod)
	if err != nil {
		return err
	}
	if failed := written[sender].Period.Writes.Failed; failed > 0 {
		s.add(failures, float64(failed))
	}
	steady, err := peaks()
	if err != nil {
		return err
	}
	if err := hs.take(ctx, stepUnload); err != nil {
		return err
	}
	began := time.Now()
	if err := hs.take(ctx, stepFlood); err != nil {
		return err
	}
	s.add(writeRate, mebibytes(t.Row.StateBytes)/time.Since(began).Seconds())
	flooded, err := peaks()
	if err != nil {
		return err
	}
	s.add(stateMiB, mebibytes(t.Row.StateBytes))
	s[idleMemory], s[steadyMemory], s[steadyDisk] = idle[peakMemory], steady[peakMemory], steady[peakDisk]
	s[peakMemory], s[peakDisk] = flooded[peakMemory], flooded[peakDisk]
	_, err = t.awaitEqual(ctx, dataMembers{hs})
	return err
}

// dataMembers are hosts without their witness.
type dataMembers struct{ *hosts }

func (d dataMembers) states(ctx context.Context) ([]state, error) {
	states, err := d.hosts.states(ctx)
	return states[:min(witnessNode, len(states))], err
}

// witnessProcess is the state of a process between the steps of these rows. That of a data member takes most as in a move.
type witnessProcess struct {
	*moveProcess
	node      *ourDatabaseNode
	dir       string
	diskBytes int64 // the peak
	stopDisk  func()
}

func (w *witnessProcess) take(ctx context.Context, s step) (a answer, err error) {
	switch {
	case s == stepOpen:
		err = w.open()
	case w.Node == witnessNode && s == stepPeaks:
		a.Samples, err = w.peaks()
	case w.Node == witnessNode, s == stepPeaks:
	case s == stepAdmit:
		err = w.onSender(func() error { return w.node.Add(ctx, witnessNode) })
	case s == stepFlood:
		err = w.onSender(func() error {
			return w.write(w.Row.StateBytes/w.Row.Bytes, w.Row.Callers, func(ctx context.Context, _ int, command []byte) error {
				return w.node.Propose(ctx, command)
			})
		})
	default:
		return w.moveProcess.take(ctx, s)
	}
	return a, err
}

func (w *witnessProcess) open() error {
	o, err := w.options().forMember(w.Node)
	if err != nil {
		return err
	}
	if w.dir = o.Dir; w.Node == witnessNode {
		w.watchDisk()
	} else {
		if w.database, err = openDatabase(o.Dir+"-database", w.Prepared); err != nil {
			return err
		}
		w.stopHeap = watchHeap()
	}
	w.node, err = openOurDatabaseNode(o, w.database)
	w.host, w.databaseHost = w.node, w.node
	return err
}

func (w *witnessProcess) watchDisk() {
	w.stopDisk = watch(func() { w.diskBytes = max(w.diskBytes, allocatedIn(w.dir)) })
}

// peaks fails if the witness has stopped, because it would then need very little.
func (w *witnessProcess) peaks() (samples, error) {
	w.stopDisk()
	defer w.watchDisk()
	if err := w.node.Err(); err != nil {
		return nil, fmt.Errorf("the witness has stopped: %w", err)
	}
	s := samples{}
	s.memory(peakMemory, "VmHWM")
	s.add(peakDisk, mebibytes(int(w.diskBytes)))
	return s, nil
}

// allocatedIn returns the space that the files below a directory take, with what they have only reserved.
func allocatedIn(dir string) (sum int64) {
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil {
			return nil
		}
		if info, err := entry.Info(); err == nil {
			sum += info.Sys().(*syscall.Stat_t).Blocks * 512
		}
		return nil
	})
	return sum
}
