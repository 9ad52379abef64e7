// Package session remembers which commands of which clients were executed (thesis §6.3), so that
// a command that is in the log more than once is executed once.
//
// A [Table] is replicated state: a function of the log, and part of every snapshot. It depends on no clock
// and on no setting of a member. Its bounds come from the entry that opened the latest session.
//
// If a session is opened while the table is full, the least recently used session expires.
package session

import (
	"container/list"
	"maps"
	"slices"
)

// Bounds, part of the protocol: all members agree on them.
const (
	// Window bounds the pending commands of a session. Each sequence number is less than the first awaited
	// one plus Window.
	Window = 256

	MaxSessions   = 1 << 16
	MaxReplyBytes = 256 << 20

	// ReplyOverhead is added to the size of each reply.
	ReplyOverhead = 64
)

// Entry names an entry of the log.
type Entry struct{ Index, Term uint64 }

// Command is the place of a command in its session.
type Command struct {
	Session      uint64
	Sequence     uint64 // its number
	FirstAwaited uint64 // the client has the replies to all numbers below
}

// Reply is the result of a command. Of an error it keeps only texts.
type Reply struct {
	Response []byte
	Refusal  string
	Refused  bool

	// Wrapped are the texts of the listed errors that the refusal wraps. The list is a setting of each member,
	// so they do not count for the size.
	Wrapped []string
}

func (r *Reply) size() uint64 { return uint64(len(r.Response) + len(r.Refusal) + ReplyOverhead) }

// Table holds the sessions of one member. It is not safe for concurrent use.
//
// An entry passes through it in two steps, because commands are executed in batches. Open, Execute and
// Close decide from the log alone whether to execute a command. Finish then records the reply, and must be
// called in the same order.
type Table struct {
	sessions map[uint64]*list.Element
	order    *list.List // of *session, least recently used first
	opened   uint64     // the latest session; 0: none was ever opened

	maxReplyBytes uint64
	replyBytes    uint64
	replied       []*execution // with a reply, in order of the log, and some whose reply was dropped
	dropped       int          // how many of replied have no reply
}

// session is the state of one client.
type session struct {
	id       uint64
	acked    uint64                // the client has the replies below
	executed map[uint64]*execution // by sequence number, from acked on
}

// execution is a command that was executed.
type execution struct {
	Entry
	reply *Reply // nil: not kept
}

// New returns the table of a log that has no session yet.
func New() *Table {
	return &Table{sessions: map[uint64]*list.Element{}, order: list.New()}
}

// ReplyBytes returns the total size of the kept replies.
func (t *Table) ReplyBytes() uint64 { return t.replyBytes }

// Status says what became of an entry.
type Status uint8

// What becomes of entries.
const (
	Done      Status = iota
	Expired          // its session is unknown
	Forgotten        // its command was executed, and the client has the reply
	Dropped          // its command was executed, and the reply is not kept
)

// Step is an entry on its way through the table.
type Step struct {
	Entry
	Status   Status
	Executes bool // the state machine must execute its command

	execution *execution   // of the command, in this entry or an earlier one
	released  []*execution // whose replies the client has
	bound     uint64       // the new maxReplyBytes; 0: unchanged
	reply     *Reply       // set by Finish
}

// Reply returns the entry in which the command of the step was executed first, and the reply to it.
func (s *Step) Reply() (Entry, *Reply) {
	if s.execution == nil {
		return s.Entry, nil
	}
	return s.execution.Entry, s.reply
}

// Open opens a session under an id that is higher than all before.
func (t *Table) Open(at Entry, id, maxSessions, maxReplyBytes uint64) Step {
	step := Step{Entry: at, bound: min(max(maxReplyBytes, 1), MaxReplyBytes)}
	for t.order.Len() > 0 && uint64(t.order.Len()) >= min(maxSessions, MaxSessions) {
		t.remove(&step, t.order.Front())
	}
	t.opened = id
	t.sessions[id] = t.order.PushBack(&session{id: id, acked: 1, executed: map[uint64]*execution{}})
	return step
}

// Close closes a session.
func (t *Table) Close(at Entry, id uint64) Step {
	step := Step{Entry: at}
	if element, ok := t.sessions[id]; ok {
		t.remove(&step, element)
	} else {
		step.Status = Expired
	}
	return step
}

func (t *Table) remove(step *Step, element *list.Element) {
	s := t.order.Remove(element).(*session)
	delete(t.sessions, s.id)
	for _, sequence := range sequences(s) {
		step.released = append(step.released, s.executed[sequence])
	}
}

func sequences(s *session) []uint64 { return slices.Sorted(maps.Keys(s.executed)) }

// Execute finds out whether a command was executed before.
func (t *Table) Execute(at Entry, c Command) Step {
	step := Step{Entry: at}
	element, ok := t.sessions[c.Session]
	if !ok {
		step.Status = Expired
		return step
	}
	t.order.MoveToBack(element)
	s := element.Value.(*session)
	step.released = s.acknowledge(c.FirstAwaited)
	switch e, again := s.executed[c.Sequence]; {
	case again:
		step.execution = e
	case c.Sequence < s.acked:
		step.Status = Forgotten
	default:
		step.execution, step.Executes = &execution{Entry: at}, true
		s.executed[c.Sequence] = step.execution
	}
	return step
}

// acknowledge forgets what was executed below a sequence number.
func (s *session) acknowledge(acked uint64) (released []*execution) {
	for ; s.acked < acked; s.acked++ {
		if len(s.executed) == 0 {
			s.acked = acked
			break
		}
		if e, ok := s.executed[s.acked]; ok {
			released = append(released, e)
			delete(s.executed, s.acked)
		}
	}
	return released
}

// Finish ends a step. reply is the result of its command, or nil if that is unknown. It is ignored unless
// step.Executes is set.
func (t *Table) Finish(step *Step, reply *Reply) {
	for _, e := range step.released {
		if t.dropReply(e) {
			t.dropped++
		}
	}
	if step.bound > 0 {
		t.maxReplyBytes = step.bound
	}
	if step.Executes && reply != nil {
		step.execution.reply = reply
		t.replied, t.replyBytes = append(t.replied, step.execution), t.replyBytes+reply.size()
	}
	if step.execution != nil {
		if step.reply = step.execution.reply; step.reply == nil {
			step.Status = Dropped
		}
	}
	t.evictReplies()
}

// evictReplies drops the oldest replies while they exceed the bound. It compacts replied once more than
// half of its elements have no reply.
func (t *Table) evictReplies() {
	for t.replyBytes > t.maxReplyBytes {
		if !t.dropReply(t.replied[0]) {
			t.dropped--
		}
		t.replied = t.replied[1:]
	}
	if 2*t.dropped > len(t.replied) {
		t.replied = slices.DeleteFunc(t.replied, func(e *execution) bool { return e.reply == nil })
		t.dropped = 0
	}
}

// dropReply drops a reply, and reports whether there was one.
func (t *Table) dropReply(e *execution) bool {
	if e.reply == nil {
		return false
	}
	t.replyBytes -= e.reply.size()
	e.reply = nil
	return true
}
