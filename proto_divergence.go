package raft

// divergence is what a node has learned about its own state from comparisons. It is part of [learned].
type divergence struct {
	at      Index  // the last entry at which the state differed from the majority's; 0 once it agrees
	version string // the ApplicationVersion that goes with at

	// isDoubted says that the state may or may not differ. The version has changed since at, or the
	// state comes from a suspect snapshot, or it has outlived the disk that had this record.
	isDoubted bool

	agreedAt Index // where the state agreed again; earlier snapshots are suspect
	voidUpTo Index // findings of others up to here are outdated, as after a change of the version
}

func (v *divergence) fields(c *codec) {
	number(c, &v.at)
	c.text(&v.version, maxNameBytes)
	c.flag(&v.isDoubted)
	number(c, &v.agreedAt)
	number(c, &v.voidUpTo)
}

// stateSum is the checksum of a member's state at a mark.
type stateSum struct {
	index   Index
	sum     uint64
	version string

	// The member's own record when it computed the checksum, see [divergence]. Others may have forgotten it.
	differedAt Index
	isDoubted  bool

	receiverDiffersAt Index // like Heartbeat.DiffersAt, for a follower whose leader has missed the finding
}

func (s *stateSum) fields(c *codec) {
	number(c, &s.index)
	number(c, &s.sum)
	c.text(&s.version, maxNameBytes)
	c.later()
	number(c, &s.differedAt)
	c.flag(&s.isDoubted)
	number(c, &s.receiverDiffersAt)
}

func (s stateSum) marshal() []byte {
	c := appending(nil, "checksum of a state")
	s.fields(&c)
	data, err := c.appended()
	if err != nil {
		panic(err) // the version was checked with the Config
	}
	return data
}

// unmarshal reads what marshal wrote, and ignores further fields.
func (s *stateSum) unmarshal(data []byte) error {
	c := reading(data, "checksum of a state")
	s.fields(&c)
	return c.done()
}
