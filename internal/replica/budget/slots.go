package budget

import (
	"cmp"
	"container/list"
	"sync"
	"sync/atomic"
)

// Slots lets a number of users do something at once. The others wait in line.
type Slots struct {
	Size int
	// Parts, if not 0, keeps each kind of claims from shutting the other out. One of that many parts of the slots is
	// only for hurried claims, and they leave one of that many slots in a row to the others.
	Parts int

	mu             sync.Mutex // guards what follows
	withheld       int        // of Size, see [Slots.Adapt]
	taken, hurried int        // slots that are held, and by hurried claims
	urgent, others list.List  // the line, of claims
	passed         int        // hurried claims, since the last of the others got a slot
}

// Taken returns how many slots are held.
func (s *Slots) Taken() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.taken
}

// leastPart is the part of the slots that is never withheld.
const leastPart = 32

// Adapt withholds slots after a use for which the host was too slow, and otherwise gives one back.
func (s *Slots) Adapt(wasTooSlow bool) {
	s.mu.Lock()
	if wasTooSlow {
		s.withheld = min(s.withheld+2, s.Size-max(s.Parts, s.Size/leastPart))
	} else {
		s.withheld = max(s.withheld-1, 0)
	}
	s.serveAndUnlock()
}

// size is called with mu held.
func (s *Slots) size() int { return s.Size - s.withheld }

// Claim is one user's hold on a slot, or its place in line. Its owner synchronizes the calls.
type Claim struct {
	Slots *Slots
	Wake  func() // is called when the claim gets a slot; must not block

	place    *list.Element // in line; guarded by the mu of the slots
	isUrgent bool          // likewise
	isWanted bool
	isHeld   atomic.Bool
}

// IsHeld reports whether the claim has a slot.
func (c *Claim) IsHeld() bool { return c.isHeld.Load() }

// Want asks for a slot, or gives up the slot or the place in line.
func (c *Claim) Want(isWanted bool) {
	if isWanted == c.isWanted {
		return
	}
	s := c.Slots
	s.mu.Lock()
	wasUrgent := c.isUrgent
	c.isWanted, c.isUrgent = isWanted, false
	switch {
	case isWanted:
		c.place = s.others.PushBack(c)
	case c.isHeld.Swap(false):
		s.taken--
		if wasUrgent {
			s.hurried--
		}
	default:
		c.leaveLine()
	}
	s.serveAndUnlock()
}

// serveAndUnlock gives a free slot to a claim that waits. mu is held.
func (s *Slots) serveAndUnlock() {
	first := s.firstInLine()
	if first == nil || s.taken >= s.size() {
		s.mu.Unlock()
		return
	}
	next := first.Value.(*Claim)
	s.passed++
	if !next.isUrgent || s.others.Len() == 0 {
		s.passed = 0
	}
	next.leaveLine()
	next.isHeld.Store(true)
	s.taken++
	if next.isUrgent {
		s.hurried++
	}
	s.mu.Unlock()
	next.Wake()
}

// firstInLine returns the claim whose turn it is, or nil. mu is held.
func (s *Slots) firstInLine() *list.Element {
	urgent, other := s.urgent.Front(), s.others.Front()
	switch {
	case s.isRestReserved():
		return urgent
	case s.Parts > 0 && s.passed+1 >= s.Parts:
		return cmp.Or(other, urgent)
	default:
		return cmp.Or(urgent, other)
	}
}

func (c *Claim) leaveLine() {
	c.Slots.urgent.Remove(c.place) // a list ignores the elements of another
	c.Slots.others.Remove(c.place)
	c.place = nil
}

// Hurry moves a claim that waits ahead of those that were not hurried.
func (c *Claim) Hurry() {
	s := c.Slots
	s.mu.Lock()
	if c.place != nil && !c.isUrgent {
		c.leaveLine()
		c.place, c.isUrgent = s.urgent.PushBack(c), true
	}
	s.serveAndUnlock()
}

// Try takes a slot if one is free for its kind of claim, and reports whether the claim has one. It neither joins the line
// nor calls Wake.
func (c *Claim) Try(isUrgent bool) bool {
	s := c.Slots
	s.mu.Lock()
	defer s.mu.Unlock()
	if !c.isWanted && s.taken < s.size() && (isUrgent || !s.isRestReserved()) {
		c.isWanted, c.isUrgent = true, isUrgent
		c.isHeld.Store(true)
		s.taken++
		if isUrgent {
			s.hurried++
		}
	}
	return c.IsHeld()
}

// isRestReserved reports whether the free slots are only for hurried claims. mu is held.
func (s *Slots) isRestReserved() bool {
	return s.Parts > 0 && s.taken-s.hurried >= s.size()-s.size()/s.Parts
}
