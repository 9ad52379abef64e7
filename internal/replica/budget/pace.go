package budget

import (
	"sync"
	"time"
)

// Pace spreads out writes that can wait, so that they take a small part of a disk that others need. They have their
// turns at a fixed rate, and a turn lapses while the disk rests from the writes before.
type Pace struct {
	mu       sync.Mutex // guards what follows
	next     time.Duration
	restedAt time.Duration
	spentAt  time.Duration // when the last write ended
}

const (
	turnsPerTimeout, burstTurns = 16, 128
	restFactor                  = 8 // a write and its rest take this many times as long as the write
	maxRestTimeouts             = 8 // so a stall of the disk postpones nothing for long
)

// Join returns the time of a first turn, which may have passed. timeout is the election timeout.
func (p *Pace) Join(now, timeout time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.draw(now, timeout) - burstTurns*(timeout/turnsPerTimeout)
}

// Take returns now if a turn may be used, and otherwise the time of the next one.
func (p *Pace) Take(now, timeout time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.restedAt <= now+timeout {
		return now
	}
	return p.draw(p.restedAt, timeout)
}

// Spend records a write. The time that it has shared with an earlier one counts once.
func (p *Pace) Spend(began, ended, timeout time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	began, p.spentAt = min(max(began, p.spentAt), ended), ended
	p.restedAt = min(max(p.restedAt, began)+restFactor*(ended-began), ended+maxRestTimeouts*timeout)
}

func (p *Pace) draw(earliest, timeout time.Duration) time.Duration {
	at := max(earliest, p.next)
	p.next = at + timeout/turnsPerTimeout
	return at
}
