package wal

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/raft/raft/internal/crc32c"
	"github.com/raft/raft/internal/vfs"
)

const (
	segmentSuffix = ".wal"
	spareSuffix   = ".spare"
)

func fileName(number uint64, suffix string) string { return fmt.Sprintf("%016x%s", number, suffix) }

// fileNumber returns the number in a name made by fileName. It reports false for other names.
func fileNumber(name, suffix string) (uint64, bool) {
	digits, ok := strings.CutSuffix(name, suffix)
	if !ok || len(digits) != 16 {
		return 0, false
	}
	number, err := strconv.ParseUint(digits, 16, 64)
	return number, err == nil && number > 0 && fileName(number, suffix) == name
}

// markerName names an empty file that shows that its directory has held a log. A log that has lost all its
// segments must not start again empty.
const markerName = "begun"

// UnfinishedName names an empty file that makes Open refuse a directory which is still being filled. It
// looks like the name of a segment, so releases that do not know it refuse the directory as damaged.
const UnfinishedName = "ffffffffffffffff" + segmentSuffix

// ErrUnfinished is returned by Open for a directory with that file.
var ErrUnfinished = errors.New("it holds an unfinished restore of a backup: repeat the restore")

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
	if old, end := l.active(), l.position; end+size+sealBytes > old.size {
		if err := old.checkName(); err != nil {
			return err
		}
		if err := l.addSegment(old.number+1, size); err != nil {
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
	spare, err := l.claimSpare(number, h.length()+room+sealBytes)
	if err != nil {
		return err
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

// spare is a file for a later segment. Its contents do not matter.
type spare struct {
	name    string
	file    vfs.File // nil: there is none
	size    int64
	written int64 // the offset up to which the file is known to have been written before
}

// startSpare prepares a file for the next segment in the background.
func (l *Log) startSpare() {
	if l.options.Inline {
		return
	}
	number, size := l.active().number+1, l.nextSize()
	ready := make(chan spare, 1)
	l.spare = ready
	l.background.Go(func() {
		s, _ := l.findSpare(number, size) // claimSpare tries again
		ready <- s
	})
}

// firstSegmentBytes bounds the first file, so that a small log takes little space.
const firstSegmentBytes = 512 << 10

// nextSize returns the size of the next file.
func (l *Log) nextSize() int64 {
	size := cmp.Or(l.options.firstSegmentBytes, firstSegmentBytes)
	if len(l.index.segments) > 0 {
		size = max(size, 2*l.active().size)
	}
	return min(size, l.options.SegmentBytes)
}

// retryInterval is the pause between attempts to create a file while no descriptor is free.
const retryInterval = 50 * time.Millisecond

// findSpare returns a file for a segment. It prefers a recycled one, because a sync is much slower on
// space that is only reserved. It waits while the process has too many files open, because that is
// temporary.
func (l *Log) findSpare(number uint64, size int64) (spare, error) {
	defer l.shortage.Store(nil)
	for {
		if s, ok := l.claimRecycled(); ok {
			return s, nil
		}
		s, err := l.makeSpare(number, size)
		if !vfs.LacksDescriptors(err) {
			return s, err
		}
		l.shortage.Store(&err)
		select {
		case <-time.After(retryInterval):
		case <-l.closing:
			return spare{}, err
		}
	}
}

func (l *Log) makeSpare(number uint64, size int64) (spare, error) {
	name := l.path(fileName(number, spareSuffix))
	file, err := l.fs.Create(name)
	if err != nil {
		return spare{}, err
	}
	err = file.Allocate(size)
	if err == nil {
		err = file.Sync()
	}
	if err != nil {
		return spare{}, errors.Join(err, file.Close(), l.fs.Remove(name))
	}
	return spare{name, file, size, 0}, nil
}

// claimRecycled returns the file of a removed segment.
func (l *Log) claimRecycled() (spare, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := len(l.recycled)
	if n == 0 {
		return spare{}, false
	}
	s := l.recycled[n-1]
	l.recycled = l.recycled[:n-1]
	return s, true
}

// claimSpare returns a file of at least size bytes. If the background attempt failed, it tries again,
// because space may have become free.
func (l *Log) claimSpare(number uint64, size int64) (s spare, err error) {
	l.awaitsSpare.Store(true)
	defer l.awaitsSpare.Store(false)
	if l.spare != nil {
		s = <-l.spare
		l.spare = nil
	}
	for s.file == nil || s.file.Lost(s.name, s.size) { // a spare holds nothing, so another one will do
		if err := l.dropSpare(s); err != nil {
			return spare{}, err
		}
		if s, err = l.findSpare(number, l.nextSize()); err != nil {
			return spare{}, err
		}
		if s.written == 0 {
			break // it was just made
		}
	}
	if size > s.size {
		s.size = size
		if err := s.file.Allocate(size); err != nil {
			return spare{}, errors.Join(err, s.file.Close())
		}
	}
	return s, nil
}

// dropSpares removes all spares. The background work must have ended.
func (l *Log) dropSpares() error {
	spares := l.recycled
	if l.spare != nil {
		spares = append(spares, <-l.spare)
	}
	l.recycled, l.spare = nil, nil
	var err error
	for _, s := range spares {
		err = errors.Join(err, l.dropSpare(s))
	}
	return err
}

func (l *Log) dropSpare(s spare) error {
	if s.file == nil {
		return nil
	}
	return errors.Join(s.file.Close(), vfs.RemoveIfExists(l.fs, s.name))
}

// remove queues segments for removal in the background.
func (l *Log) remove(segments []*segment) {
	l.mu.Lock()
	l.removals = append(l.removals, segments...)
	start := len(l.removals) > 0 && !l.removing
	l.removing = l.removing || start
	l.mu.Unlock()
	switch {
	case !start:
	case l.options.Inline:
		l.removeAll()
	default:
		l.background.Go(l.removeAll)
	}
}

// removeAll removes the queued segments, oldest first. Each removal is durable before the next begins,
// because the remaining segments must be consecutive.
func (l *Log) removeAll() {
	for {
		l.mu.Lock()
		if len(l.removals) == 0 || l.removeErr != nil {
			l.removing = false
			l.mu.Unlock()
			return
		}
		s, keeps := l.removals[0], len(l.recycled) < maxRecycled
		l.mu.Unlock()

		err := l.removeOne(s, keeps && s.size == l.options.SegmentBytes)

		l.mu.Lock()
		if err != nil {
			l.removeErr = err
		} else {
			l.removals = l.removals[1:]
		}
		l.mu.Unlock()
	}
}

// maxRecycled is how many files of removed segments are kept as spares.
const maxRecycled = 2

// removeOne removes a segment, or turns it into a spare. It releases the file once all
// reads of it have ended.
func (l *Log) removeOne(s *segment, keep bool) error {
	name := l.path(fileName(s.number, spareSuffix))
	var err error
	if keep = keep && !s.file.Lost(s.name, s.size); keep {
		err = l.fs.Rename(s.name, name)
	} else {
		err = vfs.RemoveIfExists(l.fs, s.name)
	}
	if err == nil {
		err = l.fs.SyncDir(l.dir)
	}
	if err != nil {
		return err
	}
	s.use.Lock()
	defer s.use.Unlock()
	if !keep {
		_ = s.file.Close()
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.recycled = append(l.recycled, spare{name, s.file, s.size, s.size})
	return nil
}
