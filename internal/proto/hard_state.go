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
type HardState struct {
	ID          NodeID    // the node that owns the storage
	Term        Term      // the latest term that the node has seen
	VotedFor    NodeID    // the candidate that it voted for in Term; empty if none
	Incarnation uint64    // the random number that identifies this storage; never 0 once something was saved
	Fingerprint [16]byte  // of the cluster, see Header
	Contacts    []Contact // the incarnations of other members; only an old cluster, whose log lacks them, needs them
	Joined      bool      // the storage was first used by a node that waited to be added

	// A Storage may lose the next two fields. Without Removed the node waits for a leader. Without VotedDisk it refuses a
	// second request for the same vote.
	Removed   bool   // the node has learned that this storage belongs to no member
	VotedDisk uint64 // the incarnation of VotedFor

	// Learned holds other facts, such as which cluster the node has met. Node.Found is safe only if a Storage keeps it.
	Learned []byte

	// Configurations ends with the configuration in force. Before it come those that entries or snapshots of this storage
	// may still need, so that the log need not be searched. A configuration whose entry the log does not hold is not in force.
	Configurations []ConfigurationEntry
}

// Contact names the incarnation of a member.
type Contact struct {
	ID          NodeID
	Incarnation uint64
}

// ConfigurationEntry is an entry of kind [EntryConfiguration].
type ConfigurationEntry struct {
	Index Index
	Data  []byte
}

// CloneHardState copies the lists of h. The copy shares Learned and the data of the configurations.
func CloneHardState(h HardState) HardState {
	h.Contacts, h.Configurations = slices.Clone(h.Contacts), slices.Clone(h.Configurations)
	return h
}
