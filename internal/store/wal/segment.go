package wal

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/raft/raft/internal/store/vfs"
)

// segment is one file of the log.
type segment struct {
	header
	name string
	file vfs.File

	filled     int64 // where its durable batches end; guarded by the journal's mu
	firstBytes int64 // of its first batch, for which it may have been enlarged; guarded by that too

	// written is the offset up to which the file is known to have been written before.
	// The appending goroutine owns it.
	written int64
	// stale is the offset up to which the file may hold bytes of an earlier use, or of a torn write. That goroutine owns it too.
	stale int64

	isDamaged atomic.Bool // a read or a scrub has found that

	// use is held for reading while the file is read, and for writing while it is
	// closed or replaced.
	use sync.RWMutex
}

// createMarker creates the marker file. The first segment must be durable by then.
func (j *journal) createMarker() error {
	if j.hasMarker {
		return nil
	}
	file, err := j.fs.Create(j.path(markerName))
	if err != nil {
		return err
	}
	if err := file.Close(); err != nil {
		return err
	}
	return j.fs.SyncDir(j.dir)
}

// freeSpace switches to a new segment unless size bytes fit into the active one. The next file is chosen
// once the active one is half full, because a file to recycle may have become free by then.
func (j *journal) freeSpace(size int64) error {
	if old, end := j.active(), j.position; end+size+sealBytes+j.reserve+j.elections > old.size {
		err := j.switchSegment(size)
		if errors.Is(err, ErrNoSpace) && end+size+sealBytes <= old.size {
			return nil // the batch uses the reserve
		}
		if err != nil {
			return err
		}
	}
	if j.spare == nil && j.position+size > j.active().size/2 {
		j.startSpare()
	}
	return nil
}

// switchSegment ends the active segment, and begins one with space for a batch of size bytes.
func (j *journal) switchSegment(size int64) error {
	old, end := j.active(), j.position
	if err := old.checkName(); err != nil {
		return err
	}
	if j.space().SharesBlocks { // a refused seal would fail the log, so its block is claimed first
		if err := j.writeAt(old.file, zeros[:sealBytes], end); err != nil {
			return j.refusal(err)
		}
	}
	if err := j.addSegment(old.number+1, size); err != nil {
		return err
	}
	return j.seal(old, end)
}

// noteDamage marks the segment if err is a *CorruptError, and returns err.
func (s *segment) noteDamage(err error) error {
	if errors.As(err, new(*CorruptError)) {
		s.isDamaged.Store(true)
	}
	return err
}

// checkName returns an error if the next Open would not find the file of a segment, or not all of it.
func (s *segment) checkName() error {
	if s.file.Lost(s.name, s.size) {
		return vfs.Corruptf(s.name, 0, "it is missing: it was cut short, deleted, moved or replaced while it was in use")
	}
	return nil
}

// addSegment durably creates a segment for a batch of room bytes, and makes it the
// active one.
func (j *journal) addSegment(number uint64, room int64) error {
	h := header{number: number, salt: j.options.Random(), firstBatch: j.next, previous: j.previous, base: j.catalog.base()}
	defer j.spareBytes.Store(0)
	spare, err := j.claimSpare(number, h.length()+room+sealBytes+j.reserve+j.elections)
	if err != nil {
		return j.refusal(err)
	}
	h.size = spare.size
	s := &segment{
		header: h, name: j.path(fileName(number, segmentSuffix)), file: spare.file,
		filled: h.length(), written: spare.written, stale: spare.stale,
	}
	if err := j.installSegment(s, spare.name); err != nil {
		return errors.Join(err, j.dropSpare(spare))
	}
	j.mu.Lock()
	j.segments = append(j.segments, s)
	j.catalog.addSegment(s)
	j.mu.Unlock()
	j.position = h.length()
	return nil
}

// installSegment writes the header of a new segment, and then renames its spare file. Both steps are
// durable. If either finds no space, the log has not changed.
func (j *journal) installSegment(s *segment, spare string) error {
	if err := j.writeAt(s.file, s.header.encode(), 0); err != nil {
		return j.refusal(err)
	}
	if err := s.file.Sync(); err != nil {
		return err
	}
	if err := j.insist(func() error { return j.fs.Rename(spare, s.name) }); err != nil {
		return j.refusal(err)
	}
	return j.fs.SyncDir(j.dir)
}

// seal records at the end of a segment that it has a successor, so that the loss of
// the successor is noticed. A seal has the number of the batch that follows.
func (j *journal) seal(s *segment, offset int64) error {
	r := records{seal: true}
	b := r.appendTo(make([]byte, headBytes, sealBytes))
	j.nextHead(b[headBytes:], 0).encode(b, s.salt, offset)
	if err := j.writeAt(s.file, b[:sealBytes], offset); err != nil {
		return err
	}
	return s.file.Sync()
}
