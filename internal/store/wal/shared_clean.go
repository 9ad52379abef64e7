package wal

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/raft/raft/internal/wire/crc32c"
)

const (
	// cleaningRate is how many bytes cleaning may relocate for each appended byte. So the log grows by at
	// most half of its live bytes while they are relocated once.
	cleaningRate = 2

	ridingStep = 64 << 10 // what cleaning may relocate beyond that rate, in a batch with changes
	soleStep   = 1 << 20  // and in one without

	// maxPieceBytes bounds a body that cleaning merges from several runs. A body is read and kept as a whole.
	maxPieceBytes = 64 << 10

	// minLooks is how many spans a step may always examine. A key counts as keyLooks spans, because it
	// misses the cache.
	minLooks = 32 << 10
	keyLooks = 8

	// A segment that keeps at most one part in nearlyDead is cleaned early, because a sync is faster in a reused file.
	nearlyDead = 64

	maxIdleBuffer = 16 << 20 // a larger buffer of bodies is released after its step
)

// NeedsCleaning reports whether Append(nil) would make progress. It is false while cleaning lacks space.
func (s *Shared) NeedsCleaning() bool {
	return s.Err() == nil && !s.waits && (s.shrinks.Load() || !s.stalled && (s.active().isDamaged.Load() || s.canStep(s.measure())))
}

// canStep reports whether a batch without changes would clean.
func (s *Shared) canStep(u usage) bool {
	return len(s.index.segments) > 1 && u.shouldClean(s.index.segments[0], 0)
}

// shouldClean reports whether cleaning of the oldest segment is due and has space, in a batch of that size.
func (u usage) shouldClean(oldest *sharedSegment, batch int64) bool {
	if oldest.kept == 0 {
		return true
	}
	isDue := u.files > 2*u.live+4*u.segment || u.isShort(batch) || oldest.kept <= oldest.size/nearlyDead
	return (isDue && u.dead >= u.segment/2 || oldest.number <= u.lastDamaged) && spaceToClean(oldest.kept) <= u.available+u.awaited-batch
}

// removeCleaned removes the segments before the first one that a durable record names.
func (s *Shared) removeCleaned() {
	s.mu.Lock()
	n := s.index.popCleaned()
	s.mu.Unlock()
	s.removeOldest(n)
}

// cursor is a place in the search for what the oldest segment keeps. Nothing before it lies in that segment.
type cursor struct {
	key   int    // in sharedIndex.order
	index uint64 // of an entry
}

// cleaner plans the steps of cleaning. It finds what a segment keeps by one pass over the index, spread
// over many steps, so the index needs no lists per segment.
type cleaner struct {
	done cursor // after the last step that was written

	// The result of the planned step.
	next    cursor
	records []byte
	bodies  []byte
	first   uint64 // the first segment that is needed after it; 0: unchanged

	// Its bounds.
	budget     int64 // of bytes; the first relocated item may exceed it
	maxBytes   int64
	maxRecords int
	maxPiece   int64
	looks      int64

	record  keyRecord // of the current key
	hasItem bool      // the step relocates something
	kept    int64     // what the current segment keeps after the step
}

// plan prepares the step of cleaning that shares a batch with a draft. It changes only the cleaner.
func (c *cleaner) plan(x *sharedIndex, u usage, d *draft, allowed allowance) error {
	c.next, c.records, c.bodies, c.first, c.hasItem = c.done, c.records[:0], c.bodies[:0], 0, false
	if allowed.all < framingBytes {
		return nil
	}
	c.setBounds(x, u, d, allowed)
	for _, oldest := range x.segments[:len(x.segments)-1] {
		if !u.shouldClean(oldest, d.bytes+int64(len(c.records)+len(c.bodies))) {
			break
		}
		if err := c.relocateSegment(x, oldest); err != nil || c.kept > 0 {
			return err
		}
		c.next, c.first = cursor{}, oldest.number+1
		u.files -= oldest.size
		u.dead -= oldest.dead
	}
	return nil
}

// finish ends a step that was written, or had nothing to write.
func (c *cleaner) finish() {
	c.done = c.next
	if cap(c.bodies) > maxIdleBuffer {
		c.bodies = nil
	}
}

func (c *cleaner) setBounds(x *sharedIndex, u usage, d *draft, allowed allowance) {
	c.budget = u.cleaningBudget(d.bytes)
	c.maxBytes = allowed.all - d.bytes - framingBytes
	if allowed.cramped {
		c.maxBytes = 0
	}
	c.maxRecords = maxRecordsBytes - len(d.records) - firstRecordBytes
	c.maxPiece = min(max(u.segment/64, 256), maxPieceBytes)
	// At this rate a pass over the index ends before an eighth of a segment is appended.
	c.looks = minLooks + (c.budget+cleaningRate*d.bytes)*(1+4*(x.runs+keyLooks*int64(len(x.order)))/u.segment)
}

