package raft

import (
	"bytes"
	"slices"
)

// AppendHardState appends the hard state to dst, encoded like a message.
func AppendHardState(h *HardState, dst []byte) ([]byte, error) {
	if IsOfWitness(h) {
		dst = append(dst, witnessMark...)
	}
	c := newEncoder(dst, "HardState")
	h.fields(&c)
	return c.finishEncoding()
}

// UnmarshalHardState reads what AppendHardState wrote. It copies what it keeps.
func UnmarshalHardState(h *HardState, data []byte) error {
	data = bytes.TrimPrefix(data, []byte(witnessMark))
	c := newDecoder(append([]byte(nil), withoutRecoveredMark(data)...), "HardState")
	h.fields(&c)
	return c.finishDecoding()
}

func (h *HardState) fields(c *codec) {
	c.member(&h.ID)
	number(c, &h.Term)
	c.node(&h.VotedFor)
	number(c, &h.Incarnation)
	c.fingerprint(&h.Fingerprint)
	c.contacts(&h.Contacts)
	// The last configuration comes first, then earlier ones, which most nodes do not have.
	var present ConfigurationEntry
	var earlier []ConfigurationEntry
	if n := len(h.Configurations); n > 0 {
		present, earlier = h.Configurations[n-1], h.Configurations[:n-1]
	}
	number(c, &present.Index)
	c.bytes(&present.Data)
	// A later field is written if it or one after it is set.
	isSet := []bool{len(earlier) > 0, h.Joined, h.Removed, h.VotedDisk > 0, false, len(h.Learned) > 0}
	has := func(field int) bool { return slices.Contains(isSet[field:], true) || c.reading && c.left > 0 }
	if has(0) {
		c.configurations(&earlier)
	}
	if has(1) {
		c.flag(&h.Joined)
	}
	if has(2) {
		c.flag(&h.Removed)
	}
	if has(3) {
		number(c, &h.VotedDisk)
	}
	if has(4) {
		c.flag(new(bool)) // not used
	}
	if has(5) {
		c.bytes(&h.Learned)
	}
	if c.reading && present.Index > 0 {
		h.Configurations = append(earlier, present)
	}
}

// HardState holds the promises of a node (thesis §3.8).
// The root package documents its fields.
type HardState struct {
	ID             NodeID
	Term           Term
	VotedFor       NodeID
	Incarnation    uint64
	Fingerprint    [16]byte
	Contacts       []Contact
	Joined         bool
	Removed        bool
	VotedDisk      uint64
	Learned        []byte
	Configurations []ConfigurationEntry
}

// Contact names the incarnation of a member.
// The root package documents its fields.
type Contact struct {
	ID          NodeID
	Incarnation uint64
}

// ConfigurationEntry is an entry of kind [EntryConfiguration].
// The root package documents its fields.
type ConfigurationEntry struct {
	Index Index
	Data  []byte
}

// CloneHardState copies the lists of h. The copy shares Learned and the data of the configurations.
func CloneHardState(h HardState) HardState {
	h.Contacts, h.Configurations = slices.Clone(h.Contacts), slices.Clone(h.Configurations)
	return h
}
