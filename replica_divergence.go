package raft

// inherited returns what the disk that follows a repair must know about the state machine. If that has
// kept its state, the finding about it still holds. If the damaged disk could not be read, there may
// have been a finding.
func (r *replica) inherited() learned {
	switch last := r.divergence; {
	case !r.keepsState():
		return learned{}
	case last == nil:
		return learned{divergence: divergence{isDoubted: r.settings.driver.checksums != noChecksums}}
	default:
		return learned{divergence: *last}
	}
}

// resumeDivergence returns an error if the record of a new core forbids the start. The replica keeps
// the record, because the rest of the start may find damage.
func (r *replica) resumeDivergence(c *core) error {
	err := c.resumeDivergence(r.settings.driver)
	r.keepDivergence(c)
	return err
}

// keepDivergence copies the record of a core for the next disk.
func (r *replica) keepDivergence(c *core) {
	v := c.divergence()
	r.divergence = &v
}

// keepsState reports whether the state machine outlives a damaged disk.
func (r *replica) keepsState() bool { return r.survived > 0 || r.machine.isDurable() }
