package wal

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/raft/raft/internal/store/vfs"
)

// DamagedDir is the subdirectory that receives the files of a damaged log.
const DamagedDir = "damaged"

// Remains is what the readable records of a damaged shared log say. Any of it may be outdated, and keys may be missing.
type Remains struct {
	Owner []byte
	Keys  map[uint64]KeyRemains
}

// KeyRemains is the last that can be read of one key.
type KeyRemains struct {
	Label, State []byte
	Last         uint64 // the index of its last entry
}

// OpenRemains opens a directory that OpenShared has refused for damage. choose gets what can be read, and changes that
// to what the log is to begin with. No entry is kept. A key with a Last reports the damage by Shared.Damage until it is
// cleared, also after a restart.
//
// No file changes before the first Append with a change. That writes a new log, and moves the old files to DamagedDir.
func OpenRemains(fs vfs.FS, dir string, options Options, damage error, choose func(*Remains) error) (*Shared, error) {
	s := newShared()
	options.evenSegments = true
	if err := s.lockDir(fs, dir, options, &s.index); err != nil {
		return nil, err
	}
	remains, err := s.readRemains()
	if err == nil {
		err = choose(remains)
	}
	if err == nil {
		err = s.beginWith(remains, damage)
	}
	if err != nil {
		return nil, errors.Join(err, s.release())
	}
	s.sizeReserve()
	s.promiseReserve()
	return s, nil
}

func (s *Shared) readRemains() (*Remains, error) {
	numbers, err := existingSegments(s.fs, s.dir)
	if err != nil && err != ErrNoLog {
		return nil, err
	}
	r := &remainsReader{Keys: map[uint64]KeyRemains{}}
	r.batches.records = r
	for _, number := range numbers {
		if err := r.readSegment(s.fs, s.path(fileName(number, segmentSuffix))); err != nil {
			return nil, err
		}
	}
	s.unread = numbers
	return &r.Remains, nil
}

// beginWith makes the remains the content of a damaged segment without a file, which cleaning then relocates. The header of
// the next segment names that one as needed. So the directory stays damaged until all is relocated and the old files are gone.
func (s *Shared) beginWith(remains *Remains, damage error) error {
	void := &segment{number: slices.Max(append(s.unread, 0)) + 1, file: voidFile{}}
	void.name = s.path(fileName(void.number, segmentSuffix))
	void.isDamaged.Store(true)
	s.segments, s.waits = []*segment{void}, true
	x := &s.index
	x.addSegment(void)
	x.first, x.owner = void.number, remains.Owner
	for _, key := range slices.Sorted(maps.Keys(remains.Keys)) {
		k := remains.Keys[key]
		r := keyRecord{relocates: true, key: key, label: k.Label, state: k.State}
		if last := min(k.Last, maxNumber); last > 0 { // only the last entry stays, and is lost
			r.commit, r.compacted, r.last = last-1, Position{last - 1, min(last-1, 1)}, Position{last, 1}
			r.runs = []keyRun{{term: 1, first: last, count: 1}}
		}
		if err := x.applyKey(&r, 0); err != nil {
			return err
		}
		if k.Last > 0 {
			x.keys[key].damage[0].err = damage
		}
	}
	return s.removeSpares()
}

// removeSpares removes the files that an earlier process has prepared. They hold no data.
func (s *Shared) removeSpares() error {
	names, err := s.fs.List(s.dir)
	for _, name := range names {
		if _, isSpare := fileNumber(name, spareSuffix); isSpare {
			err = errors.Join(err, s.fs.Remove(s.path(name)))
		}
	}
	return err
}

// setAsideUnread moves the files that OpenRemains has found to DamagedDir, beside those of any earlier log, which
// may have the last copy of a key that is still damaged.
func (s *Shared) setAsideUnread() error {
	if len(s.unread) == 0 {
		return nil
	}
	unread, aside := s.unread, s.path(DamagedDir)
	s.unread = nil
	if err := s.fs.MkdirAll(aside); err != nil {
		return err
	}
	var err error
	for _, number := range unread {
		if name := fileName(number, segmentSuffix); err == nil {
			err = errors.Join(s.fs.Rename(s.path(name), aside+"/"+name), s.fs.SyncDir(aside))
		}
	}
	return errors.Join(err, s.fs.SyncDir(s.dir))
}

// voidFile is the file of a segment that exists only in memory. It has no bodies, and drops its seal.
type voidFile struct{ vfs.File }

func (voidFile) ReadAt(b []byte, _ int64) (int, error)  { return len(b), nil }
func (voidFile) WriteAt(b []byte, _ int64) (int, error) { return len(b), nil }
func (voidFile) Lost(string, int64) bool                { return false }
func (voidFile) Sync() error                            { return nil }
func (voidFile) Close() error                           { return nil }

// remainsReader reads each batch whose head and records are intact.
type remainsReader struct {
	Remains
	sharedRecords
	batches batchReader
}

func (*remainsReader) isolate(*segment, damagedBody) {}

func (r *remainsReader) readSegment(fs vfs.FS, name string) error {
	file, err := fs.Open(name)
	if err != nil {
		return err
	}
	defer file.Close() // it was only read
	s, b := &segment{name: name, file: file}, &r.batches
	if s.size, err = file.Size(); err != nil || s.size < headerBytes {
		return err
	}
	b.window.reset(s, s.size)
	if err := r.readHeader(s); err != nil {
		return err
	}
	for from, found := int64(headerBytes), false; ; {
		if _, b.end, found, err = b.findProof(s, from, 0); !found {
			return err
		}
		h, whole, err := b.readHead(s)
		if whole {
			whole, err = b.readRecords(s, h)
		}
		if err != nil && err != errRecords {
			return err
		}
		if from = b.end + headBytes; whole {
			r.note()
			from = b.end + h.length()
		}
	}
}

// readHeader takes the salt even from a damaged header, because no head fits a wrong one.
func (r *remainsReader) readHeader(s *segment) error {
	b, err := r.batches.window.at(0, min(s.size, align(headerBytes+maxOwnerBytes)))
	if err != nil {
		return err
	}
	s.salt = binary.BigEndian.Uint64(b[24:])
	if length, err := headerLength(b); err == nil && length <= int64(len(b)) {
		if h, err := decodeHeader(b[:length]); err == nil && h.base.version() == sharedVersion && h.base.state != nil {
			r.Owner = h.base.state
		}
	}
	return nil
}

// note takes over what the decoded batch says.
func (r *remainsReader) note() {
	if len(r.owner) > 0 {
		r.Owner = slices.Clone(r.owner)
	}
	for _, record := range r.keys {
		k := r.Keys[record.key]
		if record.label != nil {
			k.Label = slices.Clone(record.label)
		}
		if record.state != nil || record.clear {
			k.State = slices.Clone(record.state)
		}
		k.Last = record.last.Index
		r.Keys[record.key] = k
	}
}
