package wal

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/raft/raft/internal/store/vfs"
)

// RunOverhead is what LiveBytes counts for a run besides its body. It is eight times the size of a run in
// the index, and more than the size of its records.
const RunOverhead = 256

// segmentID is the low half of the number of a segment. It is unique among those that exist together.
type segmentID uint32

// sharedIndex locates the entries of all keys. The writer and recovery build it from the same records.
type sharedIndex struct {
	owner    []byte
	first    uint64           // the number of the oldest segment that is needed
	segments []*sharedSegment // oldest first

	keys  map[uint64]*keyLog
	order []*keyLog // only grows, so that cleaning can keep its place

	runs       int64 // of all keys
	entryBytes int64 // the sum of keyLog.entryBytes
	keyBytes   int64 // of labels and states, and RunOverhead for each key
}

// sharedSegment is a segment and an account of its bytes.
type sharedSegment struct {
	*segment
	// kept bounds the bytes that cleaning must write before it removes the segment.
	kept int64
	// dead counts the bytes that nothing needs. It omits the overhead that cleaning itself writes, so that
	// cleaning never causes more cleaning.
	dead int64
	// longest is the size of its largest body, label or state.
	longest int64
	// deadBodies has those of each key, until they are erased.
	deadBodies map[uint64][]deadBody
}

func (s *segment) id() segmentID { return segmentID(s.number) }

// keyLog is the log of one key.
type keyLog struct {
	key uint64
	outline
	label      []byte
	spans      spanList
	damage     []damagedSpan // sorted
	entryBytes int64         // of the bodies, and RunOverhead for each

	// The segments with the latest records of these facts. labelIn and stateIn mean nothing while the field is nil.
	positionsIn, labelIn, stateIn segmentID

	draft uint64 // the last draft with a change of this key; owned by the goroutine that appends
}

// damagedSpan marks the span that begins with the entry first.
type damagedSpan struct {
	first uint64
	err   error
}

// isLost reports whether cleaning has found the body damaged, and has dropped it.
func (s span) isLost() bool { return s.total == 0 }

// cost bounds the bytes of a relocation of the span.
func (s span) cost() int64 { return keyRecordBytes + keyRunBytes + int64(s.length) }

// fieldCost bounds the bytes of a relocation of a label or state.
func fieldCost(field []byte) int64 { return keyRecordBytes + int64(fieldBytes(field)) }

func (x *sharedIndex) base() base { return base{summary{state: x.owner}, x.first} }

func (x *sharedIndex) addSegment(s *segment) {
	x.segments = append(x.segments, &sharedSegment{segment: s, deadBodies: map[uint64][]deadBody{}})
}

func (x *sharedIndex) segment(id segmentID) *sharedSegment { return x.segments[id-x.segments[0].id()] }

func (x *sharedIndex) active() *sharedSegment { return x.segments[len(x.segments)-1] }

// noLog stands for the log of an unknown key. It never changes.
var noLog keyLog

// log returns the log of a key, or noLog.
func (x *sharedIndex) log(key uint64) *keyLog { return cmp.Or(x.keys[key], &noLog) }

// apply adds a batch, whose bodies start at offset in the last segment. After an error the index is useless.
func (x *sharedIndex) apply(r *sharedRecords, offset int64) error {
	for i := range r.keys {
		k := &r.keys[i]
		if err := x.applyKey(k, offset); err != nil {
			return fmt.Errorf("key %d: %w", k.key, err)
		}
		for _, run := range k.runs {
			offset += int64(run.length)
		}
	}
	if r.first == 0 && (len(r.keys) == 0 || !r.keys[0].relocates) {
		x.active().dead += headBytes
	}
	if r.owner != nil {
		x.owner = append([]byte(nil), r.owner...)
		x.active().dead += int64(len(r.owner))
	}
	if r.first != 0 {
		if r.first <= x.first || r.first > x.active().number {
			return fmt.Errorf("it moves the first segment from %d to %d", x.first, r.first)
		}
		x.first = r.first
	}
	return nil
}

