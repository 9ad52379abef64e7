package raft

// Divergence is what a node has learned about its own state from comparisons. It is part of [Learned].
type Divergence struct {
	At      Index  // the last entry at which the state differed from the majority's; 0 once it agrees
	Version string // the ApplicationVersion at that entry

	// IsUncertain says that the state may or may not differ. The version has changed since At, or the
	// state comes from a suspect snapshot, or it has outlived the incarnation that had this record.
	IsUncertain bool

	AgreedAt Index // where the state agreed again; earlier snapshots are suspect
	VoidUpTo Index // findings of others up to here are outdated, as after a change of the version
}

// StatesAreSplit is the reason for finding.Split.
const StatesAreSplit = "the members' states differ and no majority agrees"

// IsOpen reports whether the state differs or may differ.
func (v Divergence) IsOpen() bool { return v.At > 0 || v.IsUncertain }

func (v *Divergence) fields(c *codec) {
	number(c, &v.At)
	c.text(&v.Version, MaxNameBytes)
	c.flag(&v.IsUncertain)
	number(c, &v.AgreedAt)
	number(c, &v.VoidUpTo)
}

// StateChecksum is the checksum of a member's state at a mark.
type StateChecksum struct {
	Index   Index
	Sum     uint64
	Version string

	// The member's own record when it computed the checksum, see [Divergence]. Others may have forgotten it.
	DifferedAt  Index
	IsUncertain bool

	ReceiverDiffersAt Index // like Heartbeat.DiffersAt, for a follower whose leader has missed the finding
}

func (s *StateChecksum) fields(c *codec) {
	number(c, &s.Index)
	number(c, &s.Sum)
	c.text(&s.Version, MaxNameBytes)
	c.optionalFields()
	number(c, &s.DifferedAt)
	c.flag(&s.IsUncertain)
	number(c, &s.ReceiverDiffersAt)
}

// Marshal returns the payload of a ForwardChecksum.
func (s StateChecksum) Marshal() []byte {
	c := newEncoder(nil, "checksum of a state")
	s.fields(&c)
	data, err := c.finishEncoding()
	if err != nil {
		panic(err) // the version was checked with the Config
	}
	return data
}

// Unmarshal reads what Marshal wrote, and ignores further fields.
func (s *StateChecksum) Unmarshal(data []byte) error {
	c := newDecoder(data, "checksum of a state")
	s.fields(&c)
	return c.finishDecoding()
}
