package wal

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/raft/raft/internal/store/vfs"
)

// replayer rebuilds a catalog from the batches that it decodes.
type replayer interface {
	decoder
	target() catalog
	// begin takes over what the first header repeats of removed segments.
	begin(b base)
	// apply adds the decoded batch, whose bodies start at an offset in the last segment. It returns an
	// error if the batch does not fit.
	apply(bodies int64) error
	// checkComplete returns a *CorruptError if the log lacks something after its last batch was applied.
	checkComplete(j *journal) error
}

// recovery holds the state of reading a log at Open. It changes no file until everything is checked.
type recovery struct {
	batchReader
	journal  *journal
	replayer replayer
	files    []uint64 // numbers of segments, sorted
	spares   []string

	previousEnd int64 // where the complete batches of the second to last segment end

	// Of the last segment.
	last    int64 // where its last batch starts; 0: it has none
	padding int64 // the bytes at the end of its last batch that no checksum covers
	sealed  bool  // it ends with a seal

	endsDamaged bool // the last batch of the log has a damaged body
}

func newRecovery(j *journal, replay replayer) *recovery {
	return &recovery{records: replay, journal: j, replayer: replay}
}

// recover reads and checks the whole log. Unless the log is read-only, it then
// repairs what a crash has left: an incomplete batch at the end was never
// acknowledged, and is dropped.
func (j *journal) recover(replay replayer) error {
	r := newRecovery(j, replay)
	if err := r.list(); err != nil {
		return err
	}
	for i, number := range r.files {
		if err := r.replay(number, i == len(r.files)-1); err != nil {
			return err
		}
	}
	if err := replay.checkComplete(j); err != nil {
		return err
	}
	if !j.options.ReadOnly {
		return r.repair()
	}
	if len(j.segments) == 0 {
		return nil
	}
	// A plan of recovery deletes other copies for what it sees here, so no power cut may take that back.
	return cmp.Or(vfs.UnlessUnwritable(j.segments[len(j.segments)-1].file.Sync()), vfs.UnlessUnwritable(j.fs.SyncDir(j.dir)))
}

// list finds the files of the log.
func (r *recovery) list() error {
	names, err := r.journal.fs.List(r.journal.dir)
	if err != nil {
		return err
	}
	if slices.Contains(names, UnfinishedName) {
		return fmt.Errorf("%s: %w", r.journal.dir, ErrUnfinished)
	}
	for _, name := range names {
		if number, ok := fileNumber(name, segmentSuffix); ok {
			r.files = append(r.files, number)
		}
		if _, ok := fileNumber(name, spareSuffix); ok {
			r.spares = append(r.spares, name)
		}
		r.journal.hasMarker = r.journal.hasMarker || name == markerName
	}
	if r.journal.hasMarker && len(r.files) == 0 {
		return vfs.Corruptf(r.journal.path(markerName), 0, "it says that a log was begun here, and all its segments are missing: bring them back. "+
			"If they are lost, leave this file and keep the directory, whose snapshots may be the last copies. Go on as a new member in another one")
	}
	slices.Sort(r.files)
	for i, number := range r.files[min(1, len(r.files)):] {
		if number != r.files[i]+1 {
			return vfs.Corruptf(r.journal.path(fileName(r.files[i]+1, segmentSuffix)), 0,
				"it is missing, between %s and %s", fileName(r.files[i], segmentSuffix), fileName(number, segmentSuffix))
		}
	}
	for _, name := range r.spares {
		if len(r.files) == 0 && name != fileName(1, spareSuffix) {
			return vfs.Corruptf(r.journal.path(name), 0, "it is all that remains of a log")
		}
	}
	return nil
}

// replay reads one segment into the catalog.
func (r *recovery) replay(number uint64, isLast bool) error {
	j := r.journal
	s := &segment{name: j.path(fileName(number, segmentSuffix))}
	file, err := j.fs.Open(s.name)
	if err != nil {
		return err
	}
	s.file = file
	j.segments = append(j.segments, s) // so that the file is closed even after an error
	size, err := file.Size()
	if err != nil {
		return err
	}
	r.window.reset(s, size)
	if err := r.readHeader(s, number, size); err != nil {
		return err
	}
	if len(j.segments) == 1 {
		r.replayer.begin(s.base)
		j.next, j.previous = s.firstBatch, s.previous
	} else if err := r.checkContinuity(s); err != nil {
		return err
	}
	j.catalog.addSegment(s)
	r.previousEnd, r.last, r.end, r.padding, r.sealed = r.end, 0, s.length(), 0, false
	for {
		more, err := r.readBatch(s, isLast)
		if err != nil {
			return err
		}
		if !more {
			break
		}
	}
	j.position, s.filled, s.stale = r.end, r.end, s.size
	if isLast {
		return r.checkTail(s)
	}
	return nil
}

