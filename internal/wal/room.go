package wal

import (
	"errors"
	"fmt"
	"math"

	"github.com/raft/raft/internal/vfs"
)

// How a log with Options.KeepsReserve shares a volume. The end of the active segment is a reserve: a batch
// enters it only if no further file can be had. That space is allocated, so it outlasts a restart and
// whatever other programs write.

// ErrNoRoom is returned by Append, with Options.KeepsReserve, if the volume has no room for a batch. Nothing was
// written, and the call may be repeated.
var ErrNoRoom = errors.New("the log has no room")

// Room describes the space of a log, in bytes. It is zero if the size of the volume is unknown.
type Room struct {
	vfs.Space
	Files    int64 // all files of the log
	Recycled int64 // those that MeasureRoom can release
	Secured  int64 // batches of this size in all fit into allocated files
	Reserve  int64 // the part of Secured that callers should keep for small, vital batches
	Segment  int64 // the size to which files grow at present
}

// reserveFor returns the size of the reserve on a volume.
func (l *Log) reserveFor(total int64) int64 {
	return min(max(total/128, 4<<10), firstSegmentBytes/4, l.options.SegmentBytes/16)
}

// SmallestSegment returns how much of a volume other files must leave free, so that the log can switch to
// a new file and remove the old ones.
func (l *Log) SmallestSegment(total int64) int64 { return 4 * l.reserveFor(total) }

// SegmentLimit returns the largest size of a new file. Only whole files are freed, so small volumes get small ones.
func (l *Log) SegmentLimit(s vfs.Space) int64 {
	if !s.IsKnown() {
		return l.options.SegmentBytes
	}
	return min(max(min(s.Total/32, s.Free/8)&^(4<<10-1), l.SmallestSegment(s.Total)), l.options.SegmentBytes)
}

// space returns the space of the volume, if the log cares for it.
func (l *Log) space() vfs.Space {
	if !l.options.KeepsReserve {
		return vfs.Space{}
	}
	return l.fs.Space(l.dir)
}

// refusal returns the error of a batch for which no segment could be added.
func (l *Log) refusal(err error) error {
	if l.options.KeepsReserve && errors.Is(err, vfs.ErrNoSpace) {
		return fmt.Errorf("%w: %w", ErrNoRoom, err)
	}
	return err
}

// extraSpare is the number in the name of the spare that MeasureRoom makes. No segment has it.
const extraSpare = math.MaxUint64

// preparing is the value of Log.spareBytes while the spare is being made.
const preparing = -1

// MeasureRoom returns the room of the log. It first makes a spare if one is due and missing, because an earlier
// attempt has found no space. With release it removes recycled files. It may be called from any goroutine, one at a time.
func (l *Log) MeasureRoom(release bool) Room {
	for release && l.room(vfs.Space{}).Recycled > 0 {
		s, _ := l.claimRecycled()
		_ = l.dropSpare(s) // the next Open removes what is left
	}
	space := l.space()
	if !space.IsKnown() {
		return Room{}
	}
	if size := min(l.missingSpare(), l.SegmentLimit(space)); size > 0 && size <= space.Free {
		if s, err := l.makeSpare(extraSpare, size); err == nil { // otherwise the next call tries again
			l.mu.Lock()
			l.recycled = append(l.recycled, s)
			l.mu.Unlock()
			space = l.space()
		}
	}
	return l.room(space)
}

// missingSpare returns the size of the spare that the log should have and lacks, or 0.
func (l *Log) missingSpare() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if s := l.active(); len(l.recycled) == 0 && l.spareBytes.Load() == 0 && s.filled > s.size/2 {
		return 2 * s.size
	}
	return 0
}

func (l *Log) room(space vfs.Space) Room {
	l.mu.RLock()
	defer l.mu.RUnlock()
	next := max(0, l.spareBytes.Load())
	r := Room{Space: space, Files: next, Reserve: l.reserveFor(space.Total), Segment: l.SegmentLimit(space)}
	for _, s := range l.index.segments {
		r.Files += s.size
	}
	for i := len(l.recycled) - 1; i >= 0; i-- { // in the order in which they are claimed
		size := l.recycled[i].size
		if r.Files += size; next == 0 {
			next = size
		} else {
			r.Recycled += size
		}
	}
	s := l.active()
	r.Secured = max(s.size-s.filled, next-s.length()) - sealBytes // a batch never spans two files
	return r
}
