package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/vmihailenco/msgpack/v5"
	"github.com/vmihailenco/msgpack/v5/msgpcode"

	"github.com/raft/raft"
)

// A snapshot copies nothing. While a view is open its map stays unchanged, so that another goroutine can
// write it out. Commands write to a second map, which reads check first. Once the view is closed, the
// changes are merged. So capturing a view takes constant time, and only the changes need extra memory.
// Merging them costs about as much as applying the commands again.

// view is the store as it was when the view was taken.
type view struct {
	values map[string][]byte
	index  raft.Index // of the last command applied to values
	closed atomic.Bool
}

// CaptureSnapshot returns a view of the current store. raft keeps at most one view open.
func (s *store) CaptureSnapshot() (raft.SnapshotView, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.merge()
	if s.view != nil {
		return nil, errors.New("another view of the store is open")
	}
	s.view = &view{values: s.values, index: s.index}
	s.changes = map[string][]byte{}
	return s.view, nil
}

// merge moves the changes into values if the view is closed.
func (s *store) merge() {
	if s.view == nil || !s.view.closed.Load() {
		return
	}
	changes := s.changes
	s.view, s.changes = nil, nil
	for key, value := range changes {
		s.put(key, value)
	}
}

// get returns the current value of a key.
func (s *store) get(key string) (value []byte, exists bool) {
	if value, changed := s.changes[key]; changed {
		return value, value != nil
	}
	value, exists = s.values[key]
	return value, exists
}

// put sets the value of a key, or deletes it if the value is nil.
func (s *store) put(key string, value []byte) {
	switch {
	case s.view != nil:
		s.changes[key] = value
	case value == nil:
		delete(s.values, key)
	default:
		s.values[key] = value
	}
}

// WriteTo writes the index, and the values as a MessagePack map of byte strings. It runs while commands are
// applied. The keys are in any order, because snapshots of equal stores need not be equal.
func (v *view) WriteTo(ctx context.Context, w io.Writer) error {
	buffered := bufio.NewWriterSize(w, 64<<10)
	e := msgpack.NewEncoder(buffered)
	if err := errors.Join(e.EncodeUint(uint64(v.index)), e.EncodeMapLen(len(v.values))); err != nil {
		return err
	}
	var keyBytes []byte
	for key, value := range v.values {
		keyBytes = append(keyBytes[:0], key...)
		if err := errors.Join(ctx.Err(), e.EncodeBytes(keyBytes), e.EncodeBytes(value)); err != nil {
			return err
		}
	}
	return buffered.Flush()
}

// Close allows the store to change the view's map again.
func (v *view) Close() error {
	v.closed.Store(true)
	return nil
}

// RestoreFrom replaces the whole store, or leaves it as it is and returns an error.
func (s *store) RestoreFrom(ctx context.Context, r io.Reader) error {
	values, index, err := readSnapshot(ctx, newDecoder(bufio.NewReaderSize(r, 64<<10)))
	if err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	var sum uint64
	for key, value := range values {
		sum += hashOf(key, value)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.values, s.index, s.sum, s.changes, s.view = values, index, sum, nil, nil // an open view keeps the old map
	return nil
}

// CheckBackup lets Node.Restore replace the state. It reads the backup as RestoreFrom does, and keeps nothing.
func (*store) CheckBackup(ctx context.Context, r io.Reader) (raft.Index, error) {
	return 0, new(store).RestoreFrom(ctx, r)
}

// readSnapshot reads what WriteTo has written. It also accepts the older format, which has no index.
func readSnapshot(ctx context.Context, d decoder) (values map[string][]byte, index raft.Index, err error) {
	code, err := d.PeekCode()
	if err == nil && !isMap(code) {
		var n uint64
		n, err = d.DecodeUint64()
		index = raft.Index(n)
	}
	if err == nil {
		values, err = readValues(ctx, d)
	}
	return values, index, err
}

func isMap(code byte) bool {
	return msgpcode.IsFixedMap(code) || code == msgpcode.Map16 || code == msgpcode.Map32
}

// readValues reads the map. It does not trust the stated number of keys, so the map grows as they are read.
func readValues(ctx context.Context, d decoder) (map[string][]byte, error) {
	n, err := d.DecodeMapLen()
	if err != nil {
		return nil, err
	}
	if n < 0 {
		return nil, errors.New("nil is no map")
	}
	values := make(map[string][]byte, min(n, 1<<16))
	var key []byte
	for range n {
		if key, err = d.bytes(key[:0]); err != nil {
			return nil, fmt.Errorf("key: %w", err)
		}
		if values[string(key)], err = d.bytes(nil); err != nil {
			return nil, fmt.Errorf("value of %q: %w", key, err)
		}
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
	}
	if len(values) != n {
		return nil, errors.New("a key occurs twice")
	}
	return values, d.end()
}

// Every state machine must have Snapshot and Restore. raft prefers the streaming methods above if they exist.

// Snapshot returns the whole store.
func (s *store) Snapshot() ([]byte, error) {
	v, err := s.CaptureSnapshot()
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	err = v.WriteTo(context.Background(), &b)
	return b.Bytes(), errors.Join(err, v.Close())
}

// Restore replaces the whole store.
func (s *store) Restore(snapshot []byte) error {
	return s.RestoreFrom(context.Background(), bytes.NewReader(snapshot))
}
