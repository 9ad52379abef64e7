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
// If refusals have more than a text, a second value follows, see [Split]:
//
//	[[index, response, [wrapped text ...]] ...]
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
		b = wire.AppendArrayLen(b, s.count)
		for e := range s.all() {
			b = e.append(b)
		}
	}
	return t.appendDetails(b)
}

// Split separates the result of Encode into the table and the details of its refusals. Files keep the two in
// separate fields, of which the second is optional.
func Split(encoded []byte) (table, details []byte) {
	r := wire.NewReader(encoded)
	if r.ArrayLen() != 3 {
		return encoded, nil
	}
	r.Skip(3)
	if r.Err() != nil {
		return encoded, nil
	}
	return encoded[:len(encoded)-len(r.Rest())], r.Rest()
}

// appendDetails appends the responses and the wrapped texts of refusals, if there are any.
func (t *Table) appendDetails(b []byte) []byte {
	var detailed []*execution
	for e := t.replied.oldest; e != nil; e = e.newer {
		if r := e.reply; r.Refusal != nil && len(r.Response)+len(r.Refusal.Wrapped) > 0 {
			detailed = append(detailed, e)
		}
	}
	if len(detailed) == 0 {
		return b
	}
	b = wire.AppendArrayLen(b, len(detailed))
	for _, e := range detailed {
		b = wire.AppendBytes(wire.AppendUint(wire.AppendArrayLen(b, 3), e.Index), e.reply.Response)
		b = wire.AppendArrayLen(b, len(e.reply.Refusal.Wrapped))
		for _, text := range e.reply.Refusal.Wrapped {
			b = wire.AppendString(b, text)
		}
	}
	return b
}

// readDetails reads what appendDetails wrote into the executions with a reply, which are in the order of the log.
func readDetails(r *wire.Reader, replied []*execution) {
	for n, rest := r.ArrayLen(), replied; n > 0 && r.Err() == nil; n-- {
		expectArray(r, 3)
		at, found := slices.BinarySearchFunc(rest, r.Uint(), func(e *execution, index uint64) int { return cmp.Compare(e.Index, index) })
		if !found || rest[at].reply.Refusal == nil {
			r.Fail("details of a refusal that is not in the table")
			return
		}
		reply := &rest[at].reply
		if response := r.Bytes(); len(response) > 0 {
			reply.Response = bytes.Clone(response)
		}
		for texts := r.ArrayLen(); texts > 0 && r.Err() == nil; texts-- {
			reply.Refusal.Wrapped = append(reply.Refusal.Wrapped, r.String(len(r.Rest())))
		}
		rest = rest[at+1:]
	}
}

func (e *execution) append(b []byte) []byte {
	b = wire.AppendArrayLen(b, 5)
	b = wire.AppendUint(b, e.sequence)
	b = wire.AppendUint(b, e.Index)
	b = wire.AppendUint(b, e.Term)
	switch r := e.reply; {
	case !e.hasReply:
		return wire.AppendBytes(wire.AppendUint(b, 0), nil)
	case r.Refusal != nil:
		return wire.AppendBytes(wire.AppendUint(b, 2), []byte(r.Refusal.Text))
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
	var replied []*execution
	for n := r.ArrayLen(); n > 0 && r.Err() == nil; n-- {
		replied = t.readSession(&r, replied)
	}
	slices.SortFunc(replied, func(a, b *execution) int { return cmp.Compare(a.Index, b.Index) })
	if r.Err() == nil && len(r.Rest()) > 0 {
		readDetails(&r, replied)
	}
	for _, e := range replied {
		t.keepReply(e)
	}
	if r.Err() == nil && len(r.Rest()) > 0 {
		r.Fail("bytes behind the table of sessions")
	}
	return t, r.Err()
}

// readSession reads one session, and appends its executions with a reply to replied.
func (t *Table) readSession(r *wire.Reader, replied []*execution) []*execution {
	expectArray(r, 3)
	s := &session{id: r.Uint(), acked: r.Uint()}
	for n := r.ArrayLen(); n > 0 && r.Err() == nil; n-- {
		e := readExecution(r)
		if s.find(e.sequence) != nil || e.sequence < s.acked || e.sequence-s.acked >= Window {
			r.Fail("a command of a session out of its window")
			return nil
		}
		s.add(e)
		if e.hasReply {
			replied = append(replied, e)
		}
	}
	if _, twice := t.sessions[s.id]; twice || s.id == 0 || s.id > t.opened {
		r.Fail("a session that is not one of the table")
		return nil
	}
	t.sessions[s.id] = t.order.PushBack(s)
	return replied
}

func readExecution(r *wire.Reader) *execution {
	expectArray(r, 5)
	e := &execution{sequence: r.Uint(), Entry: Entry{r.Uint(), r.Uint()}}
	kind, content := r.Uint(), r.Bytes()
	e.hasReply = kind > 0
	switch kind {
	case 0:
	case 1:
		e.reply.Response = bytes.Clone(content)
	case 2:
		e.reply.Refusal = &Refusal{Text: string(content)}
	default:
		r.Fail("unknown kind of reply")
	}
	return e
}

func expectArray(r *wire.Reader, n int) {
	if r.ArrayLen() != n {
		r.Fail("an array of another length")
	}
}
