package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// restoreBatchBytes bounds the memory of a restore. One atomic batch would hold the whole state.
const restoreBatchBytes = 1 << 20

// RestoreFrom deletes the header first and writes it last. A crash loses only the newest batches, so a partial state
// never has an index.
func (m *machine) RestoreFrom(ctx context.Context, r io.Reader) error {
	in := bufio.NewReader(r)
	h, err := readPreamble(in)
	if err != nil {
		return err
	}
	m.gate.close() // it stays closed after a failure
	if err := m.clear(pebble.NoSync); err != nil {
		return err
	}
	checksum, err := m.load(ctx, in)
	if err != nil {
		return err
	}
	if checksum != h.checksum {
		return fmt.Errorf("the keys of the snapshot have the checksum %x, and its header says %x", checksum, h.checksum)
	}
	err = update(m.db, pebble.NoSync, func(b *pebble.Batch) error { return b.Set(groupKey(kindHeader, m.group), h.encode(), nil) })
	if err != nil {
		return err
	}
	m.gate.open()
	return nil
}

// clear deletes the header and the data together.
func (m *machine) clear(options *pebble.WriteOptions) error {
	return update(m.db, options, func(b *pebble.Batch) error { return clearGroup(b, m.group) })
}

// load stores the keys and values up to the end of a snapshot, and returns their checksum.
func (m *machine) load(ctx context.Context, in *bufio.Reader) (checksum uint64, err error) {
	batch := m.db.NewBatch()
	defer batch.Close()
	var key, value []byte
	for ctx.Err() == nil {
		if key, err = readField(in, key, maxKeyBytes); err == io.EOF {
			return checksum, commit(batch, pebble.NoSync)
		} else if err != nil {
			return 0, err
		}
		if value, err = readField(in, value, maxValueBytes); err != nil {
			return 0, unexpected(err)
		}
		checksum += hashPair(key, value)
		if err := batch.Set(dataKey(m.group, key), value, nil); err != nil {
			return 0, err
		}
		if batch.Len() >= restoreBatchBytes {
			if err := commit(batch, pebble.NoSync); err != nil {
				return 0, err
			}
			batch.Reset()
		}
	}
	return 0, ctx.Err()
}

func readPreamble(in io.Reader) (header, error) {
	var preamble [1 + headerBytes]byte
	if _, err := io.ReadFull(in, preamble[:]); err != nil {
		return header{}, unexpected(err)
	}
	if preamble[0] != snapshotVersion {
		return header{}, fmt.Errorf("the snapshot has version %d: want %d", preamble[0], snapshotVersion)
	}
	return decodeHeader([headerBytes]byte(preamble[1:])), nil
}

// readField reuses buffer. It returns io.EOF only if the snapshot ends before the field.
func readField(in *bufio.Reader, buffer []byte, limit uint64) ([]byte, error) {
	length, err := binary.ReadUvarint(in)
	if err != nil {
		return nil, err
	}
	if length > limit {
		return nil, fmt.Errorf("the snapshot has a field of %d bytes: want at most %d", length, limit)
	}
	field := slices.Grow(buffer[:0], int(length))[:length]
	_, err = io.ReadFull(in, field)
	return field, unexpected(err)
}

func unexpected(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
