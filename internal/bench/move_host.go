package main

import (
	"context"
	"fmt"
)

// The further steps of the rows of moves.
const (
	stepIngest   step = "ingest"   // load the prepared state, and compact the log past that command
	stepPeriod   step = "period"   // end a period of measurement, and begin the next
	stepAdd      step = "add"      // begin to add the newcomer
	stepProgress step = "progress" // of the database
	stepSessions step = "sessions" // write in sessions
)

// The hosts of a move, and its group.
const (
	sender      = 0 // leads, and has the writers
	newcomer    = 3 // the hosts before it found the group
	movingGroup = 1
)

// databaseHost is a host of one group, whose state machine is a [database].
type databaseHost interface {
	host

	// Join prepares for a replica that the leader adds later.
	Join() error

	// Compact reports whether the log has dropped the entry at an index. It may need further commands for that.
	Compact(ctx context.Context, index uint64) (bool, error)

	// Add makes another host a member. It need not wait for the new replica.
	Add(ctx context.Context, node int) error
}

// period is what a host has measured between two steps.
type period struct {
	Writes       writeFigures // on the sender
	HeapBytes    uint64       // the peak of the live heap
	WrittenBytes uint64       // by this library to its files, if the row counts them
}

// moveProcess is the state of a host's process between the steps of a move.
type moveProcess struct {
	*hostProcess
	database     *database
	databaseHost databaseHost
	writers      *steadyWriters // nil: there are none
	stopHeap     func() uint64
	added        chan error
}

func (m *moveProcess) take(ctx context.Context, s step) (a answer, err error) {
	switch s {
	case stepOpen:
		err = m.open()
	case stepCreate:
		err = m.createOrJoin(ctx)
	case stepIngest:
		err = m.onSender(func() error { return m.ingest(ctx) })
	case stepLoad:
		if m.Node == sender && m.Row.WriteRate > 0 {
			m.writers = startSteadyWriters(m.replicas[0], m.Row)
		}
	case stepPeriod:
		a.Period = m.endPeriod()
	case stepAdd:
		go func() { m.added <- m.onSender(func() error { return m.databaseHost.Add(ctx, newcomer) }) }()
	case stepProgress:
		a.Progress, err = m.progress()
	case stepSessions:
		err = m.onSender(func() error { return m.writeInSessions(ctx) })
	case stepUnload:
		if m.writers != nil {
			err = m.writers.stop()
		}
	case stepState:
		a.State = m.database.sum.state()
	default:
		return m.hostProcess.take(ctx, s)
	}
	return a, err
}

func (m *moveProcess) onSender(do func() error) error {
	if m.Node != sender {
		return nil
	}
	return do()
}

func (m *moveProcess) open() error {
	o, err := m.optionsOf(m.Node)
	if err != nil {
		return err
	}
	if m.database, err = openDatabase(o.Dir+"-database", m.Prepared); err != nil {
		return err
	}
	m.databaseHost, err = peers[m.Peer].openDatabaseHost(o, m.database)
	m.host, m.stopHeap, m.added = m.databaseHost, watchHeap(), make(chan error, 1)
	return err
}

func (m *moveProcess) createOrJoin(ctx context.Context) error {
	if m.Node == newcomer {
		return m.databaseHost.Join()
	}
	return m.create(ctx)
}

// ingest leaves a state that a newcomer can get only as a snapshot.
func (m *moveProcess) ingest(ctx context.Context) error {
	leader := m.replicas[0]
	if err := leader.Propose(ctx, loadCommand); err != nil {
		return err
	}
	loaded := m.database.progressNow().Applied
	for {
		const callers = 1024 // enough for a long round trip
		if err := m.write(callers, callers, func(ctx context.Context, _ int, command []byte) error { return leader.Propose(ctx, command) }); err != nil {
			return err
		}
		if compacted, err := m.databaseHost.Compact(ctx, loaded); compacted || err != nil {
			return err
		}
	}
}

// write proposes a number of commands as fast as it can. All must succeed.
func (m *moveProcess) write(commands, callers int, propose func(ctx context.Context, caller int, command []byte) error) error {
	l := &load{bytes: m.Row.Bytes, callers: callers, count: commands, do: propose, retry: func(context.Context) {}}
	if err := l.run(samples{}); err != nil {
		return err
	}
	if err := l.firstErr.Load(); err != nil {
		return fmt.Errorf("%d commands have failed; the first error: %w", l.failed.Load(), *err)
	}
	return nil
}

func (m *moveProcess) endPeriod() (p period) {
	if m.writers != nil {
		p.Writes = m.writers.endPeriod()
	}
	p.HeapBytes, p.WrittenBytes = m.stopHeap(), ourWrittenBytes.Swap(0)
	m.stopHeap = watchHeap()
	return p
}

// progress fails once the library has refused the newcomer, or has given up on it.
func (m *moveProcess) progress() (databaseProgress, error) {
	p := m.database.progressNow()
	select {
	case err := <-m.added:
		if err != nil {
			return p, fmt.Errorf("the newcomer was not added, with %d views begun: %w", p.Views, err)
		}
	default:
	}
	return p, nil
}
