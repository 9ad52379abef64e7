package part

import "time"

// Need is what the parts of a driver still wait for. It decides when the driver is advanced next, and whether its group may
// sleep. Each part adds its own.
type Need struct {
	Now      time.Duration
	Deadline time.Duration

	HasWork        bool // something is under way that the peers need not know of, so even a sleeper looks after it
	HasCallers     bool // their waits have bounds, which only a batch of steps checks
	NeedsFollowers bool // something waits for other members, so a leader does not sleep
	IsUnsettled    bool // the next heartbeat or its answer may differ from the last, so no member sleeps
}

// WakeAt asks for a batch of steps at a time, unless that is 0.
func (n *Need) WakeAt(at time.Duration) {
	if at > 0 {
		n.Deadline = min(n.Deadline, at)
	}
}

// WakeIfLater is WakeAt for a time that stays set after it has passed.
func (n *Need) WakeIfLater(at time.Duration) {
	if at > n.Now {
		n.WakeAt(at)
	}
}
