package host

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica/meter"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/wal"
)

// writer gathers the saves of all replicas while a write is under way, and makes the next write of them. It has no timer.
type writer struct {
	// turn is held while the log is written. It is a channel, because a wait for a mutex keeps the clock of a
	// testing/synctest bubble from advancing.
	turn    chan struct{}
	taken   []*save // the rest belongs to the holder
	changes []wal.Change
	crowd   int   // for how many more writes the host counts as busy
	closed  error // why nothing is written any more

	syncs meter.Histogram

	phase      atomic.Uint64 // counts the beginnings and the ends of writes
	shortUntil atomic.Int64  // an election timeout after the last save that has found no space

	mu          sync.Mutex // guards what follows, and isQueued of each save
	queue       []*save    // in the order of their arrival
	queuedBytes int
	labels      map[proto.GroupID]*labelWrite
}

// maxWriteBytes bounds the entries of one write, so that a vote does not wait long. One save is always taken.
const maxWriteBytes = 4 << 20

// save is the one write that a tenant may have under way.
type save struct {
	encoder store.BatchEncoder
	batch   proto.SaveBatch
	change  wal.Change
	bytes   int         // of its entries
	done    func(error) // must not block

	isQueued bool
}

func (w *writer) init()   { w.turn, w.labels = make(chan struct{}, 1), map[proto.GroupID]*labelWrite{} }
func (w *writer) lock()   { w.turn <- struct{}{} }
func (w *writer) unlock() { <-w.turn }

// BeginSave has a batch made durable, and passes the result to done, which must not block.
func (t *Tenant) BeginSave(batch proto.SaveBatch, done func(error)) {
	s := &t.save
	encoded, err := s.encoder.Encode(batch)
	if err != nil {
		done(err)
		return
	}
	t.enqueue(batch, wal.Change{Key: t.key(), Label: t.unsavedLabel, Batch: encoded, IsVital: isVital(batch.Entries)}, done)
}

// isVital reports whether entries are only no-ops and configurations. A full host takes those, so that its groups
// can elect leaders and serve reads.
func isVital(entries proto.Entries) bool {
	for e := range entries.All() {
		if e.Kind != proto.EntryNoop && !proto.IsConfiguration(e.Kind) {
			return false
		}
	}
	return true
}

func (t *Tenant) enqueue(batch proto.SaveBatch, change wal.Change, done func(error)) {
	s, w := &t.save, &t.host.writer
	w.mu.Lock()
	s.batch, s.change, s.bytes, s.done, s.isQueued = batch, change, batch.Entries.Size(), done, true
	w.queue = append(w.queue, s)
	w.queuedBytes += s.bytes
	isFirst := len(w.queue) == 1
	w.mu.Unlock()
	if isFirst {
		t.host.env.WakeWriter()
	}
}

// Save is BeginSave for a replica that is starting, and waits for the result.
func (t *Tenant) Save(batch proto.SaveBatch) (err error) {
	t.BeginSave(batch, func(result error) { err = result })
	t.AwaitSave()
	if err == nil {
		t.unsavedLabel = nil
	}
	return err
}

// AwaitSave returns once the tenant has no save under way. It writes unless another goroutine does, so it also works in
// a simulation that has only one.
func (t *Tenant) AwaitSave() {
	h, w := t.host, &t.host.writer
	for isQueued := true; isQueued; {
		w.lock()
		w.mu.Lock()
		isQueued = t.save.isQueued
		w.mu.Unlock()
		if isQueued {
			h.writeOnce()
		}
		w.unlock()
	}
}

// Write makes one write: of the saves that wait, or to clean the log. It reports false if there was nothing to do.
func (h *Host) Write() bool {
	h.writer.lock()
	defer h.writer.unlock()
	return h.writeOnce()
}

// IsBusy reports whether saves have lately come from several replicas at a time.
func (h *Host) IsBusy() bool { return h.Budgets.IsBusy.Load() }

const (
	quietYields  = 3                    // in a row without a new save; a message passes several goroutines before it causes one
	maxGathering = 5 * time.Millisecond // several shifts of the workers, and less than the time slice of a goroutine that has other work

	gatheringsPerTimeout = 20 // at least, because votes wait too
)