// readHeader reads and checks the header of a segment.
func (r *recovery) readHeader(s *segment, number uint64, size int64) error {
	corrupt := func(format string, args ...any) error {
		return vfs.Corruptf(s.name, 0, format, args...)
	}
	if size < headerBytes {
		return corrupt("it has %d bytes, less than a header", size)
	}
	b, err := r.window.at(0, headerBytes)
	if err != nil {
		return err
	}
	if v := binary.BigEndian.Uint32(b[8:]); string(b[:8]) == segmentMagic && v != 0 && v != r.version() {
		return r.versionError(s, v, size)
	}
	length, err := headerLength(b)
	if err != nil {
		return corrupt("%v", err)
	}
	if size < length+sealBytes {
		return corrupt("it has %d bytes, less than its header and a seal", size)
	}
	if b, err = r.window.at(0, length); err != nil {
		return err
	}
	if s.header, err = decodeHeader(b); err != nil {
		return corrupt("%v", err)
	}
	if s.number != number {
		return corrupt("it is segment %d under the name of another", s.number)
	}
	if s.size != size {
		return corrupt("it has %d bytes and was made with %d", size, s.size)
	}
	return nil
}

// version returns the format that the catalog reads.
func (r *recovery) version() uint32 { return r.journal.catalog.base().version() }

// versionError returns the error for a header of another version.
func (r *recovery) versionError(s *segment, have uint32, size int64) error {
	var err error
	switch isDamage := r.fitsKnownVersion(size); {
	case isDamage && r.version() == sharedVersion:
		return vfs.Corruptf(s.name, 0, "its header has version %d, and the checksum of version %d", have, sharedVersion)
	case isDamage:
		err = vfs.NewerError{Have: have, Known: version}.Corrupt()
	case have == movedVersion:
		err = movedError(s.file)
	case have == version:
		err = ErrNotShared
	case have == sharedVersion:
		err = ErrShared
	default:
		err = vfs.NewerError{Have: have, Known: r.version()}
	}
	return fmt.Errorf("%s: %w", s.name, err)
}

// fitsKnownVersion reports whether a header is intact except for its version.
func (r *recovery) fitsKnownVersion(size int64) bool {
	b, err := r.window.at(0, min(size, align(headerBytes+maxStateBytes)))
	if err != nil {
		return false
	}
	b = bytes.Clone(b)
	binary.BigEndian.PutUint32(b[8:], r.version())
	length, err := headerLength(b)
	return err == nil && length <= size && headerChecksum(b[:length]) == binary.BigEndian.Uint32(b[12:])
}

// checkContinuity checks that a segment starts where the previous one ended. Its header was
// written when everything before it was durable, so anything that the previous
// segment lacks was lost. The header must agree with the earlier segments, because it
// outlives them.
func (r *recovery) checkContinuity(s *segment) error {
	j := r.journal
	before := j.segments[len(j.segments)-2]
	if s.firstBatch > j.next {
		return vfs.Corruptf(before.name, r.end, "batch %d is damaged or missing, and was durable: %s begins with batch %d",
			j.next, s.name, s.firstBatch)
	}
	if s.firstBatch < j.next || s.previous != j.previous || !s.base.equal(j.catalog.base()) {
		return vfs.Corruptf(s.name, 0, "it does not continue %s", before.name)
	}
	return nil
}

// readBatch reads the next batch. It reports false if no complete batch is left.
func (r *recovery) readBatch(s *segment, isLast bool) (bool, error) {
	j := r.journal
	h, ok, err := r.readHead(s)
	if !ok {
		return false, err
	}
	corrupt := func(format string, args ...any) (bool, error) {
		return false, vfs.Corruptf(s.name, r.end, "batch %d: %s", h.number, fmt.Sprintf(format, args...))
	}
	whole, err := r.readRecords(s, h)
	if err == errRecords {
		return corrupt("%v", err)
	}
	if !whole {
		return false, err
	}
	if len(r.damaged) > 0 && isLast {
		if durable, err := r.wasDurable(s, h); !durable {
			return false, err
		}
	}
	if r.records.isSeal() && h.number == j.next {
		r.sealed = true
		return false, nil
	}
	if h.number != j.next || h.previous != j.previous || h.syncedThrough >= h.number {
		return corrupt("it stands where batch %d should be", j.next)
	}
	if r.end+h.length()+sealBytes > s.size {
		return corrupt("it leaves no space for a seal")
	}
	if err := r.replayer.apply(r.end + headBytes + int64(h.recordsLength)); err != nil {
		return corrupt("%v", err)
	}
	r.isolateDamage(s)
	s.firstBytes = cmp.Or(s.firstBytes, h.length())
	r.endsDamaged = len(r.damaged) > 0
	r.last, r.end, r.padding = r.end, r.end+h.length(), h.length()-h.unpadded()
	j.next++
	j.previous = h.checksum
	return true, nil
}

