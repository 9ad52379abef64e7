// Package budget divides memory, disk space and turns among users that do not know each other. No call blocks.
package budget

import "sync/atomic"

// Pool is a number of bytes that users borrow. One alone may hold half of it. Each byte that others hold lowers that by two
// thirds of a byte, so greedy users never hold more than three quarters. The last quarter is divided equally, and is the floor
// of each user. A user waits only for its own bytes.
type Pool struct {
	Size  int64
	used  atomic.Int64
	floor atomic.Int64
}

// SetUsers says how many users there may be.
func (p *Pool) SetUsers(users int) { p.floor.Store(p.Size / 4 / int64(max(1, users))) }

// Used returns how much is borrowed.
func (p *Pool) Used() int64 { return p.used.Load() }

// Loan is what one user has borrowed. Its owner synchronizes the calls. Without a Pool it has no limit.
type Loan struct {
	Pool  *Pool
	bytes int
}

// Limit returns how much the user may hold at present. There must be a pool.
func (l *Loan) Limit() int {
	p, others := l.Pool, l.Pool.Used()-int64(l.bytes)
	return int(max(p.floor.Load(), (p.Size-others*4/3)/2))
}

// Fits reports whether the user may borrow more. One that holds nothing may borrow any amount.
func (l *Loan) Fits(more int) bool { return l.Pool == nil || l.bytes == 0 || l.bytes+more <= l.Limit() }

// Set records how much the user holds.
func (l *Loan) Set(bytes int) {
	if l.Pool != nil && bytes != l.bytes {
		l.Pool.used.Add(int64(bytes - l.bytes))
		l.bytes = bytes
	}
}

// Add records that the user holds more, or less.
func (l *Loan) Add(bytes int) { l.Set(l.bytes + bytes) }

// End returns all bytes, and leaves the pool.
func (l *Loan) End() {
	l.Set(0)
	l.Pool = nil
}
