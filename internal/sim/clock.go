package sim

import "time"

// Clock is the time of a node. Like the monotonic clock of a machine that is paused and resumed, it never goes
// back, but it may drift, stand still or leap forward.
type Clock struct {
	Bound Bound // on its faults

	world    *World
	rate     float64
	held     bool
	at       time.Duration // of the world
	local    time.Duration // at that time
	nextLeap time.Duration // until then it does not leap again
	strayed  bool
}

// Bound limits the faults of a clock that others rely on. The clock drifts by at most Rate, leaps by at most Leap
// and at most once in Rest, and never stands still. The zero value bounds nothing.
type Bound struct {
	Rate       float64
	Leap, Rest time.Duration
}

// NewClock returns a clock that shows a time and runs at a rate.
func (w *World) NewClock(local time.Duration, rate float64) *Clock {
	return &Clock{world: w, rate: rate, at: w.now, local: local}
}

// Now returns what the clock shows.
func (c *Clock) Now() time.Duration {
	if c.held {
		return c.local
	}
	return c.local + time.Duration(float64(c.world.now-c.at)*c.rate)
}

func (c *Clock) rebase() { c.local, c.at = c.Now(), c.world.now }

// SetRate changes how fast the clock runs.
func (c *Clock) SetRate(rate float64) {
	c.rebase()
	c.rate = rate
}

// Hold stops or resumes the clock.
func (c *Clock) Hold(held bool) {
	c.rebase()
	c.held = held
}

// Leap moves the clock forward.
func (c *Clock) Leap(d time.Duration) {
	c.rebase()
	c.local += d
}

// HasStrayed reports whether the clock has had a fault without a bound.
func (c *Clock) HasStrayed() bool { return c.strayed }

// Faults, each at a level from 0 to 1.

func (c *Clock) drift(level float64) {
	if c.Bound == (Bound{}) {
		c.SetRate(0.5 + 1.5*level)
		c.strayed = true
	} else {
		c.SetRate(1 + c.Bound.Rate*(2*level-1))
	}
}

func (c *Clock) leap(level float64) {
	most := 5 * time.Second
	if c.Bound != (Bound{}) {
		most = c.Bound.Leap
	}
	if c.world.now >= c.nextLeap {
		c.Leap(time.Duration(level * float64(most)))
		c.nextLeap, c.strayed = c.world.now+c.Bound.Rest, c.strayed || c.Bound == Bound{}
	}
}

func (c *Clock) pause(held bool) {
	if c.Bound == (Bound{}) {
		c.Hold(held)
		c.strayed = true
	}
}

// Until returns the time of the world that passes until the clock shows local, at its current rate.
func (c *Clock) Until(local time.Duration) time.Duration {
	left := local - c.Now()
	if left <= 0 {
		return 0
	}
	if c.held {
		return time.Hour
	}
	return time.Duration(float64(left)/c.rate) + 1
}
