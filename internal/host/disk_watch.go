package host

import (
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/replica/budget"
	"github.com/raft/raft/internal/store/wal"
)

// Sleepers do not touch the disk, so their host watches it for them.

// stallWatch finds out how long the write under way has taken, at no cost to the writes.
type stallWatch struct {
	wait      time.Duration
	sampledAt time.Duration
	isWaiting bool
	phase     uint64
}

// sample adds at most longest to the wait, because the whole process may have been paused.
func (s *stallWatch) sample(now time.Duration, w *writer, longest time.Duration) {
	phase := w.phase.Load()
	s.wait += min(now-s.sampledAt, longest)
	if !s.isWaiting || phase != s.phase {
		s.wait = 0
	}
	saves, _ := w.queued()
	s.sampledAt, s.phase, s.isWaiting = now, phase, phase%2 == 1 || saves > 0
}

// freeWatch notices when the free space of the volume changes by an eighth. It sees the readings of the replicas too,
// because a sleeper keeps its last one.
type freeWatch struct {
	free       atomic.Int64 // at the last change
	hasChanged atomic.Bool
}

// measure returns the space of the log, and has the ledger divide it. With release the log first removes its recycled files.
func (h *Host) measure(release bool) wal.Room {
	room, w := h.log.MeasureSpace(release), &h.freeWatch
	if was := w.free.Load(); max(room.Free-was, was-room.Free) > was/8 {
		w.free.Store(room.Free)
		w.hasChanged.Store(true)
	}
	if room.IsKnown() {
		_, counted := h.log.LiveBytes(0) // small writes count for more than they take of the volume
		v := budget.Volume{Writable: room.Free + room.Secured, Unused: room.Free - room.Files, ShortAt: room.Entries + max(0, counted-(room.Files-room.Dead))}
		if h.hasRefusedWrite() {
			v.ShortAt = 0
		}
		h.Budgets.Volume.Store(&v)
	}
	return room
}

// MeasureLog implements [store.LogWriter].
func (t *Tenant) MeasureLog(release bool) wal.Room { return t.host.gauge.Read(release) }

// LogLevel returns how long the group's log is.
func (t *Tenant) LogLevel() part.Level { return t.account.Level() }

// HasUsedLogShare reports whether the group's commands must wait for a compaction, or soon will.
func (t *Tenant) HasUsedLogShare() bool { return t.LogLevel() >= part.LogFull }

// countLog tells the ledger what a log keeps.
func (h *Host) countLog(key uint64) {
	own, _ := h.log.LiveBytes(key)
	h.Budgets.Account(key).Keep(own)
}

// SpaceTimeouts is how many election timeouts pass between two calls of [Host.WatchSpace].
const SpaceTimeouts = 8

// WatchSpace has the sleepers whose logs are to be compacted measure their disk space, or all sleepers if the free space has
// changed by an eighth. A replica without a leader counts as a sleeper. It may block, and one call is under way at a time.
func (h *Host) WatchSpace() {
	room := h.gauge.Read(false)
	h.watchedSpace.Store(&room)
	hasChanged := h.freeWatch.hasChanged.Swap(false)
	if _, all := h.log.LiveBytes(0); !hasChanged && !h.hasRefusedWrite() && all < int64(h.settings.LogBytes)/8*3 && (all <= room.Entries || !room.IsKnown()) {
		return
	}
	for _, group := range h.groups() {
		if t := h.serving(group); t != nil && (t.replica.IsAsleep() || !t.replica.KnowsLeader()) && (hasChanged || t.LogLevel() >= part.LogLong) {
			t.replica.SpaceChanged()
		}
	}
}

// Volume returns the free space and the size of the volume at the last call of [Host.WatchSpace], or zeros if they are not known.
func (h *Host) Volume() (free, size uint64) {
	if room := h.watchedSpace.Load(); room != nil && room.IsKnown() {
		free, size = uint64(room.Free), uint64(room.Total)
	}
	return free, size
}

// ShrinkLog has the shared log give up files that are too large for its volume.
func (t *Tenant) ShrinkLog() {
	if t.host.log.Shrink() {
		t.host.env.WakeWriter()
	}
}
