package raft

import (
	"bytes"
	"fmt"
	"strconv"
)

// What is encoded for a witness. docs/internals/witness.md has the rules.

// Witness returns the member that is a witness, or "".
func (c Configuration) Witness() NodeID {
	for i := range c.Members {
		if c.Members[i].Witness {
			return c.Members[i].ID
		}
	}
	return ""
}

// DataVoters returns the voters that have a state, in a joint phase those of the new configuration.
func (c Configuration) DataVoters() (ids []NodeID) {
	for _, id := range c.Incoming {
		if c.HasState(id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// witnessMark precedes the hard state of a witness, and the Learned in it.
const witnessMark = "\xc3" // true in MessagePack

// IsOfWitness reports whether a hard state is that of a witness.
func IsOfWitness(h *HardState) bool { return bytes.HasPrefix(h.Learned, []byte(witnessMark)) }

// floorPrefix begins the data of an EntryNoop that carries a floor.
const floorPrefix = "floor "

// FloorMark returns the encoded entry that lets a witness compact its log up to floor.
func FloorMark(floor Index) []byte {
	return AppendEntry(nil, EntryNoop, strconv.AppendUint([]byte(floorPrefix), uint64(floor), 10))
}

// FloorIn returns the floor that an entry carries, or 0. A floor precedes its mark.
func FloorIn(e LogEntry) Index {
	digits, isMark := bytes.CutPrefix(e.Data, []byte(floorPrefix))
	if e.Kind != EntryNoop || !isMark {
		return 0
	}
	if floor, err := strconv.ParseUint(string(digits), 10, 64); err == nil && Index(floor) < e.Index {
		return Index(floor)
	}
	return 0
}

// stubPrefix begins the data of a stub, where the file of a snapshot has "raft.snp".
const stubPrefix = "raft.stb"

// EncodeStub returns the only chunk of a stub: a snapshot without a state, for a witness.
func EncodeStub(c ConfigurationEntry) []byte {
	data, _ := AppendSnapshotMetadata(&SnapshotMetadata{Configuration: c}, []byte(stubPrefix)) // numbers and bytes cannot fail
	return data
}

// IsStub reports whether a request carries a stub.
func IsStub(r *InstallSnapshot) bool {
	return r.Offset == 0 && bytes.HasPrefix(r.Data, []byte(stubPrefix))
}

// DecodeStub returns what the stub in a request covers.
func DecodeStub(r *InstallSnapshot) (SnapshotMetadata, error) {
	m := SnapshotMetadata{Index: r.LastIndex, Term: r.LastTerm}
	if !IsStub(r) {
		return m, fmt.Errorf("%w: %s is a witness, and takes no state", ErrInvalidMessage, r.To)
	}
	if err := UnmarshalSnapshotMetadata(&m, r.Data[len(stubPrefix):]); err != nil {
		return m, err
	}
	if m.Configuration.Index == 0 || m.Configuration.Index > m.Index {
		return m, fmt.Errorf("%w: the stub of entry %d has the configuration of entry %d", ErrInvalidMessage, m.Index, m.Configuration.Index)
	}
	_, err := DecodeConfiguration(m.Configuration.Index, m.Configuration.Data)
	return m, err
}
