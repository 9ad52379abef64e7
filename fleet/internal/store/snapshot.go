package store

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/raft/raft"
)

// A snapshot is a sequence of fields, each with its length in front: the header, then each key and its value, and an empty
// field. The keys lack the group, so that a backup fits any group. A key with its value is a record.

// chunkBytes bounds the memory of a restore. One atomic batch would hold the whole state.
const chunkBytes = 1 << 20

// view is the state of a shard at one moment.
type view struct {
	db       *database
	snapshot *pebble.Snapshot
	header   *Header
	group    raft.GroupID
}

// CaptureSnapshot copies nothing. Pebble keeps the old values until the view is closed.
func (m *Machine) CaptureSnapshot() (raft.SnapshotView, error) {
	return view{m.db, m.db.NewSnapshot(), m.Header(), m.group}, nil
}

// WriteTo writes the header first, because the index is a part of the state.
func (v view) WriteTo(ctx context.Context, w io.Writer) error {
	out := bufio.NewWriter(w) // which keeps its first error
	_, _ = out.Write(appendField(nil, v.header.encode()))
	lower, upper := groupRange(v.group)
	err := scan(v.snapshot, lower, upper, func(key, value []byte) (err error) {
		if key[groupBytes] != kindHeader {
			_, err = out.Write(appendField(appendField(out.AvailableBuffer(), key[groupBytes:]), value))
		}
		return cmp.Or(err, ctx.Err())
	})
	if err != nil {
		return err
	}
	_ = out.WriteByte(0)
	return out.Flush()
}

// Close lets Pebble drop the old values. That waits while the manifest waits for space.
func (v view) Close() error {
	v.db.tasks.Go(func() { _ = v.snapshot.Close() })
	return nil
}

// RestoreFrom marks the state as partial with its first batch, and stores the header with its last. A crash loses only
// the newest batches, so a partial state always has that mark.
func (m *Machine) RestoreFrom(ctx context.Context, r io.Reader) error {
	isCleared := false // not before a part of the snapshot has proved readable
	store := func(h Header, chunk []byte) (err error) {
		batch := m.db.NewBatch()
		defer batch.Close()
		if !isCleared {
			err, isCleared = m.clear(batch), true
		}
		if err := cmp.Or(err, setRecords(batch, m.group, chunk)); err != nil {
			return err
		}
		return m.commit(batch, h)
	}
	h, last, err := ReadSnapshot(ctx, r, func(chunk []byte) error { return store(Header{Counts: Counts{Applied: raft.PartialState}}, chunk) })
	if err != nil {
		return err
	}
	return store(h, last)
}

// clear adds the deletion of the state to a batch. An empty one needs none, which would slow reads until the next flush.
func (m *Machine) clear(batch *pebble.Batch) error {
	if m.Header().Applied == 0 {
		return nil
	}
	return clearGroup(batch, m.group)
}

// CheckBackup reads a state as RestoreFrom does, and stores nothing.
func (m *Machine) CheckBackup(ctx context.Context, r io.Reader) (raft.Index, error) {
	h, _, err := ReadSnapshot(ctx, r, func([]byte) error { return nil })
	if own := m.Header(); err == nil && own.Table != "" && h.Table != "" && (own.Table != h.Table || own.Shard != h.Shard) {
		err = fmt.Errorf("the backup is of shard %d of table %q, and not of shard %d of table %q", h.Shard, h.Table, own.Shard, own.Table)
	}
	return h.Applied, err
}

// ReadSnapshot checks a snapshot, and passes its records to visit in chunks, which are valid only during the call. It
// returns the last chunk, so that a small shard takes one write.
func ReadSnapshot(ctx context.Context, r io.Reader, visit func(chunk []byte) error) (h Header, last []byte, err error) {
	in := bufio.NewReader(r)
	chunk, field, err := readField(in, nil, 1<<10)
	if err == nil {
		h, err = decodeHeader(field)
	}
	for chunk = chunk[:0]; err == nil; {
		if chunk, field, err = readField(in, chunk, 1+MaxKeyBytes); err != nil {
			break
		} else if len(field) == 0 {
			return h, chunk[:len(chunk)-1], checkEnd(in)
		} else if !isRecordKey(field) {
			return h, nil, fmt.Errorf("%w: the snapshot of a shard has an invalid key", raft.ErrCorrupt)
		}
		if chunk, _, err = readField(in, chunk, maxValueBytes); err == nil && len(chunk) >= chunkBytes {
			chunk, err = chunk[:0], cmp.Or(ctx.Err(), visit(chunk))
		}
	}
	return h, nil, err
}

func checkEnd(in *bufio.Reader) error {
	if _, err := in.ReadByte(); err != io.EOF {
		return cmp.Or(err, fmt.Errorf("%w: the snapshot of a shard has bytes behind its end", raft.ErrCorrupt))
	}
	return nil
}

func isRecordKey(key []byte) bool {
	switch {
	case len(key) == 0:
		return false
	case key[0] == kindChosen, key[0] == kindDrawn:
		return len(key) == 1+16
	case key[0] == kindEvent:
		return len(key) == 1+8
	default:
		return key[0] == kindData
	}
}

// readField appends a field with its length to buffer, and also returns the field alone.
func readField(in *bufio.Reader, buffer []byte, limit uint64) (_, field []byte, err error) {
	length, err := binary.ReadUvarint(in)
	if err == nil && length > limit {
		return nil, nil, fmt.Errorf("%w: the snapshot of a shard has a field of %d bytes: want at most %d", raft.ErrCorrupt, length, limit)
	}
	if err == nil {
		buffer = slices.Grow(binary.AppendUvarint(buffer, length), int(length))
		buffer, field = buffer[:len(buffer)+int(length)], buffer[len(buffer):len(buffer)+int(length)]
		_, err = io.ReadFull(in, field)
	}
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return buffer, field, err
}

// setRecords adds a chunk of ReadSnapshot to a batch.
func setRecords(batch *pebble.Batch, group raft.GroupID, chunk []byte) error {
	for in := (fields{rest: chunk}); len(in.rest) > 0; {
		key, value := in.bytes(), in.bytes()
		if in.isMalformed || !isRecordKey(key) {
			return fmt.Errorf("%w: a chunk of records is malformed", raft.ErrCorrupt)
		}
		if err := batch.Set(makeKey(group, key[0], key[1:]), value, nil); err != nil {
			return err
		}
	}
	return nil
}
