package wal

import "github.com/raft/raft/internal/store/vfs"

// Read returns runs of a key, as Log.Read does. One run may hold the bodies of several appended runs, one
// after another.
func (s *Shared) Read(key, first, last uint64, maxBytes int) ([]Run, error) {
	ranges, err := s.locate(key, first, last, maxBytes)
	if err != nil {
		return nil, err
	}
	return readRanges(ranges)
}

// locate returns the ranges to read. Their files stay open until unlockFiles is called.
func (s *Shared) locate(key, first, last uint64, maxBytes int) ([]fileRange, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	k := s.index.log(key)
	if err := k.checkRead(first, last); err != nil {
		return nil, err
	}
	return s.index.ranges(k, first, last, maxBytes), nil
}

// ranges locks and returns the ranges with the kept entries from first to last.
func (x *sharedIndex) ranges(k *keyLog, first, last uint64, maxBytes int) []fileRange {
	plan := readPlan{maxBytes: maxBytes}
	for _, next := range k.spans.all()[k.spans.search(first):] {
		if next.first > last || !plan.add(&k.outline, x.segment(next.segment).segment, next) {
			break
		}
	}
	return plan.ranges
}

// Damage returns a *CorruptError while a key keeps entries that are known to be damaged. OpenShared,
// Scrub, Verify and cleaning find such damage.
func (s *Shared) Damage(key uint64) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if damage := s.index.log(key).damage; len(damage) > 0 {
		return damage[0].err
	}
	return nil
}

func (s *Shared) noteDamage(key, first uint64, in *segment, offset int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index.noteDamage(key, first, in, offset)
}

// Scrub reads the durable part of all segments. It returns a *CorruptError for damage that would hide
// the records of any key from the next OpenShared. NeedsCleaning is then true until the log is rewritten.
// Damage to kept entries goes to Damage.
func (s *Shared) Scrub(pace vfs.Pace) error {
	return s.scrub(&batchReader{records: &sharedReplay{log: s}}, pace)
}

// Verify reads the entries that a key keeps, and notes all damage. It returns the error of pace or of a
// read, and otherwise that of Damage.
func (s *Shared) Verify(key uint64, pace vfs.Pace) error {
	for next, last := uint64(1), s.Contents(key).Last.Index; next <= last; {
		s.mu.RLock()
		ranges := s.index.ranges(s.index.log(key), next, last, windowBytes)
		s.mu.RUnlock()
		if len(ranges) == 0 {
			break
		}
		damaged, read, err := verifyRanges(ranges)
		for _, d := range damaged { // with the files unlocked, because readers lock them after mu
			s.noteDamage(key, d.first, d.in, int64(d.offset))
		}
		if err == nil {
			err = pace(read)
		}
		if err != nil {
			return err
		}
		spans := ranges[len(ranges)-1].spans
		next = spans[len(spans)-1].last() + 1
	}
	return s.Damage(key)
}

// placedSpan is a span and its segment.
type placedSpan struct {
	span
	in *segment
}

// verifyRanges returns the damaged spans of the ranges and the number of bytes read. It unlocks their files.
func verifyRanges(ranges []fileRange) (damaged []placedSpan, read int, err error) {
	defer unlockFiles(ranges)
	for _, p := range ranges {
		bytes, err := p.load()
		if err != nil {
			return damaged, read, err
		}
		read += len(bytes)
		for _, s := range p.spans {
			if p.segment.checkBody(s, p.body(bytes, s)) != nil {
				damaged = append(damaged, placedSpan{s, p.segment})
			}
		}
	}
	return damaged, read, nil
}
