package store

import (
	"encoding/binary"
	"fmt"

	"github.com/raft/raft"
)

// Code says how a command or a query has ended. Shards store these numbers, and hosts send them, so they never change.
type Code byte

// These end a request for good, and are stored.
const (
	Done     Code = 1
	Refused  Code = 2 // Apply or Query has returned an error, or has panicked
	TooLarge Code = 3 // it has exceeded a limit, and has no effect
)

// With these, this attempt has had no effect.
const (
	Reused      Code = 4  // the ID was that of another request
	Forgotten   Code = 5  // the ID is too old for the shard to know it; Number is a time in milliseconds that is new enough
	TooEarly    Code = 6  // the ID is from the far future; Number is the time in milliseconds
	Overloaded  Code = 7  // the events or the replies are at their bound
	NoSpace     Code = 8  // the volume is full
	Closed      Code = 9  // the table is being dropped
	NotLeader   Code = 10 // Text names the leader, if that is known
	Unavailable Code = 11 // the replica is missing, or cannot serve
)

// Uncertain means that this attempt may still have an effect.
const Uncertain Code = 12

// Reply is the answer of a shard.
type Reply struct {
	Code    Code
	Number  uint64   // the index of the command, unless the code says otherwise
	Text    string   // of the error
	Matches []string // the texts of those in Config.ApplyErrors that the error matches
	Data    []byte   // what Apply or Query has returned
}

func replyf(code Code, format string, args ...any) Reply {
	return Reply{Code: code, Text: fmt.Sprintf(format, args...)}
}

// AppendTo encodes the reply.
func (r *Reply) AppendTo(b []byte) []byte {
	b = appendField(binary.AppendUvarint(append(b, byte(r.Code)), r.Number), r.Text)
	b = binary.AppendUvarint(b, uint64(len(r.Matches)))
	for _, text := range r.Matches {
		b = appendField(b, text)
	}
	return append(b, r.Data...)
}

var errMalformedReply = fmt.Errorf("%w: the reply of a shard is malformed", raft.ErrInvalidMessage)

// DecodeReply returns a reply whose Data is a part of b, or nil if it is empty.
func DecodeReply(b []byte) (r Reply, err error) {
	if len(b) == 0 {
		return r, errMalformedReply
	}
	in := fields{rest: b[1:]}
	r = Reply{Code: Code(b[0]), Number: in.number(), Text: string(in.bytes())}
	for count := in.number(); count > 0 && !in.isMalformed; count-- {
		r.Matches = append(r.Matches, string(in.bytes()))
	}
	if in.isMalformed {
		return Reply{}, errMalformedReply
	}
	if len(in.rest) > 0 {
		r.Data = in.rest
	}
	return r, nil
}

func appendField[T string | []byte](b []byte, field T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(field))), field...)
}

// fields reads numbers, and what appendField has written.
type fields struct {
	rest        []byte
	isMalformed bool
}

func (f *fields) number() uint64 {
	n, size := binary.Uvarint(f.rest)
	if size <= 0 {
		*f = fields{isMalformed: true}
		return 0
	}
	f.rest = f.rest[size:]
	return n
}

func (f *fields) bytes() (field []byte) {
	n := f.number()
	if n > uint64(len(f.rest)) {
		*f = fields{isMalformed: true}
		return nil
	}
	field, f.rest = f.rest[:n], f.rest[n:]
	return field
}
