package raft

import (
	"iter"
	"time"

	"github.com/raft/raft/internal/session"
)

// replicaProbe lets the simulation check a replica's state from outside this package, and take the steps
// of goroutines one at a time. Only the replica's owner may use it. The library itself does not.
type replicaProbe struct{ r *replica }

// probe returns the probe of a replica.
func (r *replica) probe() replicaProbe { return replicaProbe{r} }

func (p replicaProbe) driver() driverProbe      { return newDriverProbe(p.r.driver) }
func (p replicaProbe) isServing() bool          { return p.r.state == stateServing }
func (p replicaProbe) isBetweenDisks() bool     { return p.r.state == stateBetweenDisks }
func (p replicaProbe) isReceiving() bool        { return p.r.receiving.receiver.isReceiving() }
func (p replicaProbe) ticket() *ticket          { return p.r.ticket }
func (p replicaProbe) hindrance() string        { return p.r.hindrance }
func (p replicaProbe) sessions() *session.Table { return p.r.sessions }

// survived returns what the state machine had applied when the last disk was released.
func (p replicaProbe) survived() Index { return p.r.survived }

// reached returns the last entry that the state machine reflects.
func (p replicaProbe) reached() Index { return p.r.applier.reached }

// gathered returns the commands that are being applied.
func (p replicaProbe) gathered() []Command { return p.r.applier.commands }

// pendingBytes returns what the queue of proposals counts against its bound.
func (p replicaProbe) pendingBytes() int { return p.r.inbox.pending }

// readers returns how many readers have joined a group that gathers.
func (p replicaProbe) readers(g *readGroup) int { return g.members }

// watchApplier gives the applier of the present disk its own clock, and shows its events to see first.
func (p replicaProbe) watchApplier(now func() time.Duration, see func(driverEvent)) {
	p.r.applier.now = now
	p.r.applier.report = func(event driverEvent) {
		see(event)
		p.r.post(event)
	}
}

// refuseCalls is the part of a turn between two disks that steps no procedure.
func (p replicaProbe) refuseCalls() { p.r.refuseBetweenDisks() }

// replacement returns the procedure that runs between two disks.
func (p replicaProbe) replacement() procedure { return p.r.replacement.procedure }

// taskStep is a procedure at one of its actions. It is equal until the procedure takes its next one.
type taskStep struct {
	procedure procedure
	task      *task
	serial    int
}

// steps yields the procedures that are under way.
func (p replicaProbe) steps() iter.Seq[taskStep] {
	return func(yield func(taskStep) bool) {
		for _, t := range p.r.tasks.running {
			if !t.isOver && !yield(taskStep{t.procedure, t, t.serial}) {
				return
			}
		}
	}
}
