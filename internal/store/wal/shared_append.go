package wal

import (
	"errors"
	"fmt"
)

// Change is what one Append does to the log of one key. Any number is a key. A Change that changes
// nothing is not written, and creates no key.
type Change struct {
	Key   uint64
	Clear bool   // first discard the key's state, commit index, entries and damage; the label stays
	Label []byte // up to 1 MiB of the caller, replaced as a whole; nil: unchanged
	Batch
	// IsVital lets a few small entries use the space of changes without entries.
	IsVital bool
	// Err is set by Append if this change alone was not written. It does not fit its log, repeats a key,
	// or matches ErrNoSpace.
	Err error
}

// The bounds on the changes in one batch. They leave half of each bound of a batch to cleaning. A single
// change may use all of it.
const (
	maxDraftRecords = maxRecordsBytes / 2
	maxDraftBytes   = maxBatchBytes / 2
)

// framingBytes bounds what a batch needs besides its changes and relocations.
const framingBytes = headBytes + firstRecordBytes + 7

// draft holds the changes of the next batch.
type draft struct {
	number  uint64 // counts the drafts
	records []byte
	bodies  [][]byte
	bytes   int64           // of records and bodies
	newKeys map[uint64]bool // the keys in it that the index lacks

	hasCommands bool // entries that are not vital

	prepared records  // of one change
	runs     []keyRun // of one change
}

// Append makes the changes durable with one write and one sync, atomically. Only changes with more than
// 2 MiB of records or 1 GiB of bodies are split into several batches, each of whole changes. The bodies
// must not change while Append runs. It also does a step of cleaning if one is due, even without changes.
// On a full volume, further steps may come first.
//
// A change that is refused gets an Err, and the others are written. An error of Append is a failure of the
// whole log: the fate of the changes is unknown, and all further appends fail.
func (s *Shared) Append(changes []Change) error {
	s.beginAppend()
	defer s.endTurn()
	if err := s.Err(); err != nil {
		return err
	}
	if s.waits && len(changes) == 0 {
		return nil
	}
	s.waits, s.stalled = false, false
	if err := s.shrink(); err != nil {
		return s.fail(err)
	}
	if err := s.leaveDamage(); err != nil {
		return s.fail(err)
	}
	return s.appendAll(changes)
}

// appendAll is Append for the holder of the turn.
func (s *Shared) appendAll(changes []Change) error {
	for {
		u := s.measure()
		s.elections = u.elections
		n, err := s.appendBatch(changes, u, u.withNewFile())
		if errors.Is(err, ErrNoSpace) {
			s.stalled = len(changes) == 0
			n, err = s.appendBatch(changes, u, u.withoutNewFile())
		}
		if errors.Is(err, ErrNoSpace) { // even the active segment has refused them
			n, err = s.appendBatch(changes, u, allowance{})
		}
		if err != nil {
			return s.fail(err)
		}
		if changes = changes[n:]; len(changes) == 0 {
			return nil
		}
	}
}

// appendBatch writes one batch, and returns how many changes it has written or refused.
func (s *Shared) appendBatch(changes []Change, u usage, allowed allowance) (int, error) {
	d, c := &s.draft, &s.cleaner
	defer func() { clear(d.bodies) }() // they are the caller's
	n := d.fill(&s.index, changes, allowed)
	if d.bytes > 0 && !allowed.cramped && u.blocksCleaning(d.bytes) && s.canStep(u) {
		n = d.fill(&s.index, nil, allowed) // the changes wait
	}
	if err := c.plan(&s.index, u, d, allowed); err != nil {
		return 0, err
	}
	if d.bytes > 0 || len(c.records) > 0 || c.first != 0 {
		// The relocations come first, because they describe the index before the changes.
		s.beginBatch()
		s.usualBatch += (d.bytes - s.usualBatch) / 8
		s.buffer = append(append(s.buffer, c.records...), d.records...)
		if c.first != 0 {
			s.buffer = appendFirstRecord(s.buffer, c.first)
		}
		s.pieces = append(append(s.pieces, c.bodies), d.bodies...)
		if err := s.writeAndApply(); err != nil {
			return 0, err
		}
		if d.hasCommands {
			s.promised.Add(-u.promiseUsedBy(framingBytes + d.bytes))
		}
	}
	c.finish()
	return n, nil
}

