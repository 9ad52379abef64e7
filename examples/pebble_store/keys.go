package main

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/raft/raft"
)

// All groups share one database. The first byte of a key says what it holds, and the group follows in eight bytes.
const (
	kindDeletion = 'd' // exists while the replica is being deleted
	kindHeader   = 'h' // the index and the checksum of the state
	kindData     = 'k' // a zero byte and the client's key follow the group
)

func groupKey(kind byte, group raft.GroupID) []byte {
	return binary.BigEndian.AppendUint64([]byte{kind}, uint64(group))
}

func dataKey(group raft.GroupID, key []byte) []byte {
	return append(append(groupKey(kindData, group), 0), key...)
}

// dataRange returns the bounds of a group's data. The lower one is the prefix of all its keys.
func dataRange(group raft.GroupID) (lower, upper []byte) {
	return append(groupKey(kindData, group), 0), append(groupKey(kindData, group), 1)
}

// lookUp returns a copy of a value, because Pebble only lends its own.
func lookUp(r pebble.Reader, key []byte) (value []byte, found bool, err error) {
	lent, closer, err := r.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, false, nil
	} else if err != nil {
		return nil, false, err
	}
	value = bytes.Clone(lent)
	return value, true, closer.Close()
}

// scan calls visit for each key in [lower, upper). The arguments of visit are valid only during the call.
func scan(r pebble.Reader, lower, upper []byte, visit func(key, value []byte) error) error {
	keys, err := r.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return err
	}
	for keys.First(); keys.Valid(); keys.Next() {
		value, err := keys.ValueAndErr()
		if err == nil {
			err = visit(keys.Key(), value)
		}
		if err != nil {
			return errors.Join(err, keys.Close())
		}
	}
	return keys.Close() // returns the error that has ended the loop, if any
}

// clearGroup adds the deletion of a group's header and data to a batch.
func clearGroup(batch *pebble.Batch, group raft.GroupID) error {
	lower, upper := dataRange(group)
	return errors.Join(batch.Delete(groupKey(kindHeader, group), nil), batch.DeleteRange(lower, upper, nil))
}
