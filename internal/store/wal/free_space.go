package wal

import (
	"errors"
	"fmt"
	"math"

	"github.com/raft/raft/internal/store/vfs"
)

// How a log with Options.KeepsReserve shares a volume. The end of the active segment is a reserve: a batch
// enters it only if no further file can be had. That space is allocated, so it outlasts a restart and
// whatever other programs write.

// ErrNoSpace is returned by Append, with Options.KeepsReserve, if the volume has no space for a batch. Nothing has
// changed, and the call may be repeated.
var ErrNoSpace = errors.New("the log is out of disk space")

// Room describes the space of a log, in bytes. It is zero if the size of the volume is unknown.
type Room struct {
	vfs.Space
	Files    int64 // all files of the log
	Recycled int64 // those that MeasureSpace can release
	Spare    int64 // the one that the log will use next, if it has one
	Secured  int64 // batches of this size in all fit into allocated files
	Reserve  int64 // the part of Secured that callers should keep for small, vital batches
	Segment  int64 // the size to which files grow at present

	Outsized int64 // only of a Log: an outsized file that a few entries keep from being removed

	// Only of a Shared.
	Entries int64 // a batch with entries is accepted up to this size
	Dead    int64 // what cleaning can free
}

// reserveFor returns the size of the reserve on a volume.
func (j *journal) reserveFor(total int64) int64 {
	return min(max(total/128, 4<<10), firstSegmentBytes/4, j.options.SegmentBytes/16)
}

// SmallestSegment returns the size below which new files do not shrink with the free space.
func (j *journal) SmallestSegment(total int64) int64 { return 4 * j.reserveFor(total) }

// SegmentLimit returns the largest size of a new file. Only whole files are freed, so small volumes get small ones.
func (j *journal) SegmentLimit(s vfs.Space) int64 {
	if !s.IsKnown() {
		return j.options.SegmentBytes
	}
	size := s.Total / 32
	if !j.options.evenSegments {
		size = min(size, s.Free/8)
	}
	return min(max(size&^(4<<10-1), j.SmallestSegment(s.Total)), j.options.SegmentBytes)
}

// space returns the space of the volume, if the log cares for it.
func (j *journal) space() vfs.Space {
	if !j.options.KeepsReserve {
		return vfs.Space{}
	}
	return j.fs.Space(j.dir)
}

// refusal returns the error of a batch that has changed nothing, because a segment could not be added or written.
func (j *journal) refusal(err error) error {
	if j.options.KeepsReserve && vfs.IsNoSpace(err) {
		return fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	return err
}

// The numbers in the names of the files that MeasureSpace makes. No segment has them, and Open removes both.
const (
	extraSpare = math.MaxUint64
	probeSpare = extraSpare - 1
)

// filesAhead is for how many further files a growing log checks that there is space. So it learns of a quota before it has
// accepted entries that it cannot write.
const filesAhead = 4

// beginAppend takes the turn, and makes up for a probe that has not got it. endTurn must follow.
func (j *journal) beginAppend() {
	j.turn <- struct{}{}
	if j.owesProbe.Load() {
		j.probe(vfs.Demand{IsBusy: true})
	}
}

// tryTurn takes the turn unless an Append is under way, which may be stalled. If it reports true, endTurn must follow.
func (j *journal) tryTurn() bool {
	select {
	case j.turn <- struct{}{}:
		return true
	default:
		return false
	}
}

func (j *journal) endTurn() { <-j.turn }

// probeSoon has the volume check what it states: at once, or before the next Append.
func (j *journal) probeSoon(lacksSpace bool) {
	j.owesProbe.Store(j.volume != nil)
	if j.volume != nil && j.tryTurn() {
		defer j.endTurn()
		j.probe(vfs.Demand{LacksSpace: lacksSpace, IsBusy: j.next != j.probedAt})
	}
}

// ExpectGrowth has the next measurement or Append probe for so many bytes. Any goroutine may call it.
func (j *journal) ExpectGrowth(bytes int64) {
	j.expected.Add(bytes)
	j.owesProbe.Store(j.volume != nil)
}

// probe is for the holder of the turn. It must not overlap a change of the log, because on Btrfs even a rename fails while a
// quota is used up.
func (j *journal) probe(d vfs.Demand) {
	j.mu.RLock()
	isRemoving := j.removing
	j.mu.RUnlock()
	if isRemoving || j.Err() != nil {
		return
	}
	if files := j.room(vfs.Space{}).Files; files > j.mostFiles {
		j.mostFiles, d.Ahead = files, filesAhead*min(2*files, j.options.SegmentBytes)
	}
	j.owesProbe.Store(false)
	j.probedAt, d.Expected = j.next, j.expected.Swap(0)
	j.volume.Probe(j.probeName, d)
	j.renewBallast()
}

// fitReserve lowers the reserve once the volume has turned out smaller, because its files are smaller too.
func (j *journal) fitReserve(space vfs.Space) {
	if space.IsKnown() {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.reserve = min(j.reserve, j.reserveFor(space.Total))
	}
}

// preparing is the value of journal.spareBytes while the spare is being made.
const preparing = -1

// MeasureSpace returns the space of the log. It first makes a spare if one is due and missing, because an earlier
// attempt has found no space. With release it removes recycled files. It may be called from any goroutine, one at a time.
func (j *journal) MeasureSpace(release bool) Room {
	if release && j.releasing.TryLock() { // otherwise the next call does it
		for j.room(vfs.Space{}).Recycled > 0 {
			s, _ := j.claimRecycled()
			_ = j.dropSpare(s) // the next Open removes what is left
		}
		j.releasing.Unlock()
	}
	j.probeSoon(release)
	space := j.space()
	if !space.IsKnown() {
		return Room{}
	}
	if release && j.hasOutsized(space) { // see releaseSpares
		return j.room(space)
	}
	if size := min(j.missingSpare(), j.SegmentLimit(space)); size > 0 && size <= space.Free && space.NewFiles() > 0 {
		if s, err := j.makeSpare(extraSpare, size); err == nil { // otherwise the next call tries again
			j.mu.Lock()
			j.recycled = append(j.recycled, s)
			j.mu.Unlock()
		} else {
			j.probeSoon(release)
		}
		space = j.space()
	}
	return j.room(space)
}

// missingSpare returns the size of the spare that the log should have and lacks, or 0.
func (j *journal) missingSpare() int64 {
	j.mu.RLock()
	defer j.mu.RUnlock()
	if s := j.active(); len(j.recycled) == 0 && j.spareBytes.Load() == 0 && s.filled > s.size/2 {
		return 2 * s.size
	}
	return 0
}

func (j *journal) room(space vfs.Space) Room {
	j.mu.RLock()
	defer j.mu.RUnlock()
	next := max(0, j.spareBytes.Load())
	r := Room{Space: space, Files: next, Reserve: j.reserveFor(space.Total), Segment: j.SegmentLimit(space)}
	for _, s := range j.segments {
		r.Files += s.size
	}
	for i := len(j.recycled) - 1; i >= 0; i-- { // in the order in which they are claimed
		size := j.recycled[i].size
		r.Files += size
		if next == 0 {
			next = size
		} else {
			r.Recycled += size
		}
	}
	s := j.active()
	r.Spare, r.Secured = next, max(s.size-s.filled, next-s.length())-sealBytes // a batch never spans two files
	if j.lacksBlocks.Load() {
		r.Secured = min(r.Secured, r.Reserve)
	}
	return r
}
