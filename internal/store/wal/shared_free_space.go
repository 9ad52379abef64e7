package wal

import (
	"math"

	"github.com/raft/raft/internal/store/vfs"
)

// How a Shared with Options.KeepsReserve shares a volume. Cleaning must write before it frees anything. So
// entries leave space to clean any segment, and two more segments for changes without entries. Those changes
// wait for cleaning rather than take its space. Cleaning proceeds only if it has the space to finish a segment.
//
// Another program may take the free space at any moment. A caller has accepted entries on the word of MeasureSpace by
// then, and needs the reserve to elect leaders. So the space that MeasureSpace has reported as secured stays open to entries.
// The reserve grows with the keys, because each has an election of its own.

// usage describes the files and the space of a Shared, in bytes.
type usage struct {
	segment   int64 // the size to which files grow
	files     int64 // of all segments
	live      int64 // entries, labels and states, with their overheads
	dead      int64 // in all segments but the active one
	largest   int64 // the most that one segment keeps, and at least segment
	loosening int64 // how much the files may grow when cleaning packs the same bodies in another order

	lastDamaged uint64 // the number of the newest segment that is known to be damaged, or 0

	left      int64 // in the active segment
	reserve   int64 // the part of left that is used only if no further file can be had
	elections int64 // a further such part, only for states and vital entries
	available int64 // left, the spares, and the whole files that the volume has space for
	awaited   int64 // a spare that is being made, which available may lack
	promised  int64 // see Shared.promised
}

// vitalSegments is the space for changes without entries. They may fill one segment before cleaning can
// see that it is dead, and another while cleaning works its way there.
const vitalSegments = 2

// electionBytes is the space for a key's vote and for the first entry of its leader, each in a batch of its own.
const electionBytes = 1 << 10

// electionSpace returns what the keys need beyond half of the reserve. Both together take a quarter of a segment at most.
func (s *Shared) electionSpace() int64 {
	return max(0, min(int64(len(s.index.order))*electionBytes-s.reserve/2, s.maxReserve-s.reserve))
}

// unlimited is the space on a volume of unknown size. Small multiples of it do not overflow.
const unlimited = math.MaxInt64 / 8

// measure returns the usage for the goroutine that appends. If space is short, it first waits for the
// removal of cleaned segments.
func (s *Shared) measure() usage {
	u, isRemoving := s.usage()
	if isRemoving && u.isShort(0) {
		s.remover.Wait()
		u, _ = s.usage()
	}
	return u
}

// usage also reports whether the removal of a file is under way. It reads the volume after the log's own
// files, so that it counts no spare twice.
func (s *Shared) usage() (u usage, isRemoving bool) {
	s.mu.RLock()
	x, active, spare := &s.index, s.active(), s.spareBytes.Load()
	u = usage{live: x.entryBytes + x.keyBytes, left: active.size - active.filled - sealBytes, reserve: s.reserve, promised: s.promised.Load()}
	u.elections = s.electionSpace()
	for _, segment := range x.segments {
		u.files += segment.size
		u.dead += segment.dead
		u.largest = max(u.largest, segment.kept)
		if segment.isDamaged.Load() {
			u.lastDamaged = segment.number
		}
		if segment.segment != active {
			// A body is never split, so the end of a segment may stay unused for up to its length.
			// The reserve may also have grown since the segment was filled.
			unused := max(0, segment.size-segment.filled-s.reserve) - u.elections
			u.loosening += min(segment.longest, segment.kept) - max(-segment.kept/3, unused)
		}
	}
	u.dead -= x.active().dead
	u.available = u.left + max(0, spare)
	for _, spare := range s.recycled {
		u.available += spare.size
	}
	isRemoving = s.removing
	s.mu.RUnlock()

	space := s.space()
	u.segment = s.SegmentLimit(space)
	u.largest = max(u.largest, u.segment)
	u.available += min(space.Free/u.segment, space.NewFiles()) * u.segment
	if !space.IsKnown() {
		u.available = unlimited
	}
	if spare == preparing {
		u.awaited = u.segment
	}
	return u, isRemoving
}

// spaceToClean returns the space for the relocation of kept bytes. The excess covers heads and the unused
// ends of segments.
func spaceToClean(kept int64) int64 { return kept + kept/2 }

// entrySpace returns the size of the largest batch with entries. Such a batch may become a segment that
// must be cleaned. If it does not fit the active segment, it wastes the rest of that.
func (u usage) entrySpace() int64 {
	within := func(available int64) int64 {
		available -= vitalSegments*u.segment + max(0, u.loosening)
		return min(available-spaceToClean(u.largest), available/5*2)
	}
	return max(0, min(u.left, within(u.available)), within(u.available-u.left))
}

// isShort reports whether entries will be refused soon after a batch of that size.
func (u usage) isShort(batch int64) bool { return u.entrySpace() < u.segment+(1+cleaningRate)*batch }

// blocksCleaning reports whether a batch of that size would leave too little space to clean some segment.
// The batch may waste as much again at the end of the active segment.
func (u usage) blocksCleaning(batch int64) bool {
	return u.available-2*batch < spaceToClean(u.largest)+max(0, u.loosening)
}

// allowance bounds the size of a batch.
type allowance struct {
	entries int64 // if it has entries
	all     int64
	cramped bool // it must not relocate anything
}

// withNewFile returns the allowance of a batch that may begin a segment.
func (u usage) withNewFile() allowance {
	return allowance{entries: max(u.entrySpace(), u.promisedOf(u.available)), all: maxBatchBytes}
}

// promisedOf returns how much of some space is promised to entries. Cleaning may have used a part since the promise.
func (u usage) promisedOf(room int64) int64 { return min(u.promised, room-u.elections-u.reserve/2) }

// promiseUsedBy returns how much of the promised space a batch with commands takes. The reserve is last.
func (u usage) promiseUsedBy(batch int64) int64 {
	if batch <= u.entrySpace() {
		return min(batch, max(0, u.promised-u.reserve))
	}
	return min(batch, u.promised)
}

// withoutNewFile returns the allowance of a batch that must fit the active segment.
func (u usage) withoutNewFile() allowance {
	entries := max(min(u.entrySpace(), u.left-u.elections-u.reserve), u.promisedOf(u.left))
	return allowance{entries: entries, all: u.left, cramped: true}
}

// SmallestSegment returns how much of a volume other files must leave free, so that the log can clean a
// segment and remove it. An outsized segment may keep more than that until snapshots are taken, and frees more too.
func (s *Shared) SmallestSegment(total int64) int64 {
	if s.hasOutsized(vfs.Space{Total: total}) {
		return s.spaceToLeave(total)
	}
	segment := s.SegmentLimit(vfs.Space{Total: total})
	return spaceToClean(segment) + vitalSegments*segment
}

// MeasureSpace returns the space of the log, as Log.MeasureSpace does. Secured includes only what entries
// may use.
func (s *Shared) MeasureSpace(release bool) Room {
	isLeaving := s.shrinks.Load() // first, because the measurement may still see the outsized file
	r := s.journal.MeasureSpace(release)
	if isLeaving {
		r.Secured = min(r.Secured, r.Reserve)
	}
	if r.IsKnown() {
		u, _ := s.usage()
		r.Entries, r.Dead = u.entrySpace(), u.dead
		r.Secured = max(r.Secured-u.elections, min(r.Secured, r.Reserve))
		if r.Entries > 0 {
			u.promised = s.promised.Add(max(0, min(r.Secured, r.Entries+r.Reserve)-u.promised))
		}
		r.Secured = min(r.Secured, u.promised)
	}
	return r
}
