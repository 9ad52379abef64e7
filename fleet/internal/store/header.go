package store

import (
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/raft/raft"
)

// formatVersion begins each header and each snapshot.
const formatVersion = 1

// Header describes the state of a shard. Each batch of commands stores it together with their effects.
type Header struct {
	Counts
	Table string
}

// Counts is the part of a Header that has a fixed size.
type Counts struct {
	Applied  raft.Index // of the last command
	Checksum uint64     // the sum of the hashes of all that Apply has ever written and emitted
	Shard    uint32

	IsInUse  bool // it has had a request, or a restore has filled it; so it takes no load
	IsClosed bool // its table is being dropped

	LastEvent, Delivered uint64 // numbers of events
	Events, EventBytes   uint64 // that wait for delivery

	Chosen, Drawn replies

	Load   ID     // the attempt of a restore to fill it
	Chunks uint64 // that this has stored
}

func (h *Header) encode() []byte {
	data, _ := binary.Append([]byte{formatVersion}, binary.BigEndian, &h.Counts) // all its fields have a fixed size
	return append(data, h.Table...)
}

func decodeHeader(data []byte) (h Header, err error) {
	if len(data) == 0 || data[0] != formatVersion {
		return h, fmt.Errorf("%w: a shard does not have format %d", raft.ErrUnsupported, formatVersion)
	}
	n, err := binary.Decode(data[1:], binary.BigEndian, &h.Counts)
	if err != nil {
		return h, fmt.Errorf("%w: the header of a shard has only %d bytes", raft.ErrCorrupt, len(data))
	}
	h.Table = string(data[1+n:])
	return h, nil
}

// readHeader returns the zero header if the group has none.
func readHeader(r reader, group raft.GroupID) (Header, error) {
	data, err := lookUp(r, makeKey(group, kindHeader, nil))
	if data == nil {
		return Header{}, err
	}
	return decodeHeader(data)
}

func (h *Header) write(batch *pebble.Batch, group raft.GroupID) error {
	return batch.Set(makeKey(group, kindHeader, nil), h.encode(), nil)
}
