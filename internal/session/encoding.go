package session

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/raft/raft/internal/wire"
)

// Encode returns the table for a snapshot, or nil if no session was ever opened. It must be called between
// two entries.
//
//	[latest session, bound of replies, [[id, acked, [execution ...]] ...]]
//	execution: [sequence, index, term, 0: no reply, 1: response, 2: refusal, its bytes]
//
// Sessions are ordered by their last use, and executions by sequence number. Equal tables have equal
// bytes.
func (t *Table) Encode() []byte {
	if t.opened == 0 {
		return nil
	}
	b := wire.AppendArrayLen(nil, 3)
	b = wire.AppendUint(b, t.opened)
	b = wire.AppendUint(b, t.maxReplyBytes)
	b = wire.AppendArrayLen(b, t.order.Len())
	for element := t.order.Front(); element != nil; element = element.Next() {
		s := element.Value.(*session)
		b = wire.AppendArrayLen(b, 3)
		b = wire.AppendUint(b, s.id)
		b = wire.AppendUint(b, s.acked)
		b = wire.AppendArrayLen(b, len(s.executed))
		for _, sequence := range sequences(s) {
			b = s.executed[sequence].append(b, sequence)
		}
	}
	return b
}

func (e *execution) append(b []byte, sequence uint64) []byte {
	b = wire.AppendArrayLen(b, 5)
	b = wire.AppendUint(b, sequence)
	b = wire.AppendUint(b, e.Index)
	b = wire.AppendUint(b, e.Term)
	switch r := e.reply; {
	case r == nil:
		return wire.AppendBytes(wire.AppendUint(b, 0), nil)
	case r.Refused:
		return wire.AppendBytes(wire.AppendUint(b, 2), []byte(r.Refusal))
	default:
		return wire.AppendBytes(wire.AppendUint(b, 1), r.Response)
	}
}

// Decode reads what Encode has returned. It copies what it keeps.
func Decode(data []byte) (*Table, error) {
	t := New()
	if len(data) == 0 {
		return t, nil
	}
	r := wire.NewReader(data)
	expectArray(&r, 3)
	t.opened, t.maxReplyBytes = r.Uint(), r.Uint()
	for n := r.ArrayLen(); n > 0 && r.Err() == nil; n-- {
		t.readSession(&r)
	}
	if r.Err() == nil && len(r.Rest()) > 0 {
		r.Fail("bytes behind the table of sessions")
	}
	slices.SortFunc(t.replied, func(a, b *execution) int { return cmp.Compare(a.Index, b.Index) })
	return t, r.Err()
}

// readSession reads one session.
func (t *Table) readSession(r *wire.Reader) {
	expectArray(r, 3)
	s := &session{id: r.Uint(), acked: r.Uint(), executed: map[uint64]*execution{}}
	for n := r.ArrayLen(); n > 0 && r.Err() == nil; n-- {
		sequence, e := readExecution(r)
		if _, twice := s.executed[sequence]; twice || sequence < s.acked || sequence-s.acked >= Window {
			r.Fail("a command of a session out of its window")
			return
		}
		s.executed[sequence] = e
		if e.reply != nil {
			t.replied, t.replyBytes = append(t.replied, e), t.replyBytes+e.reply.size()
		}
	}
	if _, twice := t.sessions[s.id]; twice || s.id == 0 || s.id > t.opened {
		r.Fail("a session that is not one of the table")
		return
	}
	t.sessions[s.id] = t.order.PushBack(s)
}

func readExecution(r *wire.Reader) (sequence uint64, e *execution) {
	expectArray(r, 5)
	sequence = r.Uint()
	e = &execution{Entry: Entry{r.Uint(), r.Uint()}}
	kind, content := r.Uint(), r.Bytes()
	switch kind {
	case 0:
	case 1:
		e.reply = &Reply{Response: bytes.Clone(content)}
	case 2:
		e.reply = &Reply{Refusal: string(content), Refused: true}
	default:
		r.Fail("unknown kind of reply")
	}
	return sequence, e
}

func expectArray(r *wire.Reader, n int) {
	if r.ArrayLen() != n {
		r.Fail("an array of another length")
	}
}
