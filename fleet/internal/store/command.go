package store

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/raft/raft"
)

// Op says what a command does. The log holds these numbers, so they never change.
type Op byte

// The commands of a shard.
const (
	OpExecute   Op = 1 // a request: ID, Number is a hash of it, and Data is for Apply
	OpDelivered Op = 2 // removes the events up to Number
	OpClose     Op = 3 // ends all requests and queries
	OpLoad      Op = 4 // a restore stores a chunk: ID names the attempt, Number counts its chunks, and Data has records
	opBareSeal  Op = 5 // an OpSeal whose Data is only the header; logs may have it
	OpSeal      Op = 6 // a restore ends: ID and Number as for the next chunk, and Data is from Header.Seal
)

// Flags are facts about a command. Those of the proposer's host are in the log, so that all replicas go by the same.
type Flags byte

// The flags.
const (
	IsDrawn    Flags = 1 << iota // a host has drawn the ID
	IsRedrawn                    // at the time that a replica has asked for
	MayEmit                      // the proposer can deliver events
	LacksSpace                   // the proposer's volume is nearly full, so the command may only delete
)

// ID is a UUID of version 7, as two numbers. Older ones are smaller.
type ID struct{ High, Low uint64 }

// IDOf converts a UUID.
func IDOf(uuid [16]byte) ID {
	return ID{binary.BigEndian.Uint64(uuid[:8]), binary.BigEndian.Uint64(uuid[8:])}
}

// Time returns when the ID says that it was made.
func (id ID) Time() time.Time { return time.UnixMilli(int64(id.High >> 16)) }

// At returns the ID with another time.
func (id ID) At(t time.Time) ID { return ID{uint64(t.UnixMilli())<<16 | id.High&0xffff, id.Low} }

func (id ID) isAfter(other ID) bool {
	return id.High > other.High || id.High == other.High && id.Low > other.Low
}

func (id ID) appendTo(b []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, id.High), id.Low)
}

// Command is an entry in the log of a shard.
type Command struct {
	Op     Op
	Flags  Flags
	Time   int64 // of the proposer, in microseconds since 1970
	ID     ID
	Number uint64
	Shard  uint32
	Table  string // at most 255 bytes
	Data   []byte
}

const commandHead = 2 + 8 + 16 + 8 + 4 + 1

// Size returns the length of the encoded command.
func (c *Command) Size() int { return commandHead + len(c.Table) + len(c.Data) }

// AppendTo encodes the command.
func (c *Command) AppendTo(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(append(b, byte(c.Op), byte(c.Flags)), uint64(c.Time))
	b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(c.ID.appendTo(b), c.Number), c.Shard)
	return append(append(append(b, byte(len(c.Table))), c.Table...), c.Data...)
}

// DecodeCommand returns a command whose Data is a part of b.
func DecodeCommand(b []byte) (Command, error) {
	if len(b) < commandHead || len(b) < commandHead+int(b[commandHead-1]) {
		return Command{}, fmt.Errorf("%w: a command of a shard has only %d bytes", raft.ErrInvalidMessage, len(b))
	}
	if Op(b[0]) < OpExecute || Op(b[0]) > OpSeal {
		return Command{}, fmt.Errorf("%w: command %d of a shard is from a later release", raft.ErrUnsupported, b[0])
	}
	end := commandHead + int(b[commandHead-1])
	return Command{
		Op: Op(b[0]), Flags: Flags(b[1]), Time: int64(binary.BigEndian.Uint64(b[2:])), ID: IDOf([16]byte(b[10:])),
		Number: binary.BigEndian.Uint64(b[26:]), Shard: binary.BigEndian.Uint32(b[34:]), Table: string(b[commandHead:end]), Data: b[end:],
	}, nil
}
