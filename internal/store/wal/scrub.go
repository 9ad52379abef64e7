package wal

import (
	"bytes"
	"cmp"
	"errors"
	iofs "io/fs"
	"slices"

	"github.com/raft/raft/internal/store/vfs"
)

// Scrub reads the durable part of all segments, and returns a *CorruptError for the first damage. It may
// be called from any goroutine, and blocks no other call.
func (l *Log) Scrub(pace vfs.Pace) error { return l.scrub(&batchReader{records: new(records)}, pace) }

// scrub checks the segments in order. It goes on after damage, so that the active one is marked too.
func (j *journal) scrub(r *batchReader, pace vfs.Pace) error {
	j.mu.RLock()
	segments := slices.Clone(j.segments)
	j.mu.RUnlock()
	var first error
	for _, s := range segments {
		filled, isSealed := j.extent(s)
		if filled == 0 {
			continue
		}
		err := r.scrub(j.fs, s, filled, isSealed, pace)
		if still, _ := j.extent(s); still == 0 && errors.As(err, new(*CorruptError)) {
			continue // it was removed meanwhile, and another segment may have its file
		}
		first = cmp.Or(first, s.noteDamage(err))
		if err != nil && !s.isDamaged.Load() {
			break
		}
	}
	return first
}

// extent returns where the batches of a segment end, or 0 if it was removed. Its seal is known to be
// durable once the next segment has a batch.
func (j *journal) extent(s *segment) (filled int64, isSealed bool) {
	j.mu.RLock()
	defer j.mu.RUnlock()
	i := slices.Index(j.segments, s)
	if i < 0 {
		return 0, false
	}
	later := j.segments[i+1:]
	return s.filled, len(later) > 0 && later[0].filled > later[0].length()
}

// scrub checks a segment. It reopens the file, because the next start will find it by its name.
func (r *batchReader) scrub(fs vfs.FS, known *segment, filled int64, isSealed bool, pace vfs.Pace) error {
	file, err := fs.Open(known.name)
	if errors.Is(err, iofs.ErrNotExist) {
		return vfs.Corruptf(known.name, 0, "it is missing")
	}
	if err != nil {
		return err
	}
	defer file.Close() // it was only read
	if isSealed {
		filled += sealBytes
	}
	s := &segment{header: known.header, name: known.name, file: vfs.ForScrub(file, known.name, filled, pace)}
	if size, err := file.Size(); err != nil {
		return err
	} else if size != s.size {
		return vfs.Corruptf(s.name, 0, "it has %d bytes and was made with %d", size, s.size)
	}
	r.window.reset(s, filled)
	if b, err := r.window.at(0, s.length()); err != nil {
		return err
	} else if !bytes.Equal(b, s.encode()) {
		return vfs.Corruptf(s.name, 0, "its header is not what was written")
	}
	for r.end = s.length(); r.end < filled; {
		if whole, err := r.scrubBatch(s); err != nil && err != errRecords {
			return err
		} else if !whole {
			return vfs.Corruptf(s.name, r.end, "a batch is not what was written")
		}
	}
	return nil
}

// scrubBatch advances past the next batch if that is intact, including its zero padding. An isolator
// needs only the head and the records.
func (r *batchReader) scrubBatch(s *segment) (whole bool, err error) {
	h, whole, err := r.readHead(s)
	if whole {
		whole, err = r.readRecords(s, h)
	}
	if !whole {
		return false, err
	}
	padding, err := r.window.at(r.end+h.unpadded(), h.length()-h.unpadded())
	if err != nil || !r.isolates() && !bytes.Equal(padding, zeros[:len(padding)]) {
		return false, err
	}
	r.isolateDamage(s)
	r.end += h.length()
	return true, nil
}
