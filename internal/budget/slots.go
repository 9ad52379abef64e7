package budget

import (
	"slices"
	"sync"
	"sync/atomic"
)

// Slots lets a number of users do something at once. The others wait in line.
type Slots struct {
	Size int

	mu    sync.Mutex // guards what follows
	taken int
	line  []*Claim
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
	c.isWanted = isWanted
	s := c.Slots
	s.mu.Lock()
	switch {
	case isWanted:
		s.line = append(s.line, c)
	case c.isHeld.Swap(false):
		s.taken--
	default:
		s.line = slices.DeleteFunc(s.line, func(other *Claim) bool { return other == c })
	}
	var next *Claim
	if s.taken < s.Size && len(s.line) > 0 {
		next, s.line[0], s.line = s.line[0], nil, s.line[1:]
		next.isHeld.Store(true)
		s.taken++
	}
	s.mu.Unlock()
	if next != nil {
		next.Wake()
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
