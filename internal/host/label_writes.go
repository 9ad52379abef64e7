package host

import (
	"cmp"
	"errors"
	"fmt"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/wal"
)

// A label may change while its replica has a save under way. So the changes of labels wait apart from the saves, and
// share a write that comes before them.

// labelWrite is the change of a label that waits for the writer.
type labelWrite struct {
	next        *label // nil: only the mark changes
	discardsLog bool
	isMark      bool
	err         error // belongs to the holder of the writer's turn
}

// queuedLabel returns the change that waits for a group, and begins one if needed. The writer's mu is held.
func (w *writer) queuedLabel(group proto.GroupID) *labelWrite {
	if w.labels[group] == nil {
		w.labels[group] = new(labelWrite)
	}
	return w.labels[group]
}

// writeLabel durably replaces the label of the group, and with discardsLog also removes its state and its entries.
// A tenant makes one such call at a time.
func (t *Tenant) writeLabel(l label, discardsLog bool) error {
	h, w := t.host, &t.host.writer
	w.mu.Lock()
	change := w.queuedLabel(t.Group)
	change.next, change.discardsLog = &l, discardsLog
	w.mu.Unlock()
	h.flushLabels()
	h.env.WakeWriter() // the log may need cleaning
	return change.err
}

// queueMarks has the labels of these groups record whether their replicas are outdated.
func (h *Host) queueMarks(groups []proto.GroupID) {
	w := &h.writer
	w.mu.Lock()
	for _, group := range groups {
		w.queuedLabel(group).isMark = true
	}
	w.mu.Unlock()
	h.env.WakeWriter()
}

// flushLabels returns once the changes that wait have been written, or have failed.
func (h *Host) flushLabels() {
	h.writer.lock()
	defer h.writer.unlock()
	h.writeLabels()
}

// writeLabels is flushLabels for the holder of the writer's turn. It reports whether any change waited.
func (h *Host) writeLabels() bool {
	w := &h.writer
	w.mu.Lock()
	if len(w.labels) == 0 {
		w.mu.Unlock()
		return false
	}
	queued := w.labels
	w.labels = map[proto.GroupID]*labelWrite{}
	w.mu.Unlock()

	var changes []wal.Change
	for _, group := range proto.SortedKeys(queued) {
		if l, isDue := h.nextLabel(group, queued[group]); isDue {
			changes = append(changes, wal.Change{Key: uint64(group), Clear: queued[group].discardsLog, Label: l.encode()})
		}
	}
	h.appendChanges(changes)
	for _, c := range changes {
		change := queued[proto.GroupID(c.Key)]
		if errors.Is(c.Err, wal.ErrNoSpace) {
			h.noteNoSpace()
		}
		if c.Err != nil && change.isMark && w.closed == nil {
			h.failLog(fmt.Errorf("it cannot record that its directory is an older copy: %w", c.Err))
		}
		change.err = cmp.Or(w.closed, store.DiskError(c.Err))
	}
	return true
}

// nextLabel returns the label to write for a change, or false if there is nothing to write.
func (h *Host) nextLabel(group proto.GroupID, change *labelWrite) (l label, isDue bool) {
	if change.next != nil {
		l = *change.next
	} else {
		l, _ = h.label(group) // Open has checked the labels
	}
	l.outdated = (identity{})
	if !change.discardsLog {
		h.mu.RLock()
		l.outdated = h.markOf(group)
		h.mu.RUnlock()
	}
	return l, change.next != nil || l.outdated != identity{}
}
