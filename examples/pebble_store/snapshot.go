package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"

	"github.com/cockroachdb/pebble/v2"

	"github.com/raft/raft"
)

// A snapshot consists of this byte, the header, and each key and value with its length in front.
const snapshotVersion = 1

// view is the state of a group at one moment.
type view struct {
	snapshot *pebble.Snapshot
	group    raft.GroupID
}

// CaptureSnapshot copies nothing. Pebble keeps the old values until the view is closed.
func (m *machine) CaptureSnapshot() (raft.SnapshotView, error) {
	return view{m.db.NewSnapshot(), m.group}, nil
}

// WriteTo omits the group's prefix from the keys, so that a backup fits any group.
func (v view) WriteTo(ctx context.Context, w io.Writer) error {
	h, err := readHeader(v.snapshot, v.group)
	if err != nil {
		return err
	}
	out := bufio.NewWriter(w)
	record := append([]byte{snapshotVersion}, h.encode()...)
	if _, err := out.Write(record); err != nil {
		return err
	}
	prefix, upper := dataRange(v.group)
	err = scan(v.snapshot, prefix, upper, func(key, value []byte) error {
		record = appendField(appendField(record[:0], key[len(prefix):]), value)
		if _, err := out.Write(record); err != nil {
			return err
		}
		return ctx.Err()
	})
	if err != nil {
		return err
	}
	return out.Flush()
}

// Close lets Pebble drop the old values.
func (v view) Close() error { return v.snapshot.Close() }

func appendField(record, field []byte) []byte {
	return append(binary.AppendUvarint(record, uint64(len(field))), field...)
}
