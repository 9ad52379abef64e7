// Package session remembers which commands of which clients were executed (thesis §6.3), so that
// a command that is in the log more than once is executed once.
//
// A [Table] is replicated state: a function of the log, and part of every snapshot. It depends on no clock
// and on no setting of a member. Its bounds come from the entry that opened the latest session.
//
// If a session is opened while the table is full, the least recently used session expires.
package session

import "container/list"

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

// Reply is the result of a command.
type Reply struct {
	Response []byte
	Refusal  *Refusal // nil: the state machine has returned no error
}

// Refusal is what a reply keeps of an error.
type Refusal struct {
	Text string

	// Wrapped are the texts of the listed errors that it wraps. The list is a setting of each member,
	// so they do not count for the size.
	Wrapped []string
}

func (r Reply) size() uint64 {
	size := len(r.Response) + ReplyOverhead
	if r.Refusal != nil {
		size += len(r.Refusal.Text)
	}
	return uint64(size)
}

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
	replied       replyList
	spare         spareExecutions
}

// session is the state of one client.
type session struct {
	id uint64
	window
}

// New returns the table of a log that has no session yet.
func New() *Table {
	return &Table{sessions: map[uint64]*list.Element{}, order: list.New()}
}

// WasUsed reports whether a session was ever opened.
func (t *Table) WasUsed() bool { return t.opened > 0 }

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

	hasReply  bool       // set by Finish, like first and reply
	execution *execution // of the command, in this entry or an earlier one
	released  *execution // the chain of those whose replies the client has
	bound     uint64     // the new maxReplyBytes; 0: unchanged
	first     Entry
	reply     Reply
}

// Reply returns the entry in which the command of a finished step was executed first, and the reply to it or nil.
func (s *Step) Reply() (Entry, *Reply) {
	if !s.hasReply {
		return s.first, nil
	}
	return s.first, &s.reply
}

// Open opens a session under an id that is higher than all before.
func (t *Table) Open(at Entry, id, maxSessions, maxReplyBytes uint64) Step {
	step := Step{Entry: at, bound: min(max(maxReplyBytes, 1), MaxReplyBytes)}
	for t.order.Len() > 0 && uint64(t.order.Len()) >= min(maxSessions, MaxSessions) {
		t.remove(&step, t.order.Front())
	}
	t.opened = id
	t.sessions[id] = t.order.PushBack(&session{id: id, acked: 1})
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
	step.released = s.release(uint64(len(s.slots)), step.released)
}

// Execute finds out whether a command was executed before.
func (t *Table) Execute(at Entry, c Command) Step {
	step := Step{Entry: at}
	s := t.use(c.Session)
	if s == nil {
		step.Status = Expired
		return step
	}
	step.released = s.acknowledge(c.FirstAwaited)
	switch e := s.find(c.Sequence); {
	case e != nil:
		step.execution = e
	case c.Sequence < s.acked:
		step.Status = Forgotten
	default:
		step.execution, step.Executes = t.spare.take(), true
		step.execution.Entry, step.execution.sequence = at, c.Sequence
		s.add(step.execution)
	}
	return step
}

// use makes a session the most recently used one, and returns it. It returns nil if there is no such session.
func (t *Table) use(id uint64) *session {
	element := t.order.Back()
	if element == nil || element.Value.(*session).id != id {
		if element = t.sessions[id]; element == nil {
			return nil
		}
		t.order.MoveToBack(element)
	}
	return element.Value.(*session)
}

// Finish ends a step. reply is the result of its command, or nil if that is unknown. It is ignored unless
// step.Executes is set.
func (t *Table) Finish(step *Step, reply *Reply) {
	for step.released != nil {
		e := step.released
		step.released = e.chain
		t.dropReply(e)
		t.spare.put(e)
	}
	if step.bound > 0 {
		t.maxReplyBytes = step.bound
	}
	if step.Executes && reply != nil {
		step.execution.reply = *reply
		t.keepReply(step.execution)
	}
	step.first = step.Entry
	if e := step.execution; e != nil {
		if step.first, step.reply, step.hasReply = e.Entry, e.reply, e.hasReply; !e.hasReply {
			step.Status = Dropped
		}
	}
	t.evictReplies()
}

// evictReplies drops the oldest replies while they exceed the bound.
func (t *Table) evictReplies() {
	for t.replyBytes > t.maxReplyBytes {
		t.dropReply(t.replied.oldest)
	}
}

// keepReply makes the reply of an execution the newest one.
func (t *Table) keepReply(e *execution) {
	e.hasReply = true
	t.replyBytes += e.reply.size()
	t.replied.push(e)
}

// dropReply drops the reply of an execution, if that is kept.
func (t *Table) dropReply(e *execution) {
	if e.hasReply {
		t.replyBytes -= e.reply.size()
		t.replied.remove(e)
		e.reply, e.hasReply = Reply{}, false
	}
}
