package session

import (
	"iter"
	"math/bits"
)

// Every member passes each command of a session through these containers. None of them allocates in a steady state.

// execution is a command that was executed.
type execution struct {
	Entry
	sequence uint64
	reply    Reply
	hasReply bool

	older, newer *execution // in a replyList
	chain        *execution // the next one that is released, or spare
}

// window holds the executions of a session by their sequence numbers.
type window struct {
	acked uint64       // the client has the replies below
	slots []*execution // a ring for the numbers from acked on; its length is 0 or a power of two, up to Window
	count int
}

func (w *window) slot(sequence uint64) **execution { return &w.slots[sequence&uint64(len(w.slots)-1)] }

// find returns the execution with a number, or nil.
func (w *window) find(sequence uint64) *execution {
	if sequence < w.acked || sequence-w.acked >= uint64(len(w.slots)) {
		return nil
	}
	return *w.slot(sequence)
}

// add adds an execution whose number is new, and less than Window above acked.
func (w *window) add(e *execution) {
	if distance := e.sequence - w.acked; distance >= uint64(len(w.slots)) {
		old := w.slots
		w.slots = make([]*execution, 1<<bits.Len64(distance))
		for _, kept := range old {
			if kept != nil {
				*w.slot(kept.sequence) = kept
			}
		}
	}
	*w.slot(e.sequence) = e
	w.count++
}

// all yields the executions by their numbers.
func (w *window) all() iter.Seq[*execution] {
	return func(yield func(*execution) bool) {
		for i := range uint64(len(w.slots)) {
			if e := *w.slot(w.acked + i); e != nil && !yield(e) {
				return
			}
		}
	}
}

// acknowledge removes what was executed below a sequence number, and returns it as a chain.
func (w *window) acknowledge(acked uint64) (released *execution) {
	if acked > w.acked {
		released = w.release(min(acked-w.acked, uint64(len(w.slots))), nil)
		w.acked = acked
	}
	return released
}

// release moves the executions among the first n numbers to the front of a chain.
func (w *window) release(n uint64, chain *execution) *execution {
	for i := range n {
		if slot := w.slot(w.acked + i); *slot != nil {
			(*slot).chain, chain = chain, *slot
			*slot = nil
			w.count--
		}
	}
	return chain
}

// replyList holds the executions whose replies are kept, in the order of the log.
type replyList struct{ oldest, newest *execution }

func (l *replyList) push(e *execution) {
	if e.older = l.newest; e.older == nil {
		l.oldest = e
	} else {
		e.older.newer = e
	}
	l.newest = e
}

func (l *replyList) remove(e *execution) {
	if e.older == nil {
		l.oldest = e.newer
	} else {
		e.older.newer = e.newer
	}
	if e.newer == nil {
		l.newest = e.older
	} else {
		e.newer.older = e.older
	}
	e.older, e.newer = nil, nil
}

// spareExecutions keeps released executions for the next commands.
type spareExecutions struct {
	chain *execution
	count int
}

// maxSpare is as many as one batch of commands needs. They take 384 KiB.
const maxSpare = 4096

// put takes an execution without a reply, to which nothing refers.
func (s *spareExecutions) put(e *execution) {
	if s.count < maxSpare {
		e.chain, s.chain = s.chain, e
		s.count++
	}
}

func (s *spareExecutions) take() *execution {
	e := s.chain
	if e == nil {
		return new(execution)
	}
	s.chain, e.chain = e.chain, nil
	s.count--
	return e
}