// applyKey applies one record. The log may lack entries whose segments were removed, until later
// relocations supply them.
func (x *sharedIndex) applyKey(r *keyRecord, offset int64) error {
	k := x.keys[r.key]
	if err := r.check(k); err != nil {
		return err
	}
	in := x.active()
	if k == nil {
		k = &keyLog{key: r.key}
		x.keys[r.key], x.order = k, append(x.order, k)
		x.keyBytes += RunOverhead
	} else {
		x.segment(k.positionsIn).kept -= keyRecordBytes
	}
	k.positionsIn = in.id()
	in.kept += keyRecordBytes

	if r.clear {
		x.dropSpans(k, 0, len(k.spans.all()))
		x.setField(&k.state, &k.stateIn, nil)
		k.outline = outline{}
	}
	if r.label != nil {
		x.setField(&k.label, &k.labelIn, r.label)
	}
	if r.state != nil {
		x.setField(&k.state, &k.stateIn, r.state)
	}
	if !r.relocates {
		in.dead += keyRecordBytes
		x.truncate(k, r.keeps())
	}
	x.compact(k, r.compacted)
	for _, run := range r.runs {
		s := span{run.first, run.count, run.total, uint32(offset), run.length, run.checksum, in.id()}
		if err := x.place(k, s); err != nil {
			return err
		}
		k.noteTerm(max(run.first, r.compacted.Index+1), run.term)
		offset += int64(run.length)
	}
	k.commit, k.last = r.commit, r.last
	return nil
}

// keeps returns the last of the earlier entries that a change keeps.
func (r *keyRecord) keeps() uint64 {
	if len(r.runs) > 0 {
		return r.runs[0].first - 1
	}
	return r.last.Index
}

// check returns an error if a record contradicts itself, or the log k. That is nil for the first record of a key.
func (r *keyRecord) check(k *keyLog) error {
	if r.compacted.Index > r.commit || r.commit > r.last.Index || r.last.Index > 2*maxNumber {
		return fmt.Errorf("its log is compacted up to %d, committed up to %d and ends at %d", r.compacted.Index, r.commit, r.last.Index)
	}
	for _, run := range r.runs {
		if run.count == 0 || run.first == 0 || run.first > maxNumber || run.last() <= r.compacted.Index || run.last() > r.last.Index {
			return fmt.Errorf("it has %d entries at index %d, outside its log", run.count, run.first)
		}
		isLost := r.relocates && run.total == 0 && run.length == 0
		if run.total < run.count && !isLost {
			return fmt.Errorf("it has %d entries in a body of %d", run.count, run.total)
		}
	}
	switch {
	case r.relocates && (r.clear || k != nil && (r.commit != k.commit || r.compacted != k.compacted || r.last != k.last)):
		return errors.New("a relocation changes its log")
	case r.relocates || r.clear || k == nil:
	case r.commit < k.commit || r.keeps() < k.commit || r.compacted.Index < k.compacted.Index:
		return fmt.Errorf("it undoes the commit of entry %d or the compaction of entry %d", k.commit, k.compacted.Index)
	}
	return nil
}

// setField replaces a label or state with a copy of value, which the last segment records.
func (x *sharedIndex) setField(field *[]byte, in *segmentID, value []byte) {
	old := *field
	if old != nil {
		s := x.segment(*in)
		s.kept -= fieldCost(old)
		s.dead += int64(len(old))
	}
	if value != nil {
		*in = x.active().id()
		x.active().kept += fieldCost(value)
		x.active().longest = max(x.active().longest, int64(len(value)))
	}
	x.keyBytes += int64(len(value) - len(old))
	if old != nil && value != nil && cap(old) <= 2*len(value)+16 {
		*field = append(old[:0], value...)
	} else {
		*field = bytes.Clone(value)
	}
}

// truncate discards the entries after last.
func (x *sharedIndex) truncate(k *keyLog, last uint64) {
	k.truncate(last)
	all, from := k.spans.all(), k.spans.search(last+1)
	if from < len(all) && all[from].first <= last {
		all[from].count = uint32(last - all[from].first + 1)
		from++
	}
	x.dropSpans(k, from, len(all))
}

