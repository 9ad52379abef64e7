package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/vmihailenco/msgpack/v5"
	"github.com/vmihailenco/msgpack/v5/msgpcode"

	"github.com/raft/raft"
)

// view is the store at one moment. It copies nothing: while it is open, commands leave its map alone
// and write to store.changes, which reads check first.
type view struct {
	store  *store
	values map[string][]byte
	index  raft.Index
}

// CaptureSnapshot returns a view. raft keeps at most one open.
func (s *store) CaptureSnapshot() (raft.SnapshotView, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changes != nil {
		return nil, errors.New("another view of the store is open")
	}
	s.changes = map[string][]byte{}
	return view{s, s.values, s.index}, nil
}

// Close merges the changes into the store's map.
func (v view) Close() error {
	v.store.mu.Lock()
	defer v.store.mu.Unlock()
	changes := v.store.changes
	v.store.changes = nil
	for key, value := range changes {
		v.store.put(key, value)
	}
	return nil
}

func (s *store) get(key string) (value []byte, exists bool) {
	value, isChanged := s.changes[key]
	if !isChanged {
		value = s.values[key]
	}
	return value, value != nil
}

// put deletes the key if the value is nil.
func (s *store) put(key string, value []byte) {
	switch {
	case s.changes != nil:
		s.changes[key] = value
	case value == nil:
		delete(s.values, key)
	default:
		s.values[key] = value
	}
}

// WriteTo writes the index, and then a MessagePack map of byte strings. Snapshots of equal stores
// need not be equal, so the keys may be in any order.
func (v view) WriteTo(ctx context.Context, w io.Writer) error {
	buffered := bufio.NewWriterSize(w, 64<<10)
	e := msgpack.NewEncoder(buffered)
	if err := cmp.Or(e.EncodeUint(uint64(v.index)), e.EncodeMapLen(len(v.values))); err != nil {
		return err
	}
	for key, value := range v.values {
		if err := cmp.Or(ctx.Err(), e.EncodeBytes([]byte(key)), e.EncodeBytes(value)); err != nil {
			return err
		}
	}
	return buffered.Flush()
}

// RestoreFrom replaces the whole store, or leaves it as it is and returns an error.
func (s *store) RestoreFrom(ctx context.Context, r io.Reader) error {
	read, err := readSnapshot(ctx, msgpack.NewDecoder(bufio.NewReaderSize(r, 64<<10)))
	if err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.values, s.index, s.sum, s.changes = read.values, read.index, read.sum, nil // an open view keeps the old map
	return nil
}

// CheckBackup lets Node.Restore replace the state. It reads the backup as RestoreFrom does, and keeps nothing.
func (*store) CheckBackup(ctx context.Context, r io.Reader) (raft.Index, error) {
	return 0, new(store).RestoreFrom(ctx, r)
}

// readSnapshot reads what WriteTo has written. Snapshots of early releases lack the index.
func readSnapshot(ctx context.Context, d *msgpack.Decoder) (*store, error) {
	var index uint64
	code, err := d.PeekCode()
	if err == nil && !msgpcode.IsFixedMap(code) && code != msgpcode.Map16 && code != msgpcode.Map32 {
		index, err = d.DecodeUint64()
	}
	count, countErr := d.DecodeMapLen()
	if err := cmp.Or(err, countErr); err != nil || count < 0 {
		return nil, cmp.Or(err, errors.New("nil is no map"))
	}
	s := &store{values: make(map[string][]byte, min(count, 1<<16)), index: raft.Index(index)} // the count may be wrong
	for range count {
		key, keyErr := decodeBytes(d)
		value, err := decodeBytes(d)
		if err := cmp.Or(keyErr, err, ctx.Err()); err != nil {
			return nil, err
		}
		s.replace(string(key), nil, value)
	}
	if len(s.values) != count {
		return nil, errors.New("a key occurs twice")
	}
	return s, checkEnd(d)
}

// Snapshot returns the whole store. Every state machine must have it, but raft prefers CaptureSnapshot.
func (s *store) Snapshot() ([]byte, error) {
	v, err := s.CaptureSnapshot()
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	err = v.WriteTo(context.Background(), &b)
	return b.Bytes(), errors.Join(err, v.Close())
}

// Restore replaces the whole store. Every state machine must have it, but raft prefers RestoreFrom.
func (s *store) Restore(snapshot []byte) error {
	return s.RestoreFrom(context.Background(), bytes.NewReader(snapshot))
}
