package main

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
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

// peaks are the most bytes that the process of a witness has used. Memory is resident, and includes the code of the
// other libraries, so the row also reports it at the start. Disk is the space allocated to its directory.
type peaks struct{ Memory, Disk uint64 }

// weighWitness adds the witness before the state is loaded, or afterwards under steady writes. Then it lets as many bytes
// pass through the log as the state has.
func (t task) weighWitness(ctx context.Context, s samples) error {
	hs, err := t.startHosts(ctx)
	if err != nil {
		return err
	}
	defer hs.kill()
	if err := hs.found(ctx, t.Row.groups()); err != nil {
		return err
	}
	start, err := hs.witnessPeaks(ctx)
	if err != nil {
		return err
	}
	steps := []step{stepAdmit, stepIngest, stepLoad}
	if t.Row.With == lateWitness {
		steps = []step{stepIngest, stepLoad, stepAdmit}
	}
	if err := hs.take(ctx, steps...); err != nil {
		return err
	}
	time.Sleep(t.Row.duration())
	periods, err := hs.ask(ctx, stepPeriod)
	if err != nil {
		return err
	}
	s.addFailures(periods[sender].Period.Writes.Failed)
	steady, err := hs.witnessPeaks(ctx)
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
	s.add(writeRate, float64(t.Row.StateBytes)/time.Since(began).Seconds())
	flooded, err := hs.witnessPeaks(ctx)
	if err != nil {
		return err
	}
	s.add(startMemory, start.Memory)
	s.add(steadyMemory, steady.Memory)
	s.add(steadyDisk, steady.Disk)
	s.add(peakMemory, flooded.Memory)
	s.add(peakDisk, flooded.Disk)
	return awaitEqual(ctx, func(ctx context.Context) ([]state, error) {
		states, err := hs.states(ctx)
		return states[:min(witnessNode, len(states))], err // a witness has no state
	})
}

func (hs *hosts) witnessPeaks(ctx context.Context) (peaks, error) {
	answers, err := hs.ask(ctx, stepPeaks)
	if err != nil {
		return peaks{}, err
	}
	return answers[witnessNode].Peaks, nil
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
		a.Peaks, err = w.peaks()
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
	o, err := w.optionsOf(w.Node)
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
func (w *witnessProcess) peaks() (peaks, error) {
	w.stopDisk()
	defer w.watchDisk()
	if err := w.node.Err(); err != nil {
		return peaks{}, fmt.Errorf("the witness has stopped: %w", err)
	}
	return peaks{processMemory("VmHWM"), uint64(w.diskBytes)}, nil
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
