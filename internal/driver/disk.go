package driver

import (
	"cmp"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/feed"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// The log and the other files, and what their results mean for the core and for the parts.

// noteSaved passes the end of a write to the core, unless it has overtaken that of the core.
func (d *Driver) noteSaved() {
	if compacted := d.room.NoteSaved(&d.turn); compacted > 0 {
		d.core.NoteCompactionWritten(compacted)
		return
	}
	d.step(core.SaveDone{})
	d.commands.finish(d.turn.Finished())
}

// LimitSpace gives a new driver the first measurement of its disk. Without one, it knows no limit.
func (d *Driver) LimitSpace(disk proto.DiskSpace) {
	d.noteMeasured(disk)
	d.room.Grant(d.spaceFacts())
}

// noteMeasured repeats a write that has lacked space, and removes what the node can do without.
func (d *Driver) noteMeasured(disk proto.DiskSpace) {
	t, w := &d.turn, &d.work
	w.Save = cmp.Or(d.room.RepeatWrite(t), w.Save)
	if !d.room.NoteMeasured(d.spaceFacts(), disk) {
		return
	}
	relief, compacted := d.room.Relieve(d.spaceFacts()), t.Log().Compacted()
	w.Space.DropOlderThan = cmp.Or(relief.DropOlderThan, w.Space.DropOlderThan)
	if relief.RetriesSnapshot {
		d.state.Retry()
	}
	if relief.WantsSnapshot {
		d.state.WantSnapshot()
	}
	if relief.TrimsLog {
		d.trimCovered()
	}
	if t.Log().Compacted() != compacted {
		d.room.FoundSpace(t.Now) // files are freed after the next write
	}
}

// trim compacts the log as far as the claims allow, because what is durable covers a mark.
func (d *Driver) trim(covered part.Mark) { d.core.CompactLog(d.state.Trim(d.stateFacts(), covered)) }

// trimCovered does so without a further snapshot or sync.
func (d *Driver) trimCovered() {
	if covered, isKept := d.state.Covered(&d.turn); isKept {
		d.trim(covered)
	}
}

func (d *Driver) advanceRetention() {
	t := &d.turn
	for {
		hadOne := t.RetainedFrom() > 0
		if !d.recordRetention(d.feed.NextRetention(t, d.state.IsLacking(t))) {
			break
		}
		if hadOne {
			d.trimCovered()
		}
	}
	if t.Deferred() != nil && feed.EndsDeferral(t, d.room.Pressure(t, d.state.Stored(t))) {
		d.step(core.DeferralEnded{})
	}
}

// recordRetention changes the hard state, and reports whether there is a record.
func (d *Driver) recordRetention(record *proto.Retention) bool {
	if record != nil {
		d.core.RecordRetention(*record)
	}
	return record != nil
}

func (d *Driver) advanceRescue() {
	reads := d.damage.Advance(&d.turn, d.state.HandedOut(&d.turn))
	for _, read := range reads.Obsolete {
		d.core.AbandonRead(read)
		d.work.ChecksFiles = d.turn.Settings().Repairs
	}
	for _, read := range reads.Fatal {
		d.step(read)
	}
}

func (d *Driver) removeUselessFiles() {
	var includesNewest bool
	if d.work.Useless, includesNewest = d.state.Useless(&d.turn); includesNewest {
		d.core.SnapshotRemoved()
	}
}