// writeAndApply writes the batch, and updates the index from its records, as recovery would.
func (s *Shared) writeAndApply() error {
	bodies, err := s.writeBatch()
	if err != nil {
		clear(s.pieces)
		return err
	}
	if err = s.written.decode(s.buffer[headBytes:]); err == nil {
		s.mu.Lock()
		err = s.index.apply(&s.written, bodies)
		s.mu.Unlock()
	}
	if err != nil {
		panic(fmt.Sprintf("wal: batch %d does not fit the index: %v", s.next-1, err))
	}
	if s.written.first == 0 {
		return nil
	}
	s.removeCleaned()
	return s.setAsideUnread()
}

// SetOwner durably records up to 4 KiB about the whole log. An empty owner removes the record. After an
// error that matches ErrNoSpace the log stays usable.
func (s *Shared) SetOwner(owner []byte) error {
	s.beginAppend()
	defer s.endTurn()
	if err := s.Err(); err != nil {
		return err
	}
	if len(owner) > maxOwnerBytes {
		return fmt.Errorf("an owner of %d bytes is too large for a log, which takes %d", len(owner), maxOwnerBytes)
	}
	s.beginBatch()
	s.buffer = appendOwnerRecord(s.buffer, append([]byte{}, owner...))
	return s.writeAndApply()
}

// fill starts a draft with as many changes as fit a batch, and returns their number. It sets their Err.
func (d *draft) fill(x *sharedIndex, changes []Change, allowed allowance) int {
	d.number++
	d.records, d.bodies, d.bytes, d.hasCommands = d.records[:0], d.bodies[:0], 0, false
	clear(d.newKeys)
	for i := range changes {
		c := &changes[i]
		k := x.log(c.Key)
		r, bytes, err := d.prepare(k, c)
		c.Err = err
		if bytes == 0 {
			continue
		}
		if d.bytes > 0 && (len(d.records)+r.size() > maxDraftRecords || d.bytes+bytes > maxDraftBytes) {
			return i
		}
		hasCommands := len(r.runs) > 0 && !c.IsVital
		if total := framingBytes + d.bytes + bytes; total > allowed.all || hasCommands && total > allowed.entries {
			c.Err = ErrNoSpace
			continue
		}
		if k == &noLog {
			d.newKeys[c.Key] = true
		} else {
			k.draft = d.number
		}
		d.records = r.appendTo(d.records)
		for _, run := range c.Runs {
			d.bodies = append(d.bodies, run.Body)
		}
		d.bytes, d.hasCommands = d.bytes+bytes, d.hasCommands || hasCommands
	}
	return len(changes)
}

// prepare returns the record of a change to the log k, and its size with the bodies. The size is 0 if
// there is an error, or nothing to write.
func (d *draft) prepare(k *keyLog, c *Change) (r keyRecord, bytes int64, err error) {
	if k.draft == d.number || d.newKeys[c.Key] {
		return r, 0, fmt.Errorf("key %d is changed twice in one batch", c.Key)
	}
	if len(c.Label) > maxLabelBytes {
		return r, 0, fmt.Errorf("a label of %d bytes is too large for a log, which takes %d", len(c.Label), maxLabelBytes)
	}
	if c.Clear {
		k = &noLog
	}
	p := &d.prepared
	if err := k.prepare(p, &c.Batch); err != nil || p.empty() && !c.Clear && c.Label == nil {
		return r, 0, err
	}
	d.runs = d.runs[:0]
	for _, run := range p.runs {
		d.runs = append(d.runs, keyRun{run, run.count})
		bytes += int64(run.length)
	}
	r = keyRecord{key: c.Key, clear: c.Clear, label: c.Label, summary: k.positionsAfter(p), runs: d.runs}
	r.state = c.State
	if bytes += int64(r.size()); r.size()+framingBytes > maxRecordsBytes || bytes+framingBytes > maxBatchBytes {
		return r, 0, fmt.Errorf("a change of %d runs with %d bytes is too large for a log", len(r.runs), bytes)
	}
	return r, bytes, nil
}
