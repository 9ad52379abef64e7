package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/raft/raft"
)

// restoreBatchBytes bounds the memory of a restore. One atomic batch would hold the whole state.
const restoreBatchBytes = 1 << 20

// RestoreFrom marks the state as partial with its first batch, and stores the header with its last. A crash loses only
// the newest batches, so a partial state always has that mark.
func (m *machine) RestoreFrom(ctx context.Context, r io.Reader) error {
	in := bufio.NewReader(r)
	h, err := readPreamble(in)
	if err != nil {
		return err
	}
	err = update(m.db, pebble.NoSync, func(b *pebble.Batch) error {
		return errors.Join(clearGroup(b, m.group), b.Set(groupKey(kindHeader, m.group), header{applied: raft.PartialState}.encode(), nil))
	})
	if err != nil {
		return err
	}
	if err := m.load(ctx, in, h); err != nil {
		return err
	}
	return update(m.db, pebble.NoSync, func(b *pebble.Batch) error { return b.Set(groupKey(kindHeader, m.group), h.encode(), nil) })
}

// CheckBackup reads a state as RestoreFrom does, and stores nothing.
func (m *machine) CheckBackup(ctx context.Context, r io.Reader) (raft.Index, error) {
	in := bufio.NewReader(r)
	h, err := readPreamble(in)
	if err != nil {
		return 0, err
	}
	return h.applied, readPairs(ctx, in, h, func(_, _ []byte) error { return nil })
}

// clear deletes the header and the data together.
func (m *machine) clear(options *pebble.WriteOptions) error {
	return update(m.db, options, func(b *pebble.Batch) error { return clearGroup(b, m.group) })
}

// load stores the keys and values that follow the header of a snapshot.
func (m *machine) load(ctx context.Context, in *bufio.Reader, h header) error {
	batch := m.db.NewBatch()
	defer batch.Close()
	err := readPairs(ctx, in, h, func(key, value []byte) error {
		if batch.Len() >= restoreBatchBytes {
			if err := commit(batch, pebble.NoSync); err != nil {
				return err
			}
			batch.Reset()
		}
		return batch.Set(dataKey(m.group, key), value, nil)
	})
	if err != nil {
		return err
	}
	return commit(batch, pebble.NoSync)
}

// readPairs calls visit for each key and value up to the end of a snapshot, and then compares their checksum with the
// header's. The arguments of visit are valid only during the call.
func readPairs(ctx context.Context, in *bufio.Reader, h header, visit func(key, value []byte) error) (err error) {
	var key, value []byte
	var checksum uint64
	for {
		if key, err = readField(in, key, maxKeyBytes); err == io.EOF {
			break
		} else if err != nil {
			return err
		}
		if value, err = readField(in, value, maxValueBytes); err != nil {
			return unexpected(err)
		}
		checksum += hashPair(key, value)
		if err := cmp.Or(visit(key, value), ctx.Err()); err != nil {
			return err
		}
	}
	if checksum != h.checksum {
		return fmt.Errorf("the keys of the snapshot have the checksum %x, and its header says %x", checksum, h.checksum)
	}
	return nil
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