// wasDurable reports whether a later batch of the segment proves that the batch at r.end was durable.
func (r *recovery) wasDurable(s *segment, h head) (bool, error) {
	next := r.end + h.length()
	if next+headBytes+sealBytes > s.size {
		return false, nil
	}
	_, _, found, err := r.findProof(s, next, h.number)
	return found, err
}

// checkTail checks the bytes after the last complete batch. If they show that more
// was durable, data was lost. Otherwise they are the remains of a batch that was never
// acknowledged.
func (r *recovery) checkTail(s *segment) error {
	if r.sealed {
		return vfs.Corruptf(r.journal.path(fileName(s.number+1, segmentSuffix)), 0, "it is missing: %s says that it follows", s.name)
	}
	later, _, found, err := r.findProof(s, r.end, r.journal.next)
	if found {
		return vfs.Corruptf(s.name, r.end, "batch %d is damaged, and was durable when batch %d was written", r.journal.next, later)
	}
	return err
}

// findProof returns the number and the offset of the first head, at or after an offset, that was written when a batch was durable.
func (r *batchReader) findProof(s *segment, from int64, batch uint64) (number uint64, at int64, found bool, err error) {
	for pos := from; pos < s.size; {
		b, err := r.window.at(pos, min(windowBytes, s.size-pos))
		if err != nil {
			return 0, 0, false, err
		}
		n := len(b)
		if pos+int64(n) < s.size {
			n -= headBytes // a head that begins here is checked in the next window
		}
		for i := findHead(b, 0); i < n; i = findHead(b, i+1) {
			if h, ok := decodeHead(b[i:], s.salt, pos+int64(i)); ok && h.syncedThrough >= batch {
				return h.number, pos + int64(i), true, nil
			}
		}
		pos += int64(n)
	}
	return 0, 0, false, nil
}

// findHead returns the first offset at or after from where a batch head may begin. It searches for the
// magic, because most of a new file is empty.
func findHead(b []byte, from int) int {
	i := bytes.Index(b[from:], binary.BigEndian.AppendUint32(nil, batchMagic))
	if i < 0 {
		return len(b)
	}
	return from + i
}

// repair makes the recovered log durable, because it counts from here on, and
// removes the rest. If it is interrupted, the next recovery repeats it.
func (r *recovery) repair() error {
	j := r.journal
	for _, name := range r.spares {
		if j.ballast.file != nil && name == fileName(ballastSpare, spareSuffix) {
			continue
		}
		if err := j.fs.Remove(j.path(name)); err != nil {
			return err
		}
	}
	if len(r.files) > 0 {
		if err := r.repairLast(j.active()); err != nil {
			return err
		}
	}
	if err := j.fs.SyncDir(j.dir); err != nil {
		return err
	}
	return r.repairSeal()
}

// repairSeal seals the second to last segment again, unless its seal is known to be durable. A batch in
// the last segment proves that.
func (r *recovery) repairSeal() error {
	j := r.journal
	n := len(j.segments)
	if n < 2 || r.last > 0 {
		return nil
	}
	return j.seal(j.segments[n-2], r.previousEnd)
}

// repairLast clears the head of the dropped batch, after the last complete one, so that no
// later write can complete it. It also rewrites the last batch, which is not known to be
// durable. It does both whatever it reads there, because after a failed sync the system may
// show bytes that are not on the disk. Other remains, of the dropped batch or of an earlier
// use of the file, have no valid head.
func (r *recovery) repairLast(s *segment) error {
	if r.endsDamaged && r.last > 0 {
		return r.confirmLast(s)
	}
	end := r.end - r.padding // the write may be torn in its padding, where Scrub wants zeros
	if err := r.journal.writeAt(s.file, make([]byte, r.padding+min(headBytes, s.size-r.end)), end); err != nil {
		return err
	}
	for at := r.last; at > 0 && at < end; {
		b, err := r.window.at(at, min(windowBytes, end-at))
		if err != nil {
			return err
		}
		if err := r.journal.writeAt(s.file, b, at); err != nil {
			return err
		}
		at += int64(len(b))
	}
	return s.file.Sync()
}

// confirmLast replaces the head of the dropped batch with an empty batch. That head proves that the last
// batch, which has a damaged body, is not torn. Since the replacement may be torn itself, a second proof
// is written first, in the form of an incomplete batch after it.
func (r *recovery) confirmLast(s *segment) error {
	j := r.journal
	write := func(h head, offset int64) (checksum uint32, err error) {
		b := make([]byte, headBytes)
		checksum = h.encode(b, s.salt, offset)
		if err := j.writeAt(s.file, b, offset); err != nil {
			return 0, err
		}
		return checksum, s.file.Sync()
	}
	empty := j.nextHead(nil, 0)
	incomplete := empty
	incomplete.recordChecksum++
	if _, err := write(incomplete, r.end+headBytes); err != nil {
		return err
	}
	checksum, err := write(empty, r.end)
	if err == nil {
		j.advance(headBytes, checksum)
	}
	return err
}