// compact discards the entries up to a position.
func (x *sharedIndex) compact(k *keyLog, to Position) {
	if to != k.compacted {
		k.compact(to)
	}
	if all := k.spans.all(); len(all) > 0 && all[0].last() <= to.Index {
		x.dropSpans(k, 0, k.spans.search(to.Index+1))
	}
}

// place adds a span. It replaces whole spans with the same entries.
func (x *sharedIndex) place(k *keyLog, s span) error {
	all, from := k.spans.all(), k.spans.search(s.first)
	to := from
	for to < len(all) && all[to].first <= s.last() {
		to++
	}
	if from < to && (all[from].first < s.first || all[to-1].last() > s.last()) {
		return fmt.Errorf("entries %d to %d replace a part of a run", s.first, s.last())
	}
	if from == to {
		k.spans.insert(from, s)
	} else {
		x.release(k, all[from:to])
		all[from] = s
		k.spans.remove(from+1, to)
	}
	x.count(k, s, 1)
	x.active().longest = max(x.active().longest, int64(s.length))
	if s.isLost() {
		k.markDamage(s, lostError(x.active().segment, s))
	}
	return nil
}

func lostError(in *segment, s span) error {
	return vfs.Corruptf(in.name, int64(s.offset), "entries %d to %d are lost, because they were damaged in an earlier file", s.first, s.last())
}

// dropSpans removes k.spans.all()[from:to].
func (x *sharedIndex) dropSpans(k *keyLog, from, to int) {
	if from < to {
		x.release(k, k.spans.all()[from:to])
		k.spans.remove(from, to)
	}
}

// release counts neighbouring spans as dead, and removes the marks of their damage.
func (x *sharedIndex) release(k *keyLog, dropped []span) {
	for _, s := range dropped {
		x.count(k, s, -1)
		in := x.segment(s.segment)
		in.dead += keyRunBytes + int64(s.length)
		in.deadBodies[k.key] = appendDead(in.deadBodies[k.key], s)
	}
	low, _ := k.findDamage(dropped[0].first)
	high, _ := k.findDamage(dropped[len(dropped)-1].first + 1)
	k.damage = slices.Delete(k.damage, low, high)
}

// count adds a span to the sums, or subtracts it if sign is -1.
func (x *sharedIndex) count(k *keyLog, s span, sign int64) {
	live := sign * (RunOverhead + int64(s.length))
	k.entryBytes += live
	x.entryBytes += live
	x.runs += sign
	x.segment(s.segment).kept += sign * s.cost()
}

func (k *keyLog) findDamage(first uint64) (int, bool) {
	return slices.BinarySearchFunc(k.damage, first, func(d damagedSpan, first uint64) int { return cmp.Compare(d.first, first) })
}

func (k *keyLog) markDamage(s span, err error) {
	if i, found := k.findDamage(s.first); !found {
		k.damage = slices.Insert(k.damage, i, damagedSpan{s.first, err})
	}
}

// noteDamage marks the run that begins with the entry first, if the key still keeps it at that place.
func (x *sharedIndex) noteDamage(key, first uint64, in *segment, offset int64) {
	k := x.log(key)
	if rest := k.spans.all()[k.spans.search(first):]; len(rest) > 0 {
		if s := rest[0]; s.first == first && s.segment == in.id() && int64(s.offset) == offset {
			k.markDamage(s, damageError(in, s))
		}
	}
}

// popCleaned removes the segments before the first needed one from the index, and returns their number.
func (x *sharedIndex) popCleaned() int {
	n := int(x.first - x.segments[0].number)
	for _, s := range x.segments[:n] {
		if s.kept != 0 {
			panic(fmt.Sprintf("wal: segment %d is cleaned, and still keeps %d bytes", s.number, s.kept))
		}
	}
	x.segments = slices.Delete(x.segments, 0, n)
	return n
}
