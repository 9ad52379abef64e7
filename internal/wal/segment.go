package wal

import (
	"errors"

	"github.com/raft/raft/internal/crc32c"
	"github.com/raft/raft/internal/vfs"
)

// createMarker creates the marker file. The first segment must be durable by then.
func (l *Log) createMarker() error {
	if l.hasMarker {
		return nil
	}
	file, err := l.fs.Create(l.path(markerName))
	if err != nil {
		return err
	}
	if err := file.Close(); err != nil {
		return err
	}
	return l.fs.SyncDir(l.dir)
}

// makeRoom switches to a new segment unless size bytes fit into the active one. The next file is chosen
// once the active one is half full, because a file to recycle may have become free by then.
func (l *Log) makeRoom(size int64) error {
	if old, end := l.active(), l.position; end+size+sealBytes+l.reserve > old.size {
		if err := old.checkName(); err != nil {
			return err
		}
		err := l.addSegment(old.number+1, size)
		if errors.Is(err, ErrNoRoom) && end+size+sealBytes <= old.size {
			return nil // the batch uses the reserve
		}
		if err != nil {
			return err
		}
		if err := l.seal(old, end); err != nil {
			return err
		}
	}
	if l.spare == nil && l.position+size > l.active().size/2 {
		l.startSpare()
	}
	return nil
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
func (l *Log) addSegment(number uint64, room int64) error {
	h := header{number: number, salt: l.options.Random(), firstBatch: l.next, previous: l.previous, base: l.index.summary}
	defer l.spareBytes.Store(0)
	spare, err := l.claimSpare(number, h.length()+room+sealBytes+l.reserve)
	if err != nil {
		return l.refusal(err)
	}
	h.size = spare.size
	s := &segment{
		header: h, name: l.path(fileName(number, segmentSuffix)), file: spare.file,
		end: h.base.last.Index, filled: h.length(), written: spare.written,
	}
	if err := l.installSegment(s, spare.name); err != nil {
		return errors.Join(err, spare.file.Close())
	}
	l.mu.Lock()
	l.index.segments = append(l.index.segments, s)
	l.mu.Unlock()
	l.position = h.length()
	return nil
}

// installSegment writes the header of a new segment, and then renames its spare file. Both steps are
// durable.
func (l *Log) installSegment(s *segment, spare string) error {
	if _, err := s.file.WriteAt(s.header.encode(), 0); err != nil {
		return err
	}
	if err := s.file.Sync(); err != nil {
		return err
	}
	if err := l.fs.Rename(spare, s.name); err != nil {
		return err
	}
	return l.fs.SyncDir(l.dir)
}

// seal records at the end of a segment that it has a successor, so that the loss of
// the successor is noticed. A seal has the number of the batch that follows.
func (l *Log) seal(s *segment, offset int64) error {
	r := records{seal: true}
	b := r.appendTo(make([]byte, headBytes, sealBytes))
	h := head{
		number: l.next, syncedThrough: l.next - 1, previous: l.previous,
		recordsLength: uint32(len(b) - headBytes), recordChecksum: crc32c.Checksum(b[headBytes:]),
	}
	h.encode(b, s.salt, offset)
	if _, err := s.file.WriteAt(b[:sealBytes], offset); err != nil {
		return err
	}
	return s.file.Sync()
}
