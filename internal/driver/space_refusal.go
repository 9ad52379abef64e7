package driver

import (
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// What a driver does with a write that has found no disk space. For the core that write is still under way. The space may
// come only from a compaction, which is a write too, so the driver lets it overtake.

// refusedWrite is the write under way, while it waits for space.
type refusedWrite struct {
	unsaved    *proto.SaveBatch // nil: none waits
	overtaking proto.Index      // up to where a write that has overtaken it compacts the log; 0: none is under way
}

// handleSaveRefused keeps the write under way, to repeat it after the next measurement.
func (d *Driver) handleSaveRefused(batch proto.SaveBatch) {
	w := &d.shortage.refusedWrite
	if w.overtaking == 0 {
		w.unsaved = &batch
	}
	w.overtaking = 0
}

// repeatWrite hands out a refused write again, or first a compaction of entries that are on the disk.
func (d *Driver) repeatWrite() {
	w, log := &d.shortage.refusedWrite, d.core.Log()
	if w.unsaved == nil || w.overtaking > 0 {
		return
	}
	to := log.Compacted()
	isPending := to.Index > log.SubmittedCompaction() || w.unsaved.Compacted.Index > 0
	if isPending && to.Index <= log.Durable() && w.unsaved.Entries.Len() > 0 {
		w.overtaking, d.work.Save = to.Index, &proto.SaveBatch{Compacted: to}
		return
	}
	d.work.Save, w.unsaved = w.unsaved, nil
}

// handleSaveDone passes the end of a write to the core, unless it has overtaken that of the core.
func (d *Driver) handleSaveDone(now time.Duration) {
	w := &d.shortage.refusedWrite
	if w.overtaking == 0 {
		d.step(now, core.SaveDone{})
		d.finishBatches()
		return
	}
	w.unsaved.Compacted = proto.EntryID{}
	d.core.NoteCompactionWritten(w.overtaking)
	w.overtaking = 0
}
