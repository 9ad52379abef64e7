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
