package raft

import (
	"fmt"

	"github.com/raft/raft/internal/session"
)

// SessionPlace is the place of a command in a session. It is for clients in other processes, which
// number their own commands and may propose one again, as the same command, on any member.
type SessionPlace struct {
	Session      Index  // as [Session.ID] returned it
	Sequence     uint64 // number of the command, unique in its session; the first is 1
	FirstAwaited uint64 // the lowest number whose reply the client still waits for, at most Sequence
}

// valid returns an error for a place that no correct client uses. Members remember what was
// executed from FirstAwaited on, so Sequence must be less than session.Window above it.
func (p SessionPlace) valid() error {
	switch {
	case p.Session == 0 || p.Sequence == 0 || p.FirstAwaited == 0:
		return fmt.Errorf("command %d of session %d with FirstAwaited %d: none of these numbers may be 0", p.Sequence, p.Session, p.FirstAwaited)
	case p.Sequence < p.FirstAwaited || p.Sequence-p.FirstAwaited >= session.Window:
		return fmt.Errorf("command %d of session %d with FirstAwaited %d: want a command number from FirstAwaited on and less than %d above it", p.Sequence, p.Session, p.FirstAwaited, session.Window)
	default:
		return nil
	}
}

// The data of the entries of sessions.
type (
	// sessionOpening is the data of an EntryOpenSession. [sessionID] names the session.
	sessionOpening struct {
		maxSessions   uint64
		maxReplyBytes uint64
	}
	// sessionCommand is the data of an EntrySessionCommand.
	sessionCommand struct {
		SessionPlace
		command []byte
	}
	// sessionClosing is the data of an EntryCloseSession.
	sessionClosing struct{ session Index }
)

func (o *sessionOpening) marshal() ([]byte, error) {
	c := appending(nil, "sessionOpening")
	o.fields(&c)
	return c.appended()
}

func (o *sessionOpening) unmarshal(data []byte) error {
	c := reading(data, "sessionOpening")
	o.fields(&c)
	return c.done()
}

func (o *sessionOpening) fields(c *codec) {
	number(c, &o.maxSessions)
	number(c, &o.maxReplyBytes)
}

func (s *sessionClosing) marshal() ([]byte, error) {
	c := appending(nil, "sessionClosing")
	number(&c, &s.session)
	return c.appended()
}

func (s *sessionClosing) unmarshal(data []byte) error {
	c := reading(data, "sessionClosing")
	number(&c, &s.session)
	return c.done()
}

func (s *sessionCommand) marshal() ([]byte, error) {
	c := appending(nil, "sessionCommand")
	s.fields(&c)
	return c.appended()
}

// unmarshal also checks the numbers. The command aliases data.
func (s *sessionCommand) unmarshal(data []byte) error {
	c := reading(data, "sessionCommand")
	s.fields(&c)
	if err := s.valid(); err != nil {
		c.fail(err)
	}
	return c.done()
}

func (s *sessionCommand) fields(c *codec) {
	number(c, &s.Session)
	number(c, &s.Sequence)
	number(c, &s.FirstAwaited)
	c.bytes(&s.command)
}
