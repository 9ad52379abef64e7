package wal

import (
	"errors"

	"github.com/raft/raft/internal/store/vfs"
)

// A file may be far larger than the volume allows at present, because the directory was moved, a quota has turned up, or
// another program has taken the space. Only whole files are freed, and never the active one. So a full log leaves an outsized
// segment early, as soon as it can then free it.

// isOutsized reports whether a segment is far larger than a new one would be, and not just for a large batch.
func (j *journal) isOutsized(s *segment, space vfs.Space) bool {
	return space.IsKnown() && s.size-s.firstBytes > 2*j.SegmentLimit(space)
}

func (j *journal) hasOutsized(space vfs.Space) bool {
	j.mu.RLock()
	defer j.mu.RUnlock()
	return j.isOutsized(j.active(), space)
}

// spaceToLeave returns how much of a volume leaveOutsized needs once the entries are compacted.
func (j *journal) spaceToLeave(total int64) int64 { return j.reserveFor(total) * 5 / 2 }

// SmallestSegment returns how much of a volume other files must leave free, so that the log can switch to a new file and
// remove the old ones.
func (l *Log) SmallestSegment(total int64) int64 {
	if l.hasOutsized(vfs.Space{Free: total, Total: total}) {
		return l.spaceToLeave(total)
	}
	return l.journal.SmallestSegment(total)
}

// releaseSpares gives the space of all spares to the snapshots, which must come before an outsized segment can go.
func (j *journal) releaseSpares() {
	if j.spare != nil {
		_ = j.dropSpare(<-j.spare) // the next Open removes what is left
		j.spare = nil
		j.spareBytes.Store(0)
	}
	for s, ok := j.claimRecycled(); ok; s, ok = j.claimRecycled() {
		_ = j.dropSpare(s)
	}
}

// shrinkSpare is the number in the name of the spare that leaveOutsized makes.
const shrinkSpare = probeSpare - 1

// leaveOutsized switches to a file that fits the volume, if that has space for it and for so many bytes.
func (j *journal) leaveOutsized(bytes int64) error {
	space := j.space()
	j.fitReserve(space)
	least := bytes + 2*(j.reserve+j.elections)
	if space.Free < least {
		return nil
	}
	s, err := j.makeSpare(shrinkSpare, min(max(j.SegmentLimit(space), least), space.Free))
	if err != nil {
		return nil // the log is unchanged, and the next call tries again
	}
	j.mu.Lock()
	j.recycled = append(j.recycled, s)
	j.mu.Unlock()
	if err := j.switchSegment(0); !errors.Is(err, ErrNoSpace) {
		return err
	}
	return nil
}

// Shrink leaves an outsized active segment that keeps next to nothing. Room.Secured falls, so no batch that counts on it
// may be under way. Any goroutine may call Shrink before Close. It does nothing during an Append, and the next Append reports
// its error.
func (l *Log) Shrink() {
	if !l.tryTurn() {
		return
	}
	defer l.endTurn()
	space := l.space()
	if l.Err() != nil || !l.isOutsized(l.active(), space) {
		return
	}
	l.releaseSpares()
	if l.index.segments[len(l.index.segments)-1].keepsMoreThan(l.reserve) {
		return // a snapshot needs the free space first
	}
	if l.fail(l.leaveOutsized(0)) == nil {
		l.removeCompacted()
	}
}

func (s *indexedSegment) keepsMoreThan(bytes int64) bool {
	for _, span := range s.spans {
		bytes -= int64(span.length)
		if bytes < 0 {
			return true
		}
	}
	return false
}

// MeasureSpace returns the space of the log. With release it removes recycled files. It may be called from any goroutine,
// one at a time.
func (l *Log) MeasureSpace(release bool) Room {
	r := l.journal.MeasureSpace(release)
	l.mu.RLock()
	defer l.mu.RUnlock()
	if oldest := l.index.segments[0]; len(l.index.segments) > 1 && l.isOutsized(oldest.segment, r.Space) && !oldest.keepsMoreThan(r.Reserve) {
		r.Outsized = oldest.size
	}
	return r
}

// Shrink has the next Append leave an outsized active segment, if cleaning can then free it. It reports whether there is such
// a segment, and NeedsCleaning is true then. Room.Secured falls at once. Any goroutine may call it.
func (s *Shared) Shrink() bool {
	isOutsized := s.hasOutsized(s.space())
	s.shrinks.Store(isOutsized)
	return isOutsized
}

// shrink does what Shrink has asked for.
func (s *Shared) shrink() error {
	if !s.shrinks.Load() {
		return nil
	}
	defer s.shrinks.Store(false)
	space := s.space()
	if !s.hasOutsized(space) {
		return nil
	}
	s.releaseSpares()
	var kept int64
	for _, segment := range s.index.segments {
		kept += segment.kept
	}
	if 2*spaceToClean(kept) > s.active().size { // the new file would be left in turn, and all would stay until the oldest is cleaned
		return nil
	}
	return s.leaveOutsized(spaceToClean(kept))
}
