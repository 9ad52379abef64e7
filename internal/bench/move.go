package main

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// largeState measures a row of moves.
func (t task) largeState(ctx context.Context, s samples) error {
	switch {
	case t.Peer == pipe:
		return t.pipe(ctx, s)
	case t.Row.Move == noMove:
		return t.bytesWritten(ctx, s)
	default:
		return t.move(ctx, s)
	}
}

// move measures how a fourth host gets a replica of a large state.
func (t task) move(ctx context.Context, s samples) error {
	return t.withLoadedHosts(ctx, s, func(hs *hosts) error {
		var finished bool
		before, during, err := t.underLoad(ctx, hs, func() (err error) {
			finished, err = t.timeMove(ctx, hs, s)
			return err
		})
		if err != nil {
			return err
		}
		s.addHeaps(before, during)
		s.addWrites(before, during)
		if finished {
			_, err = t.awaitEqual(ctx, hs)
		}
		return err
	})
}

// underLoad runs move while the hosts take the row's writes, and returns what they have measured before and during that.
func (t task) underLoad(ctx context.Context, hs *hosts, move func() error) (before, during []answer, err error) {
	if err := hs.take(ctx, stepLoad); err != nil {
		return nil, nil, err
	}
	if before, err = t.periodBeforeMove(ctx, hs); err != nil {
		return nil, nil, err
	}
	if err := move(); err != nil {
		return nil, nil, err
	}
	if during, err = hs.ask(ctx, stepPeriod); err != nil {
		return nil, nil, err
	}
	return before, during, hs.take(ctx, stepUnload)
}

// withLoadedHosts runs measure on hosts whose group has the row's state.
func (t task) withLoadedHosts(ctx context.Context, s samples, measure func(*hosts) error) error {
	hs, err := t.startHosts(ctx)
	if err != nil {
		return err
	}
	defer hs.kill()
	if err := hs.found(ctx, t.Row.Groups); err != nil {
		return err
	}
	if err := hs.take(ctx, stepIngest); err != nil {
		return err
	}
	s.add(stateMiB, mebibytes(t.Row.StateBytes))
	return measure(hs)
}

// periodBeforeMove measures the hosts after a warm-up. The period is empty in a row without writers.
func (t task) periodBeforeMove(ctx context.Context, hs *hosts) ([]answer, error) {
	length := t.duration()
	if t.Row.WriteRate == 0 {
		length = 0
	}
	time.Sleep(warmUpFor(length))
	if err := hs.take(ctx, stepPeriod); err != nil {
		return nil, err
	}
	time.Sleep(length)
	return hs.ask(ctx, stepPeriod)
}

// timeMove adds the newcomer, and follows it until it has caught up or the time is over.
func (t task) timeMove(ctx context.Context, hs *hosts, s samples) (finished bool, err error) {
	began := time.Now()
	if err := hs.take(ctx, stepAdd); err != nil {
		return false, err
	}
	var m moveProgress
	for !m.isFinished() && time.Since(began) < t.MoveLimit {
		time.Sleep(2 * pollInterval)
		answers, err := hs.ask(ctx, stepProgress)
		if err != nil {
			return false, err
		}
		if err := m.observe(answers, time.Since(began)); err != nil {
			return false, err
		}
	}
	s.add(viewsWritten, float64(m.views))
	s.add(restoresBegun, float64(m.receiver.Restores))
	switch {
	case !m.isFinished():
		s.add(neverCaughtUp, t.MoveLimit.Seconds())
		return false, nil
	case m.receiver.RestoredBytes < t.Row.StateBytes:
		return false, fmt.Errorf("the newcomer has restored %d of %d bytes", m.receiver.RestoredBytes, t.Row.StateBytes)
	}
	s.add(arrivedSeconds, m.arrivedAfter.Seconds())
	s.addMoveTimes(t.Row.StateBytes, m.restoredAfter, time.Since(began))
	return true, nil
}

// moveProgress decides when a move has ended: the newcomer has restored a snapshot, and has applied what was committed
// when that restore ended. Each further restore sets a new goal. Otherwise a newcomer that gets one snapshot after
// another would seem to have caught up.
type moveProgress struct {
	receiver      databaseProgress
	views         int           // of all founders
	goal          uint64        // an index; 0 until the latest restore has ended
	arrivedAfter  time.Duration // when the latest restore began
	restoredAfter time.Duration // when goal was set
}

func (m *moveProgress) observe(answers []answer, elapsed time.Duration) error {
	receiver := answers[newcomer].Progress
	if receiver.Restores == 0 && receiver.Applied > 0 {
		return errors.New("the newcomer has got its state from the log, without a snapshot")
	}
	if receiver.Restores > m.receiver.Restores {
		m.goal, m.arrivedAfter = 0, elapsed
	}
	m.receiver, m.views = receiver, 0
	var committed uint64
	for _, founder := range answers[:newcomer] {
		m.views += founder.Progress.Views
		committed = max(committed, founder.Progress.Applied)
	}
	if m.goal == 0 && receiver.RestoredBytes > 0 {
		m.goal, m.restoredAfter = committed, elapsed
	}
	return nil
}

func (m *moveProgress) isFinished() bool { return m.goal > 0 && m.receiver.Applied >= m.goal }

func (s samples) addMoveTimes(stateBytes int, restored, caughtUp time.Duration) {
	s.add(moveSeconds, caughtUp.Seconds())
	s.add(secondsPerGiB, caughtUp.Seconds()/(mebibytes(stateBytes)/1024))
	s.add(restoredSeconds, restored.Seconds())
	s.add(snapshotRate, mebibytes(stateBytes)/restored.Seconds())
}

// addHeaps compares the hosts during a move with the time before it.
func (s samples) addHeaps(before, during []answer) {
	addHeap := func(host int, whole, rise metric) {
		peak := during[host].Period.HeapMiB
		s.add(whole, peak)
		s.add(rise, max(0, peak-before[host].Period.HeapMiB))
	}
	addHeap(sender, senderHeap, senderHeapRise)
	addHeap(newcomer, receiverHeap, receiverHeapRise)
}

// addWrites does the same for the writers.
func (s samples) addWrites(before, during []answer) {
	calm, moving := before[sender].Period.Writes, during[sender].Period.Writes
	if failed := calm.Failed + moving.Failed; failed > 0 {
		s.add(failures, float64(failed))
	}
	if calm.P99 > 0 {
		s.add(writeRate, moving.MiBPerSecond)
		s.add(p99Before, millis(calm.P99))
		s.add(p99During, millis(moving.P99))
		s.add(p99Factor, float64(moving.P99)/float64(calm.P99))
	}
}
