package main

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/raft/raft"
)

// header describes the data of a group. Each batch of commands stores it together with their effects.
type header struct {
	applied  raft.Index // of the last command
	checksum uint64     // the sum of hashPair over all keys
}

const headerBytes = 16

func (h header) encode() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(h.applied)), h.checksum)
}

func decodeHeader(data [headerBytes]byte) header {
	return header{raft.Index(binary.BigEndian.Uint64(data[:8])), binary.BigEndian.Uint64(data[8:])}
}

// readHeader returns the zero header if the group has none.
func readHeader(r pebble.Reader, group raft.GroupID) (header, error) {
	data, found, err := lookUp(r, groupKey(kindHeader, group))
	if err != nil || !found {
		return header{}, err
	}
	if len(data) != headerBytes {
		return header{}, fmt.Errorf("the header of group %d has %d bytes: want %d", group, len(data), headerBytes)
	}
	return decodeHeader([headerBytes]byte(data)), nil
}

// hashPair takes the client's key, without the group, so that a backup has the same checksum in any group.
func hashPair(key, value []byte) uint64 {
	hash := sha256.New()
	hash.Write(binary.AppendUvarint(nil, uint64(len(key))))
	hash.Write(key)
	hash.Write(value)
	return binary.BigEndian.Uint64(hash.Sum(nil))
}
