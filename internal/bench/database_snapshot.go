package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/cockroachdb/pebble"
)

// A snapshot of a database is its keys and values in order, each after its length as a uvarint.
const (
	streamBufferBytes = 256 << 10
	restoreBatchBytes = 512 << 10 // Pebble reuses the memory of batches up to 1 MiB
	maxFieldBytes     = 1 << 20   // of a key or a value
)

// databaseView is a database at one moment.
type databaseView struct {
	of       *database
	snapshot *pebble.Snapshot
}

func (d *database) view() databaseView { return databaseView{d, d.store.NewSnapshot()} }

// WriteTo writes the snapshot.
func (v databaseView) WriteTo(ctx context.Context, w io.Writer) error {
	v.of.record(func(p *databaseProgress) { p.Views++ })
	buffered, keys := bufio.NewWriterSize(w, streamBufferBytes), v.snapshot.NewIter(nil)
	var err error
	for keys.First(); keys.Valid() && err == nil; keys.Next() {
		err = errors.Join(ctx.Err(), writeField(buffered, keys.Key()), writeField(buffered, keys.Value()))
	}
	if err = errors.Join(err, keys.Close()); err != nil {
		return err
	}
	return buffered.Flush()
}

// Close releases the view.
func (v databaseView) Close() error { return v.snapshot.Close() }

// restore replaces the state with a snapshot, and makes it durable.
func (d *database) restore(r io.Reader) error {
	d.record(func(p *databaseProgress) { *p = databaseProgress{Views: p.Views, Restores: p.Restores + 1} })
	if err := d.clear(); err != nil {
		return err
	}
	restored, err := d.insertAll(bufio.NewReaderSize(r, streamBufferBytes))
	if err != nil {
		return err
	}
	position, err := d.position()
	if err = errors.Join(err, d.sync()); err != nil {
		return err
	}
	d.sum.set(position.Sum)
	d.record(func(p *databaseProgress) { p.Applied, p.RestoredBytes = position.Index, restored })
	return nil
}

// insertAll stores the keys of a snapshot in bounded batches, and returns the size of their values.
func (d *database) insertAll(r *bufio.Reader) (inserted int, err error) {
	batch := d.store.NewBatch()
	defer batch.Close()
	var key, value []byte
	for {
		key, err = readField(r, key)
		if err == io.EOF {
			return inserted, batch.Commit(pebble.NoSync)
		}
		if err != nil {
			return 0, err
		}
		if value, err = readField(r, value); err != nil {
			return 0, fmt.Errorf("the value of key %x: %w", key, err)
		}
		if err := batch.Set(key, value, nil); err != nil {
			return 0, err
		}
		inserted += len(value)
		if batch.Len() >= restoreBatchBytes {
			if err := batch.Commit(pebble.NoSync); err != nil {
				return 0, err
			}
			batch.Reset()
		}
	}
}

func writeField(w *bufio.Writer, field []byte) error {
	_, _ = w.Write(binary.AppendUvarint(w.AvailableBuffer(), uint64(len(field)))) // the next write repeats an error
	_, err := w.Write(field)
	return err
}

// readField reuses the memory of buffer. It returns io.EOF only if r ends before the field.
func readField(r *bufio.Reader, buffer []byte) ([]byte, error) {
	length, err := binary.ReadUvarint(r)
	if err != nil {
		return nil, err
	}
	if length > maxFieldBytes {
		return nil, fmt.Errorf("a field has %d bytes: want at most %d", length, maxFieldBytes)
	}
	buffer = slices.Grow(buffer[:0], int(length))[:length]
	if _, err := io.ReadFull(r, buffer); err != nil {
		return nil, fmt.Errorf("a field of %d bytes: %w", length, err)
	}
	return buffer, nil
}
