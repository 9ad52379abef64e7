package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"io"

	"github.com/cockroachdb/pebble/v2"

	"github.com/raft/raft"
)

// A key is the group in eight bytes, one of these kinds, and the rest.
const (
	kindDrawn  = 'd' // the id that a host has drawn for a request; it holds the reply
	kindEvent  = 'e' // the event's number in eight bytes
	kindHeader = 'h'
	kindData   = 'k' // the application's key
	kindChosen = 'r' // the id that a client has chosen for a request; it holds the reply
	kindMark   = 'x' // only in group 0: the group whose replica is being deleted

	groupBytes  = 8
	prefixBytes = groupBytes + 1
)

func makeKey(group raft.GroupID, kind byte, rest []byte) []byte {
	key := binary.BigEndian.AppendUint64(make([]byte, 0, prefixBytes+len(rest)), uint64(group))
	return append(append(key, kind), rest...)
}

func number(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func markKey(group raft.GroupID) []byte { return makeKey(0, kindMark, number(uint64(group))) }

// groupRange returns the bounds of all keys of a group.
func groupRange(group raft.GroupID) (lower, upper []byte) {
	return makeKey(group, 0, nil), makeKey(group, 0xff, nil)
}

// clearGroup adds the deletion of a group's state to a batch.
func clearGroup(batch *pebble.Batch, group raft.GroupID) error {
	lower, upper := groupRange(group)
	return batch.DeleteRange(lower, upper, nil)
}

// reader is a database, a batch, a snapshot or a moment.
type reader interface {
	Get(key []byte) ([]byte, io.Closer, error)
	NewIter(*pebble.IterOptions) (*pebble.Iterator, error)
}

// moment is the database as an iterator sees it. Closing a snapshot instead would wait while the manifest waits for space.
type moment struct{ keys *pebble.Iterator }

func (m moment) Get(key []byte) ([]byte, io.Closer, error) {
	if !m.keys.SeekPrefixGE(key) { // the prefix is the whole key
		return nil, nil, cmp.Or(m.keys.Error(), pebble.ErrNotFound)
	}
	value, err := m.keys.ValueAndErr()
	return value, io.NopCloser(nil), err
}

func (m moment) NewIter(options *pebble.IterOptions) (*pebble.Iterator, error) {
	return m.keys.Clone(pebble.CloneOptions{IterOptions: options})
}

// lookUp returns a copy of a value, which is nil only if the key is missing.
func lookUp(r reader, key []byte) ([]byte, error) {
	lent, closer, err := r.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return clone(lent), closer.Close()
}

// clone never returns nil.
func clone(b []byte) []byte { return append([]byte{}, b...) }

// errEnough ends a scan without an error.
var errEnough = errors.New("enough")

// scan calls visit for each key in [lower, upper). The arguments of visit are valid only during the call.
func scan(r reader, lower, upper []byte, visit func(key, value []byte) error) (err error) {
	if bytes.Compare(lower, upper) >= 0 {
		return nil
	}
	keys, err := r.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, keys.Close()) }() // which returns the error that has ended the loop
	for keys.First(); keys.Valid(); keys.Next() {
		value, err := keys.ValueAndErr()
		if err == nil {
			err = visit(keys.Key(), value)
		}
		if err == errEnough {
			return nil
		} else if err != nil {
			return err
		}
	}
	return nil
}

// scanKind is scan for the keys of one kind, from one on. visit gets them without their prefix.
func scanKind(r reader, group raft.GroupID, kind byte, from []byte, visit func(rest, value []byte) error) error {
	return scan(r, makeKey(group, kind, from), makeKey(group, kind+1, nil), func(key, value []byte) error { return visit(key[prefixBytes:], value) })
}
