package raft

import "github.com/raft/raft/internal/wire"

// NewStamp returns a ForwardRequest.Stamp. Stamps are only compared, never decoded.
func NewStamp(term Term, configuration Index, confirmations uint64) []byte {
	return wire.AppendUint(wire.AppendUint(wire.AppendUint(nil, uint64(term)), uint64(configuration)), confirmations)
}
