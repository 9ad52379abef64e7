package raft

import (
	"fmt"
	"slices"

	"github.com/raft/raft/internal/proto/session"
	"github.com/raft/raft/internal/wire"
)

// SessionPlace mirrors the type of that name in package raft, which documents it.
type SessionPlace struct {
	Session      Index
	Sequence     uint64
	FirstAwaited uint64
}

// Validate returns an error for numbers that no correct client uses. Members remember what was executed from
// FirstAwaited on, so Sequence must be less than session.Window above it.
func (p SessionPlace) Validate() error {
	switch {
	case p.Session == 0 || p.Sequence == 0 || p.FirstAwaited == 0:
		return fmt.Errorf("command %d of session %d with FirstAwaited %d: none of these numbers may be 0", p.Sequence, p.Session, p.FirstAwaited)
	case p.Sequence < p.FirstAwaited || p.Sequence-p.FirstAwaited >= session.Window:
		return fmt.Errorf("command %d of session %d with FirstAwaited %d: want a command number from FirstAwaited on and less than %d above it",
			p.Sequence, p.Session, p.FirstAwaited, session.Window)
	default:
		return nil
	}
}

// The data of the entries of sessions.
type (
	// SessionOpening is the data of an EntryOpenSession. [SessionID] names the session.
	SessionOpening struct {
		MaxSessions   uint64
		MaxReplyBytes uint64
	}
	// SessionCommand is the data of an EntrySessionCommand.
	SessionCommand struct {
		SessionPlace
		Command []byte
	}
	// SessionClosing is the data of an EntryCloseSession.
	SessionClosing struct{ Session Index }
)

func (o *SessionOpening) Marshal() ([]byte, error) {
	c := newEncoder(nil, "sessionOpening")
	o.fields(&c)
	return c.finishEncoding()
}

func (o *SessionOpening) Unmarshal(data []byte) error {
	c := newDecoder(data, "sessionOpening")
	o.fields(&c)
	return c.finishDecoding()
}

func (o *SessionOpening) fields(c *codec) {
	number(c, &o.MaxSessions)
	number(c, &o.MaxReplyBytes)
}

func (s *SessionClosing) Marshal() ([]byte, error) {
	c := newEncoder(nil, "sessionClosing")
	number(&c, &s.Session)
	return c.finishEncoding()
}

func (s *SessionClosing) Unmarshal(data []byte) error {
	c := newDecoder(data, "sessionClosing")
	number(&c, &s.Session)
	return c.finishDecoding()
}

func (s *SessionCommand) Marshal() ([]byte, error) { return s.Append(nil), nil }

// sessionCommandFields is the length of the array. Every member reads it for every command, so it does without a codec.
const sessionCommandFields = 4

// Append appends the encoded command to dst.
func (s *SessionCommand) Append(dst []byte) []byte {
	const maxHead = 1 + 3*9
	dst = wire.AppendArrayLen(slices.Grow(dst, maxHead+wire.BytesSize(len(s.Command))), sessionCommandFields)
	dst = wire.AppendUint(wire.AppendUint(wire.AppendUint(dst, uint64(s.Session)), s.Sequence), s.FirstAwaited)
	return wire.AppendBytes(dst, s.Command)
}

// Unmarshal also checks the numbers, and skips fields that a later version has added. The command aliases data.
func (s *SessionCommand) Unmarshal(data []byte) error {
	r := wire.NewReader(data)
	fields := r.ArrayLen()
	if fields < sessionCommandFields {
		r.Fail("a field is missing")
	}
	s.Session, s.Sequence, s.FirstAwaited, s.Command = Index(r.Uint()), r.Uint(), r.Uint(), r.Bytes()
	if len(s.Command) == 0 {
		s.Command = nil
	}
	r.Skip(fields - sessionCommandFields)
	if len(r.Rest()) > 0 {
		r.Fail("bytes behind the message")
	}
	err := r.Err()
	if err == nil {
		err = s.Validate()
	}
	if err != nil {
		return fmt.Errorf("%w: sessionCommand: %w", ErrInvalidMessage, err)
	}
	return nil
}
