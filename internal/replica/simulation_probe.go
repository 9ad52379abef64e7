package replica

import (
	"iter"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/state"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/session"
)

// Probe lets the simulation check a replica's state from outside this package, and take the steps
// of goroutines one at a time. Only the replica's owner may use it. The library itself does not.
type Probe struct{ r *Replica }

// Probe returns the probe of a replica.
func (r *Replica) Probe() Probe { return Probe{r} }

func (p Probe) Driver() driver.Probe     { return driver.NewProbe(p.r.driver) }
func (p Probe) IsServing() bool          { return p.r.state == stateServing }
func (p Probe) IsBetweenDisks() bool     { return p.r.state == stateBetweenDisks }
func (p Probe) IsReceiving() bool        { return p.r.receiving.receiver.IsReceiving() }
func (p Probe) Ticket() *proto.Ticket    { return p.r.ticket }
func (p Probe) BlockedReason() string    { return p.r.blockedReason }
func (p Probe) Sessions() *session.Table { return p.r.sessions }

// Survived returns what the state machine had applied when the last disk was released.
func (p Probe) Survived() proto.Index { return p.r.survived }

// Reached returns the last entry that the state machine reflects.
func (p Probe) Reached() proto.Index { return p.r.applier.reached }

// Gathered returns the commands that are being applied.
func (p Probe) Gathered() []Command { return p.r.applier.commands }

// PendingBytes returns what the queue of proposals counts against its bound.
func (p Probe) PendingBytes() int { return p.r.Inbox.pending }

// WaitingForCapacity returns how many callers wait because the queue of proposals is full.
func (p Probe) WaitingForCapacity() int { return len(p.r.Inbox.waiting) - p.r.Inbox.cancelledWaits }

// HasFlights reports whether the replica keeps anything for commands that it has forwarded.
func (p Probe) HasFlights() bool {
	f := &p.r.forwarder
	return len(f.lists) > 0 || f.latest != [2]*flight{} || p.r.values.isWatched.Load()
}

// LastChunk returns when a replica on a host last accepted a chunk of a snapshot.
func (p Probe) LastChunk() time.Duration { return p.r.share.lastChunk }

// SharesRead reports whether several readers have joined a group that gathers.
func (p Probe) SharesRead() bool {
	return slices.ContainsFunc(p.r.Inbox.groups[:], func(g *ReadGroup) bool { return g != nil && g.members > 1 })
}

// WatchApplier gives the applier of the present disk a separate clock, and passes its events to see before they are posted.
func (p Probe) WatchApplier(now func() time.Duration, see func(core.Event)) {
	p.r.applier.now, p.r.applier.replica = now, watchedReporter{p.r, see}
}

type watchedReporter struct {
	replica *Replica
	see     func(core.Event)
}

func (w watchedReporter) Post(event core.Event) {
	w.see(event)
	w.replica.Post(event)
}

func (w watchedReporter) postApplied(e state.EntriesApplied) {
	w.see(&e)
	w.replica.postApplied(e)
}

// TakeEvents removes the events that wait for the next turn, and returns them.
func (p Probe) TakeEvents() []core.Event { return p.r.Inbox.dequeue(reusable{}, 0, false).events }

// RefuseCalls is the part of a turn between two disks that steps no procedure.
func (p Probe) RefuseCalls() { p.r.refuseBetweenDisks() }

// Replacement returns the procedure that runs between two disks.
func (p Probe) Replacement() procedure.Procedure { return p.r.replacement.procedure }

// TaskStep is a procedure at one of its actions. It is equal until the procedure takes its next one.
type TaskStep struct {
	Procedure procedure.Procedure
	task      *Task
	serial    int
}

// Steps yields the procedures that are under way.
func (p Probe) Steps() iter.Seq[TaskStep] {
	return func(yield func(TaskStep) bool) {
		for _, t := range p.r.tasks.running {
			if !t.isOver && !yield(TaskStep{t.procedure, t, t.serial}) {
				return
			}
		}
	}
}
