package space

import (
	"cmp"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// What a node does with a write that has found no disk space. For the core that write is still under way. The space may
// come only from a compaction, which is a write too, so that may overtake it.

// refusedWrite is the write under way, while it waits for space.
type refusedWrite struct {
	unsaved    *proto.SaveBatch // nil: none waits
	overtaking proto.Index      // up to where a write that has overtaken it compacts the log; 0: none is under way
}

// SaveRefused reports that the disk had no space for the write under way. Nothing was written.
type SaveRefused struct{ Batch proto.SaveBatch }

func (SaveRefused) IsEvent() {}

// NoteRefused keeps the write under way, to repeat it after the next measurement.
func (r *Room) NoteRefused(batch proto.SaveBatch) {
	w := &r.refused
	if w.overtaking == 0 {
		w.unsaved = &batch
	}
	w.overtaking = 0
}

// WriteWaits reports whether a write waits for space.
func (r *Room) WriteWaits() bool { return r.refused.unsaved != nil }

// RepeatWrite returns that write, or first a compaction of entries that are on the disk. It returns nil if neither is due.
func (r *Room) RepeatWrite(t *part.Turn) (batch *proto.SaveBatch) {
	w, log := &r.refused, t.Log()
	if w.unsaved == nil || w.overtaking > 0 {
		return nil
	}
	to := log.Compacted()
	isPending := to.Index > log.SubmittedCompaction() || w.unsaved.Compacted.Index > 0
	if isPending && to.Index <= log.Durable() && w.unsaved.Entries.Len() > 0 {
		w.overtaking = to.Index
		return &proto.SaveBatch{Compacted: to}
	}
	batch, w.unsaved = w.unsaved, nil
	return batch
}

// NoteSaved ends a write. It returns up to where that has compacted the log if it has overtaken the write of the core, and otherwise 0.
func (r *Room) NoteSaved(t *part.Turn) (compacted proto.Index) {
	w := &r.refused
	if compacted, w.overtaking = w.overtaking, 0; compacted > 0 {
		w.unsaved.Compacted = proto.EntryID{}
	}
	r.compacted = cmp.Or(compacted, t.Log().SubmittedCompaction())
	return compacted
}

// Compacted returns up to where the log on the disk is compacted.
func (r *Room) Compacted() proto.Index { return r.compacted }
