package raft

import (
	"bytes"
	"slices"
)

// recoveredMark precedes the hard state of a node whose cluster was recovered. Version 0.1.0
// refuses to start with it. That version names sessions by their index alone, so it would not
// execute the same commands as the other members.
const recoveredMark = "\xc0" // nil in MessagePack

// appendHardState appends the hard state to dst, encoded like a message.
func appendHardState(h *HardState, dst []byte) ([]byte, error) {
	if h.Term >= termsPerHistory {
		dst = append(dst, recoveredMark...)
	}
	c := appending(dst, "HardState")
	h.fields(&c)
	return c.appended()
}

// unmarshalHardState reads what marshal wrote. It copies what it keeps.
func unmarshalHardState(h *HardState, data []byte) error {
	c := reading(append([]byte(nil), bytes.TrimPrefix(data, []byte(recoveredMark))...), "HardState")
	h.fields(&c)
	return c.done()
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

// hasOnlyWaited reports whether the node has waited to be added, and has never heard of a cluster. Its
// storage is as good as empty.
func hasOnlyWaited(h *HardState) bool {
	var l learned
	return h.Joined && h.Term == 0 && h.Fingerprint == [16]byte{} && l.unmarshal(h.Learned) == nil && len(l.met) == 0
}

// HardState holds the promises of a node (thesis §3.8: term and vote), and the identities of its
// disk, its cluster and the other members. It is always saved as a whole.
type HardState struct {
	ID          NodeID // the node that owns the storage
	Term        Term
	VotedFor    NodeID   // in Term; empty if nobody
	Incarnation uint64   // of this storage; never 0 once something was saved
	Fingerprint [16]byte // of the cluster
	Contacts    []Contact
	Joined      bool // the storage was first used by a node that waited to be added, see Config.Join
	// Version 0.1.0 did not have the next two fields, and a Storage may lose them. Then the node
	// waits for a leader, or refuses a second request for the same vote.
	Removed   bool   // the node has learned that this storage belongs to no member
	VotedDisk uint64 // the Incarnation of VotedFor
	// Learned is what else the node has found out, in an encoding of this package: which cluster it has
	// met, for example. If a Storage loses it, the node knows these facts only until it is restarted.
	Learned []byte
	// Configurations are the configuration in force, which is the last, and earlier ones that
	// entries or snapshots of this storage may still need. So the log need not be searched for
	// them. Configurations of entries that the log does not hold are not in force.
	Configurations []ConfigurationEntry
}

// Contact names the disk of another member, in the form of version 0.1.0. Only nodes of that
// version, and clusters that it founded, need it. Otherwise the configurations name the disks.
type Contact struct {
	ID          NodeID
	Incarnation uint64
}

// ConfigurationEntry is an entry of kind [EntryConfiguration].
type ConfigurationEntry struct {
	Index Index
	Data  []byte
}

func cloneHardState(h HardState) HardState {
	h.Contacts, h.Configurations = slices.Clone(h.Contacts), slices.Clone(h.Configurations)
	return h
}