// GatherSaves lets other goroutines run before a write of a busy host, for as long as that brings more saves
// and the write has capacity for them. With idle processors it returns at once.
func (h *Host) GatherSaves(yield func()) {
	if !h.IsBusy() {
		return
	}
	until := h.env.Now() + min(maxGathering, h.settings.ElectionTimeout/gatheringsPerTimeout)
	saves, bytes := h.writer.queued()
	for quiet := 0; quiet < quietYields && bytes < maxWriteBytes && h.env.Now() < until; {
		yield()
		quiet++
		before := saves
		if saves, bytes = h.writer.queued(); saves > before {
			quiet = 0
		}
	}
}

func (w *writer) queued() (saves, bytes int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.queue), w.queuedBytes
}

// Syncs returns the durations of the writes.
func (h *Host) Syncs() *meter.Histogram { return &h.writer.syncs }

// writeOnce is Write for the holder of the turn.
func (h *Host) writeOnce() bool {
	w := &h.writer
	w.takeSaves() // first, so that no save overtakes a label
	if hadLabels := h.writeLabels(); len(w.taken) == 0 && (hadLabels || w.closed != nil || !h.log.NeedsCleaning()) {
		return hadLabels
	}
	h.appendChanges(w.changes)
	h.noteSaves(len(w.taken))
	for i, s := range w.taken {
		done, err := s.done, s.encoder.End(s.batch, cmp.Or(w.closed, w.changes[i].Err))
		s.batch, s.change = proto.SaveBatch{}, wal.Change{}
		if errors.Is(w.changes[i].Err, wal.ErrNoSpace) {
			h.noteNoSpace()
		}
		done(err)
	}
	clear(w.changes)
	clear(w.taken)
	return true
}

// appendChanges makes one write, unless the writer is closed. Only the holder of the turn calls it.
func (h *Host) appendChanges(changes []wal.Change) {
	w := &h.writer
	if w.closed != nil {
		return
	}
	began := h.env.Now()
	w.phase.Add(1)
	if err := h.log.Append(changes); err != nil {
		h.failLog(err)
	}
	w.phase.Add(1)
	w.syncs.Time(h.env.Now()-began, 1)
	for i := range changes {
		h.countLog(changes[i].Key)
	}
}

// failLog closes the writer, and stops the host. Only the holder of the turn calls it.
func (h *Host) failLog(err error) {
	w := &h.writer
	w.closed = fmt.Errorf("raft: host %s cannot write to its log: %w", h.settings.ID, store.DiskError(err))
	h.env.Fail(w.closed) // first, so that no replica takes this for damage of its own
}

func (h *Host) noteNoSpace() {
	h.writer.shortUntil.Store(int64(h.env.Now() + h.settings.ElectionTimeout))
}

// hasRefusedWrite reports whether a save waits for disk space. Its replica repeats it within about half an election timeout.
func (h *Host) hasRefusedWrite() bool { return int64(h.env.Now()) < h.writer.shortUntil.Load() }

// A host is busy from a write with busySaves on, until it has made busyWrites with fewer.
const (
	busySaves  = 3
	busyWrites = 16
)

func (h *Host) noteSaves(saves int) {
	w := &h.writer
	w.crowd = max(0, w.crowd-1)
	if saves >= busySaves {
		w.crowd = busyWrites
	}
	if isBusy := w.crowd > 0; isBusy != h.IsBusy() {
		h.Budgets.IsBusy.Store(isBusy)
	}
}

// takeSaves moves saves from the queue into the next write.
func (w *writer) takeSaves() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.taken, w.changes = w.taken[:0], w.changes[:0]
	for bytes := 0; len(w.taken) < len(w.queue) && bytes < maxWriteBytes; {
		s := w.queue[len(w.taken)]
		s.isQueued = false
		w.queuedBytes -= s.bytes
		w.taken, w.changes, bytes = append(w.taken, s), append(w.changes, s.change), bytes+s.bytes
	}
	w.queue = slices.Delete(w.queue, 0, len(w.taken))
}
