package budget

import (
	"cmp"
	"container/list"
	"sync"
	"sync/atomic"
)

// Slots lets a number of users do something at once. The others wait in line.
type Slots struct {
	Size      int
	MaxPassed int // how many hurried claims in a row may pass the others; 0: any number

	mu             sync.Mutex // guards what follows
	taken          int
	urgent, others list.List // the line, of claims
	passed         int       // hurried claims, since the last of the others got a slot
}

// Taken returns how many slots are held.
func (s *Slots) Taken() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.taken
}

// Claim is one user's hold on a slot, or its place in line. Its owner synchronizes the calls.
type Claim struct {
	Slots *Slots
	Wake  func() // is called when the claim gets a slot; must not block

	place    *list.Element // in line; guarded by the mu of the slots
	isUrgent bool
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
	c.isWanted, c.isUrgent = isWanted, false
	s := c.Slots
	s.mu.Lock()
	switch {
	case isWanted:
		c.place = s.others.PushBack(c)
	case c.isHeld.Swap(false):
		s.taken--
	default:
		c.leaveLine()
	}
	next := s.serveNext()
	s.mu.Unlock()
	if next != nil {
		next.Wake()
	}
}

// serveNext gives a free slot to a claim that waits, and returns that, or nil. mu is held.
func (s *Slots) serveNext() *Claim {
	first := cmp.Or(s.urgent.Front(), s.others.Front())
	if first == nil || s.taken >= s.Size {
		return nil
	}
	if s.MaxPassed > 0 && s.passed >= s.MaxPassed {
		first = cmp.Or(s.others.Front(), first)
	}
	next := first.Value.(*Claim)
	if s.passed++; !next.isUrgent || s.others.Len() == 0 {
		s.passed = 0
	}
	next.leaveLine()
	next.isHeld.Store(true)
	s.taken++
	return next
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
	defer s.mu.Unlock()
	if c.place != nil && !c.isUrgent {
		c.leaveLine()
		c.place, c.isUrgent = s.urgent.PushBack(c), true
	}
}

// Try takes a slot if one is free, and reports whether the claim has one. It neither joins the line nor calls Wake.
func (c *Claim) Try() bool {
	s := c.Slots
	s.mu.Lock()
	defer s.mu.Unlock()
	if !c.isWanted && s.taken < s.Size { // so the line is empty
		c.isWanted = true
		c.isHeld.Store(true)
		s.taken++
	}
	return c.IsHeld()
}
