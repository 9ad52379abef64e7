package raft

import (
	"errors"
	"fmt"

	"github.com/raft/raft/internal/wire"
)

// Commands that are forwarded together, and their outcomes.

// The bounds of a [CommandList], part of the protocol.
const (
	MaxListedCommands = 1024
	MaxListedBytes    = 128 << 10
)

// CommandList is the payload of a ForwardCommands. A node of version 0.4.0 begins with an empty one.
type CommandList struct {
	Ticket  uint64 // a random number, which each [OutcomeList] repeats
	Count   uint64
	Entries []byte // as in the body of a run
}

// IsListable reports whether an entry of a kind may be in a [CommandList].
func IsListable(kind EntryKind) bool { return kind == EntryCommand || kind == EntrySessionCommand }

// BeginCommandList returns an encoded list without its entries, and with the capacity to append them.
func BeginCommandList(ticket uint64, count, entryBytes int) []byte {
	return beginList(ticket, uint64(count), entryBytes)
}

// CountListed returns how many commands an encoded [CommandList] claims to have, up to the bound.
func CountListed(encoded []byte) int {
	r := wire.NewReader(encoded)
	r.ArrayLen()
	r.Uint()
	return int(min(r.Uint(), MaxListedCommands))
}

// beginList encodes the form that both lists have: two numbers, and the length of a byte string.
func beginList(ticket, number uint64, bytes int) []byte {
	const maxHead = 1 + 9 + 9 + 5
	b := wire.AppendArrayLen(make([]byte, 0, maxHead+bytes), 3)
	b = wire.AppendUint(wire.AppendUint(b, ticket), number)
	return wire.AppendBytesLen(b, bytes)
}

// Unmarshal also checks the bounds and the form of the entries. They alias data.
func (l *CommandList) Unmarshal(data []byte) error {
	c := newDecoder(data, "commandList")
	number(&c, &l.Ticket)
	number(&c, &l.Count)
	c.bytes(&l.Entries)
	c.fail(l.check())
	return c.finishDecoding()
}

func (l *CommandList) check() error {
	if l.Count > MaxListedCommands || len(l.Entries) > MaxListedBytes {
		return fmt.Errorf("%d commands of %d bytes, want at most %d of %d", l.Count, len(l.Entries), MaxListedCommands, MaxListedBytes)
	}
	r := wire.NewReader(l.Entries)
	wire.ReadEntries(&r, int(l.Count))
	if len(r.Rest()) > 0 {
		return errors.New("bytes behind the commands")
	}
	return r.Err()
}

// OutcomeList holds the outcomes of consecutive commands of a [CommandList]. It is the payload of the response, and of
// the calls of kind ForwardOutcomes that come before if one message would be too large. A command that gets no outcome has an unknown one.
type OutcomeList struct {
	Ticket uint64
	First  uint64 // the position of its first command in the list, from 0

	// Each is [index, term, response] for a success, or [an encoded ForwardResponse].
	Outcomes []byte
}

func (l *OutcomeList) Marshal() []byte {
	return append(beginList(l.Ticket, l.First, len(l.Outcomes)), l.Outcomes...)
}

// Unmarshal leaves the outcomes to [ReadOutcome]. They alias data.
func (l *OutcomeList) Unmarshal(data []byte) error {
	c := newDecoder(data, "outcomeList")
	number(&c, &l.Ticket)
	number(&c, &l.First)
	c.bytes(&l.Outcomes)
	return c.finishDecoding()
}

// AppendSuccess appends the outcome of a command to those of an [OutcomeList].
func AppendSuccess(dst []byte, result Result) []byte {
	dst = wire.AppendUint(wire.AppendArrayLen(dst, 3), uint64(result.Index))
	return wire.AppendBytes(wire.AppendUint(dst, uint64(result.Term)), result.Response)
}

// AppendOutcome is [AppendSuccess] for any outcome, and takes more bytes.
func AppendOutcome(dst []byte, response *ForwardResponse) []byte {
	encoded, err := response.AppendBinary(nil)
	if err != nil {
		return AppendOutcome(dst, NewForwardResponse(Result{}, &OutcomeUnknownError{Cause: err}))
	}
	return wire.AppendBytes(wire.AppendArrayLen(dst, 1), encoded)
}

// ReadOutcome reads one outcome off the front of data, as the response that the command would have got alone. The
// response aliases data.
func ReadOutcome(data []byte, response *ForwardResponse) (rest []byte, err error) {
	r := wire.NewReader(data)
	switch r.ArrayLen() {
	case 3:
		*response = ForwardResponse{Index: Index(r.Uint()), Term: Term(r.Uint()), Payload: r.Bytes()}
	case 1:
		err = response.UnmarshalBinary(r.Bytes())
	default:
		r.Fail("not an outcome")
	}
	if r.Err() != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidMessage, r.Err())
	}
	return r.Rest(), err
}