// cleaningBudget returns how many bytes cleaning may add to changes of that size.
func (u usage) cleaningBudget(changes int64) int64 {
	owed, step := cleaningRate*changes, int64(ridingStep)
	if changes == 0 {
		step = soleStep
	}
	if u.isShort(changes) {
		if u.entrySpace() <= changes {
			owed = changes * (2 * u.files / u.segment) // all files are cleaned before half a segment is appended
		}
		owed, step = 0, max(step, owed) // a large batch would need a large file
	}
	budget := owed + min(step, u.segment/4)
	if fits := u.left - u.reserve - u.elections - changes - framingBytes; fits > owed {
		return min(budget, fits) // so that the segment gets full
	}
	return budget
}

// relocateSegment adds relocations until the segment keeps nothing, or the step is full.
func (c *cleaner) relocateSegment(x *sharedIndex, from *sharedSegment) error {
	for c.kept = from.kept; c.kept > 0 && c.looks > 0; c.next = (cursor{key: c.next.key + 1}) {
		if c.next.key == len(x.order) {
			panic(fmt.Sprintf("wal: no key has the %d bytes that segment %d keeps", c.kept, from.number))
		}
		k, before := x.order[c.next.key], c.kept
		c.looks -= keyLooks
		c.record = keyRecord{relocates: true, key: k.key, summary: k.summary, runs: c.record.runs[:0]}
		c.record.state = nil
		isDone, err := c.relocateKey(k, from.segment)
		if c.kept < before {
			c.records = c.record.appendTo(c.records)
		}
		if !isDone {
			return err
		}
	}
	return nil
}

// relocateKey adds what a key keeps in a segment to the record. It reports false if the step is full.
func (c *cleaner) relocateKey(k *keyLog, from *segment) (isDone bool, err error) {
	id := from.id()
	if k.positionsIn == id && !c.claim(0, 0, keyRecordBytes) {
		return false, nil
	}
	if k.label != nil && k.labelIn == id {
		if !c.claim(fieldBytes(k.label), 0, fieldCost(k.label)) {
			return false, nil
		}
		c.record.label = k.label
	}
	if k.state != nil && k.stateIn == id {
		if !c.claim(fieldBytes(k.state), 0, fieldCost(k.state)) {
			return false, nil
		}
		c.record.state = k.state
	}
	for _, s := range k.spans.all()[k.spans.search(c.next.index):] {
		if c.looks--; c.looks < 0 || s.segment == id && !c.claim(keyRunBytes, s.length, s.cost()) {
			c.next.index = s.first
			return false, nil
		}
		if s.segment == id {
			term, _ := k.termAt(s.last()) // its first entry may be compacted
			if err := c.relocateSpan(s, term, from); err != nil {
				return false, err
			}
		}
	}
	return true, nil
}

// claim reports whether the step has capacity for another item. If so, it subtracts the cost of the item from
// what the segment keeps.
func (c *cleaner) claim(recordBytes int, bodyBytes uint32, cost int64) bool {
	records := len(c.records) + c.record.size() + recordBytes
	bytes := int64(records) + int64(len(c.bodies)) + int64(bodyBytes)
	if records > c.maxRecords || bytes > c.maxBytes || c.hasItem && bytes > c.budget {
		return false
	}
	c.hasItem = true
	c.kept -= cost
	return true
}

// relocateSpan copies a body. A damaged body is recorded as lost, because a wrong checksum would make the
// whole batch look torn.
func (c *cleaner) relocateSpan(s span, term uint64, from *segment) error {
	at := len(c.bodies)
	c.bodies = slices.Grow(c.bodies, int(s.length))[:at+int(s.length)]
	body := c.bodies[at:]
	err := from.readAt(body, int64(s.offset))
	if err == nil {
		err = from.checkBody(s, body)
	}
	run := keyRun{runRecord{term, s.first, s.count, s.length, s.checksum}, s.total}
	if err != nil && errors.As(err, new(*CorruptError)) {
		c.bodies = c.bodies[:at]
		run.total, run.length, run.checksum = 0, 0, 0
	} else if err != nil {
		return err
	}
	if n := len(c.record.runs); n == 0 || !c.record.runs[n-1].merge(run, body, c.maxPiece) {
		c.record.runs = append(c.record.runs, run)
	}
	return nil
}

// merge extends r by the next run, and reports whether that was possible. Replaced entries can lie only at
// the end of a body.
func (r *keyRun) merge(next keyRun, body []byte, maxBytes int64) bool {
	if r.count != r.total || next.total == 0 || r.term != next.term || r.last()+1 != next.first ||
		int64(r.length)+int64(next.length) > maxBytes || int64(r.total)+int64(next.total) > math.MaxInt32 {
		return false
	}
	r.count += next.count
	r.total += next.total
	r.length += next.length
	r.checksum = crc32c.Extend(r.checksum, body)
	return true
}
