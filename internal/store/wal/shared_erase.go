package wal

import (
	"context"
	"slices"
)

// Erase durably removes from all files the entries that some keys have discarded by now. Its work grows with those entries, and
// not with those of other keys. It may have to write a run again, and returns an error that matches ErrNoSpace if that does not
// fit. Any goroutine may call it before Close, and appends go on between its steps.
func (s *Shared) Erase(ctx context.Context, guard Guard, blank Blanker, keys ...uint64) error {
	keys = slices.Compact(slices.Sorted(slices.Values(keys))) // a step counts the bodies of each key
	return s.erase(ctx, guard, func(e *eraser) error {
		var segments []*sharedSegment
		err := e.repeat(func() (bool, error) {
			for _, key := range keys {
				if err := s.relocateHead(s.index.log(key), blank); err != nil {
					return true, err
				}
			}
			segments = slices.DeleteFunc(slices.Clone(s.index.segments), func(in *sharedSegment) bool {
				return !slices.ContainsFunc(keys, func(key uint64) bool { return len(in.deadBodies[key]) > 0 })
			})
			return true, nil
		})
		for i := 0; i < len(segments) && err == nil; i++ {
			err = e.repeat(func() (bool, error) { return e.blankDead(segments[i], keys) })
		}
		return err
	})
}

// relocateHead writes the first run of a key again without its compacted entries, if it has any. Its old body is then dead.
func (s *Shared) relocateHead(k *keyLog, blank Blanker) error {
	if len(k.spans.all()) == 0 {
		return nil
	}
	first := k.spans.all()[0]
	body, err := s.index.segment(first.segment).blankHead(first, k.compacted.Index, blank)
	if body == nil {
		return err
	}
	if u := s.measure(); first.cost() > u.withNewFile().entries && u.blocksCleaning(first.cost()) {
		return ErrNoSpace
	}
	term, _ := k.termAt(first.last())
	run := keyRun{runRecord{term, first.first, first.count, first.length, first.checksum}, first.total}
	r := keyRecord{relocates: true, key: k.key, summary: k.summary, runs: []keyRun{run}}
	r.state = nil
	s.beginBatch()
	s.buffer, s.pieces = r.appendTo(s.buffer), append(s.pieces, body)
	return s.writeAndApply()
}

// blankDead is a step that overwrites the dead bodies of some keys in a segment. A torn one harms no key.
func (e *eraser) blankDead(in *sharedSegment, keys []uint64) (isLast bool, err error) {
	if in.number < e.segments[0].number { // it was removed
		return true, nil
	}
	in.awaitReads()
	budget, done := int64(erasingStep), map[uint64]int{}
	for _, key := range keys {
		for _, body := range in.deadBodies[key] {
			if budget <= 0 {
				break
			}
			if err := e.overwrite(in.file, body.blank(), int64(body.offset), e.confirm); err != nil {
				return true, err
			}
			budget -= pageBytes + int64(body.length)
			done[key]++
		}
	}
	if err := e.sync(in.file); err != nil {
		return true, err
	}
	for key, n := range done {
		if in.deadBodies[key] = in.deadBodies[key][n:]; len(in.deadBodies[key]) == 0 {
			delete(in.deadBodies, key)
		}
	}
	return budget > 0, nil
}

// awaitReads returns once the reads have ended that were under way. They may have located entries that are discarded by now.
func (s *segment) awaitReads() {
	s.use.Lock()
	defer s.use.Unlock()
}
