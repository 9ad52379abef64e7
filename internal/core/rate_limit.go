package core

import (
	"time"
)

// rateLimit limits the rate at which a follower that lags far behind is brought up to date, because this
// shares disks, links and processors with the writes that clients wait for.
//
// When entries are sent, the growth of the log does not count against the rate. So a follower comes
// nearer at the full rate, however fast the log grows.
type rateLimit struct {
	at     time.Duration
	credit int64  // bytes that could have been sent by then and were not; negative if more were sent
	grown  uint64 // size of all entries that the log had been given by then
}

// due returns when more may be sent at rate bytes per second. grown is the size of all entries that
// the log was given so far.
func (p *rateLimit) due(grown uint64, rate int) time.Duration {
	short := -float64(p.credit) - float64(grown-p.grown)
	return p.at + time.Duration(max(0, short)/float64(rate)*float64(time.Second))
}

// spend records that bytes are sent. Of the unused allowance from before, at most saved bytes are
// kept.
func (p *rateLimit) spend(now time.Duration, bytes int, grown uint64, rate, saved int) {
	earned := (now-p.at).Seconds()*float64(rate) + float64(grown-p.grown)
	p.credit = int64(min(float64(saved), float64(p.credit)+earned)) - int64(bytes)
	p.at, p.grown = now, grown
}
