package driver

import (
	"time"

	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
)

// What a driver is given between its creation and its first step.

// Resume makes a new driver continue with what its node has found.
func (d *Driver) Resume(found state.Recovered) {
	t := &d.turn
	d.core.Resume(found.Partial, found.Applied)
	d.state.Resume(t, found)
	d.standing.WarnOfOldState(t)
	if t.IsWitness() {
		t.Applied = t.Commit()
	}
	if t.Settings().DurableMachine {
		t.Applied = found.Applied
		d.room.NoteReceived(found.SnapshotBytes) // the first step drops that unless a restore is due
		d.noteDurable(state.Synced{Index: found.Checkpoint.Index, SessionBytes: uint64(len(found.Checkpoint.Sessions))})
	}
}

// ResumeAt makes the driver of a new incarnation continue with a state machine and sessions that are at an entry.
func (d *Driver) ResumeAt(applied proto.Index) {
	d.turn.Applied = applied
	d.state.ResumeAt(applied)
}

// ResumeRepeats tells a driver which repeats the sessions have found in the entries after an index, up to the applied one.
func (d *Driver) ResumeRepeats(after proto.Index, repeats []proto.Index, hasSessions bool) {
	d.feed.NoteSkipped(after)
	d.feed.NoteApplied(d.turn.Applied, repeats, hasSessions)
}

// ResumeSizes tells it the sizes of the entries that it will not apply, see [state.Owner.ResumeSizes].
func (d *Driver) ResumeSizes(marks []part.Mark) { d.state.ResumeSizes(marks) }

// ResumeWitness passes a witness the next entries of its log. It counts them, and finds the floor again.
func (d *Driver) ResumeWitness(entries proto.Entries) {
	d.witness.Resume(&d.turn, entries)
	for entry := range entries.All() {
		d.core.NoteFloor(entry)
	}
}

// RestoreFirst makes a DurableStateMachine begin with the newest snapshot, like any other.
func (d *Driver) RestoreFirst() { d.state.RestoreFirst() }

// HasPartialState reports whether the state machine can continue only from a snapshot.
func (d *Driver) HasPartialState() bool { return d.state.IsPartial() }

// Progress returns where the applier begins, see [state.Owner.Progress].
func (d *Driver) Progress() (kept, reached proto.Index) { return d.state.Progress(&d.turn) }

// CheckOldState returns an error if the state of an earlier replica has commands that a recovery or a restore has left behind.
func (d *Driver) CheckOldState() error { return state.CheckOld(&d.turn) }

// StartClock shifts the waits of a driver that was made at time 0, so that they begin now. The time
// in which a node reads its storage must not count, because no leader can reach it meanwhile.
func (d *Driver) StartClock(now time.Duration) {
	d.core.StartClock(now)
	d.room.Start(&d.turn)
	d.lag.StartClock(now)
	d.comparison.StartClock(now)
}
