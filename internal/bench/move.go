package main

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// move measures how a fourth host gets a replica of a large state. The time runs from the call that adds the member until
// [moveProgress] finds that it has caught up. The hosts are polled every 20 ms.
//
// A move takes longer than a pipe, because the receiver restores a state only once that is whole and durable. All
// four hosts also share the CPUs and one disk.
func (t task) move(ctx context.Context, s samples) error {
	return t.withLoadedHosts(ctx, func(hs *hosts) error {
		during, err := t.underLoad(ctx, hs, s, func() error { return t.timeMove(ctx, hs, s) })
		if err != nil {
			return err
		}
		s.add(senderHeap, during[sender].Period.HeapBytes)
		s.add(receiverHeap, during[newcomer].Period.HeapBytes)
		return awaitEqual(ctx, hs.states)
	})
}

// underLoad runs move while the hosts take the row's writes. It adds the figures of those, and returns what the hosts
// have measured during the move.
func (t task) underLoad(ctx context.Context, hs *hosts, s samples, move func() error) (during []answer, err error) {
	if err := hs.take(ctx, stepLoad); err != nil {
		return nil, err
	}
	before, err := t.periodBeforeMove(ctx, hs)
	if err != nil {
		return nil, err
	}
	if err := move(); err != nil {
		return nil, err
	}
	if during, err = hs.ask(ctx, stepPeriod); err != nil {
		return nil, err
	}
	if t.Row.WriteRate > 0 {
		calm, moving := before[sender].Period.Writes, during[sender].Period.Writes
		s.addFailures(calm.Failed + moving.Failed)
		s.add(writeRate, moving.BytesPerSecond)
		s.add(p99Before, calm.P99)
		s.add(p99, moving.P99)
	}
	return during, hs.take(ctx, stepUnload)
}

// withLoadedHosts runs measure on hosts whose group has the row's state.
func (t task) withLoadedHosts(ctx context.Context, measure func(*hosts) error) error {
	hs, err := t.startHosts(ctx)
	if err != nil {
		return err
	}
	defer hs.kill()
	if err := hs.found(ctx, t.Row.groups()); err != nil {
		return err
	}
	if err := hs.take(ctx, stepIngest); err != nil {
		return err
	}
	return measure(hs)
}

// periodBeforeMove measures the hosts after a warm-up. The period is empty in a row without writers.
func (t task) periodBeforeMove(ctx context.Context, hs *hosts) ([]answer, error) {
	length := t.Row.duration()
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

// timeMove adds the newcomer, and follows it until it has caught up. One that never does runs into cellLimit.
func (t task) timeMove(ctx context.Context, hs *hosts, s samples) error {
	began := time.Now()
	if err := hs.take(ctx, stepAdd); err != nil {
		return err
	}
	var m moveProgress
	for !m.isFinished() {
		time.Sleep(2 * pollInterval)
		answers, err := hs.ask(ctx, stepProgress)
		if err != nil {
			return err
		}
		if err := m.observe(answers, time.Since(began)); err != nil {
			return err
		}
	}
	if m.receiver.RestoredBytes < t.Row.StateBytes {
		return fmt.Errorf("the newcomer has restored %d of %d bytes", m.receiver.RestoredBytes, t.Row.StateBytes)
	}
	s.add(moveTime, time.Since(began))
	s.add(arriveTime, m.arrivedAfter)
	s.add(snapshotRate, float64(t.Row.StateBytes)/m.restoredAfter.Seconds())
	s.add(viewsWritten, m.views)
	s.add(restoresBegun, m.receiver.Restores)
	return nil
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
