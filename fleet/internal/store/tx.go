package store

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/raft/raft"
)

// The limits of one command or query. Replicas must agree on them, so they are part of the format.
const (
	MaxKeyBytes    = 64 << 10
	maxValueBytes  = 16 << 20
	maxEventBytes  = 4 << 20
	maxWriteBytes  = 64 << 20 // of all keys, values and events of a command, each with recordOverhead
	maxReplyBytes  = 4 << 20  // of Apply
	maxAnswerBytes = 16 << 20 // of Query
	maxErrorBytes  = 4 << 10  // beyond which the text of an error is cut
)

// Tx is what Apply or Query sees of a shard. It collects the writes, so that an error can discard them.
type Tx struct {
	ctx    context.Context
	reader reader // nil once the function has returned
	group  raft.GroupID
	table  string

	writes map[string][]byte // nil: deleted
	events [][]byte
	size   int

	excess  string // the first limit that it has exceeded
	failure error  // of a read; the function may have ignored it, and yet its result must not count
}

var errEnded = errors.New("fleet: a Reader or a Tx is used after its function has returned")

// Table implements fleet.Reader.
func (tx *Tx) Table() string { return tx.table }

func (tx *Tx) check() error {
	if tx.reader == nil {
		return errEnded
	}
	return tx.note(tx.ctx.Err())
}

func (tx *Tx) note(err error) error {
	tx.failure = cmp.Or(tx.failure, err)
	return tx.failure
}

// Get implements fleet.Reader.
func (tx *Tx) Get(key []byte) ([]byte, error) {
	if err := tx.check(); err != nil {
		return nil, err
	}
	if value, isWritten := tx.writes[string(key)]; isWritten {
		return bytes.Clone(value), nil
	}
	value, err := lookUp(tx.reader, makeKey(tx.group, kindData, key))
	return value, tx.note(err)
}

type write struct{ key, value []byte }

// Scan implements fleet.Reader.
func (tx *Tx) Scan(from, to []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		if tx.check() != nil {
			return
		}
		upper := makeKey(tx.group, kindData, to)
		if len(to) == 0 {
			upper = makeKey(tx.group, kindData+1, nil)
		}
		own, goesOn := tx.writesIn(from, to), true
		pass := func(w write) {
			goesOn = goesOn && (w.value == nil || yield(w.key, w.value))
		}
		err := scan(tx.reader, makeKey(tx.group, kindData, from), upper, func(key, value []byte) error {
			key, isReplaced := key[prefixBytes:], false
			for ; len(own) > 0 && bytes.Compare(own[0].key, key) <= 0; own = own[1:] {
				isReplaced = bytes.Equal(own[0].key, key)
				pass(own[0])
			}
			if !isReplaced {
				pass(write{clone(key), clone(value)})
			}
			if !goesOn {
				return errEnough
			}
			return tx.check()
		})
		if tx.note(err) == nil {
			for _, w := range own {
				pass(w)
			}
		}
	}
}

// writesIn returns copies of the writes in a range, sorted.
func (tx *Tx) writesIn(from, to []byte) (writes []write) {
	for key, value := range tx.writes {
		if key >= string(from) && (len(to) == 0 || key < string(to)) {
			writes = append(writes, write{[]byte(key), bytes.Clone(value)})
		}
	}
	slices.SortFunc(writes, func(a, b write) int { return bytes.Compare(a.key, b.key) })
	return writes
}

// Set implements fleet.Tx.
func (tx *Tx) Set(key, value []byte) {
	if tx.fits("a value", len(value), maxValueBytes) {
		tx.write(key, clone(value))
	}
}

// Delete implements fleet.Tx.
func (tx *Tx) Delete(key []byte) { tx.write(key, nil) }

func (tx *Tx) write(key, value []byte) {
	if tx.fits("a key", len(key), MaxKeyBytes) && tx.grow(len(key)+len(value)) {
		if tx.writes == nil {
			tx.writes = map[string][]byte{}
		}
		tx.writes[string(key)] = value
	}
}

// Emit implements fleet.Tx.
func (tx *Tx) Emit(event []byte) {
	if tx.fits("an event", len(event), maxEventBytes) && tx.grow(len(event)) {
		tx.events = append(tx.events, clone(event))
	}
}

func (tx *Tx) grow(size int) bool {
	tx.size += size + recordOverhead
	return tx.fits("writes and events", tx.size, maxWriteBytes)
}

// fits reports whether the command is still within all limits.
func (tx *Tx) fits(what string, size, limit int) bool {
	if size > limit && tx.excess == "" {
		tx.excess = fmt.Sprintf("%s of %d bytes: want at most %d", what, size, limit)
	}
	return tx.excess == ""
}
