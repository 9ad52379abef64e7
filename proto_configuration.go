package raft

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/raft/raft/internal/quorum"
	"github.com/raft/raft/internal/wire"
)

// MemberRole says how a member counts. The numbers are part of the protocol and of the disk format.
type MemberRole uint8

// The roles of members. A Learner receives everything, but counts for no majority (thesis §4.2.1).
// A member is Leaving during a joint phase that removes it. It was a voter, and still counts as one
// of the outgoing configuration (§4.3).
const (
	Voter   MemberRole = 1
	Learner MemberRole = 2
	Leaving MemberRole = 3
)

func (r MemberRole) String() string {
	switch r {
	case Voter:
		return "voter"
	case Learner:
		return "learner"
	case Leaving:
		return "leaving"
	default:
		return fmt.Sprintf("member role(%d)", uint8(r))
	}
}

// MarshalText returns the name of the role, so that it is readable in JSON.
func (r MemberRole) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText sets the role by its name.
func (r *MemberRole) UnmarshalText(text []byte) error {
	for role := Voter; role <= Leaving; role++ {
		if role.String() == string(text) {
			*r = role
			return nil
		}
	}
	return fmt.Errorf("raft: %q is not the role of a member", text)
}

// Member is a node that takes part in a cluster.
type Member struct {
	ID      NodeID     `json:"id"`
	Address string     `json:"address"`
	Role    MemberRole `json:"role,omitzero"`

	// Priority is how much the member is preferred as leader. Leadership moves to the voter of the
	// highest priority among those that can serve. The default is 0.
	Priority uint8 `json:"priority,omitempty"`

	// Metadata belongs to the application. All members return it in Status. It has at most 4 KiB.
	Metadata []byte `json:"metadata,omitempty"`
}

// ChangeKind says what a [MemberChange] does.
type ChangeKind uint8

// The kinds of changes.
const (
	ChangeAdd    ChangeKind = 1 // adds a new member
	ChangeUpdate ChangeKind = 2 // replaces a member by the given one: promotes it, demotes it, or changes its address
	ChangeRemove ChangeKind = 3 // removes a member; only the ID of Member counts
)

// The kinds of changes that callers of ChangeMembers cannot use.
const (
	changeVacate ChangeKind = 128 // removes a member that has lost its disk, and leaves the given vacancy
	changeIntent ChangeKind = 129 // leaves a member or a vacancy as it is, but for its intent or its first disk
)

// MemberChange is one of the changes that [Node.ChangeMembers] makes together.
type MemberChange struct {
	Kind   ChangeKind
	Member Member

	// Force makes a leader accept changes that it would refuse because too few of the voters that
	// it can reach would remain: no majority, or none after one more failure. It is enough to set
	// it in one of the changes that are made together.
	Force bool
}

// origin is what a configuration records about a member besides the fields of Member.
type origin struct {
	added Index  // the entry that added it; 0 for a founding member
	disk  uint64 // the incarnation of its storage; 0 if no leader has heard from it yet
}

// maxMetadataBytes bounds the metadata of a member.
const maxMetadataBytes = 4 << 10

// configuration is the members of the cluster, as an entry of the log lists them (thesis ch. 4).
type configuration struct {
	index    Index
	members  []Member // sorted by ID
	origins  map[NodeID]origin
	incoming []NodeID // the voters, sorted; in a joint phase, those of the new configuration
	outgoing []NodeID // in a joint phase, the voters of the old configuration, sorted; else empty
	founding uint64   // the number that the first leader drew; 0 if version 0.1.0 founded the cluster, or no node has led yet
	data     []byte   // the encoded form that it was decoded from

	// Members that were removed for their lost disks and are not added again yet, oldest first. They
	// count for nothing. The next leader learns from them what these members were.
	vacancies []Member

	intents     map[NodeID]intent // of members and vacancies
	lastRemoval Index             // the last entry by which an id lost its seat; 0: not known
	copiedAt    Index             // the last entry that a copy of a cluster has from the original; 0: it is no copy
}

// isJoint reports whether decisions need majorities of two configurations (§4.3).
func (c configuration) isJoint() bool { return len(c.outgoing) > 0 }

// isVoter reports whether id is a voter, in a joint phase of either half.
func (c configuration) isVoter(id NodeID) bool {
	return slices.Contains(c.incoming, id) || slices.Contains(c.outgoing, id)
}

// voters returns the number of voters, in a joint phase of both halves together.
func (c configuration) voters() int {
	n := len(c.incoming)
	for _, id := range c.outgoing {
		n += int(boolToUint(!slices.Contains(c.incoming, id)))
	}
	return n
}

// reached returns the largest value that a majority has reached, in a joint phase a majority of
// each half. Only voters are asked for a value.
func (c configuration) reached(value func(NodeID) uint64) uint64 {
	incoming, outgoing := make([]uint64, 0, 16), make([]uint64, 0, 16)
	for _, id := range c.incoming {
		incoming = append(incoming, value(id))
	}
	for _, id := range c.outgoing {
		outgoing = append(outgoing, value(id))
	}
	return quorum.ReachedByBoth(incoming, outgoing)
}

// String lists the members.
func (c configuration) String() string {
	var words []string
	for _, m := range c.members {
		words = append(words, fmt.Sprintf("%s (%s)", m.ID, m.Role))
	}
	if c.isJoint() {
		return "joint: " + strings.Join(words, ", ")
	}
	return strings.Join(words, ", ")
}

// quorumWords describes how many voters must agree.
func (c configuration) quorumWords() string {
	words := fmt.Sprintf("%d of %d voters", quorum.Majority(len(c.incoming)), len(c.incoming))
	if c.isJoint() {
		words += fmt.Sprintf(" and %d of the %d before", quorum.Majority(len(c.outgoing)), len(c.outgoing))
	}
	return words
}

func byID(a, b Member) int { return cmp.Compare(a.ID, b.ID) }

func (c configuration) member(id NodeID) (Member, bool) {
	i, ok := slices.BinarySearchFunc(c.members, Member{ID: id}, byID)
	if !ok {
		return Member{}, false
	}
	return c.members[i], true
}

// disk returns Header.Disk for requests to a member.
func (c configuration) disk(id NodeID) uint64 {
	from, known := c.origins[id]
	if known && from == (origin{}) {
		return anyFounder
	}
	return from.disk
}

// contacts returns the known disks of all members but self, in the form that version 0.1.0 stores.
func (c configuration) contacts(self NodeID) []Contact {
	var contacts []Contact
	for _, m := range c.members {
		if disk := c.origins[m.ID].disk; disk > 0 && disk != awaitedDisk && m.ID != self {
			contacts = append(contacts, Contact{m.ID, disk})
		}
	}
	return contacts
}

// kind returns the kind of its entry.
func (c configuration) kind() EntryKind {
	for _, m := range c.members {
		if strings.ContainsAny(string(m.ID), ":[]") {
			return EntryWideConfiguration
		}
	}
	return EntryConfiguration
}

// encode returns the data of a configuration entry,
//
//	[[[id, address, role, priority, metadata, added, disk, intent], ...], [outgoing id, ...], founding, [vacancy, ...], lastRemoval, copiedAt]
//
// without trailing fields that are zero or empty, also within a member. So equal members have equal
// bytes.
func (c configuration) encode() []byte {
	fields := 1
	switch {
	case c.copiedAt > 0:
		fields = 6
	case c.lastRemoval > 0:
		fields = 5
	case len(c.vacancies) > 0:
		fields = 4
	case c.founding > 0:
		fields = 3
	case c.isJoint():
		fields = 2
	}
	dst := wire.AppendArrayLen(nil, fields)
	dst = wire.AppendArrayLen(dst, len(c.members))
	for _, m := range c.members {
		dst = m.encode(dst, c.origins[m.ID], c.intents[m.ID])
	}
	if fields > 1 {
		dst = wire.AppendArrayLen(dst, len(c.outgoing))
		for _, id := range c.outgoing {
			dst = wire.AppendString(dst, string(id))
		}
	}
	if fields > 2 {
		dst = wire.AppendUint(dst, c.founding)
	}
	if fields > 3 {
		dst = wire.AppendArrayLen(dst, len(c.vacancies))
		for _, m := range c.vacancies {
			dst = m.encode(dst, origin{}, c.intents[m.ID])
		}
	}
	if fields > 4 {
		dst = wire.AppendUint(dst, uint64(c.lastRemoval))
	}
	if fields > 5 {
		dst = wire.AppendUint(dst, uint64(c.copiedAt))
	}
	return dst
}

func (m Member) encode(dst []byte, from origin, meant intent) []byte {
	fields := 3
	switch {
	case meant != intent{}:
		fields = 8
	case from.disk > 0:
		fields = 7
	case from.added > 0:
		fields = 6
	case len(m.Metadata) > 0:
		fields = 5
	case m.Priority > 0:
		fields = 4
	}
	dst = wire.AppendArrayLen(dst, fields)
	dst = wire.AppendString(dst, string(m.ID))
	dst = wire.AppendString(dst, m.Address)
	dst = wire.AppendUint(dst, uint64(m.Role))
	if fields > 3 {
		dst = wire.AppendUint(dst, uint64(m.Priority))
	}
	if fields > 4 {
		dst = wire.AppendBytes(dst, m.Metadata)
	}
	if fields > 5 {
		dst = wire.AppendUint(dst, uint64(from.added))
	}
	if fields > 6 {
		dst = wire.AppendUint(dst, from.disk)
	}
	if fields > 7 {
		dst = meant.encode(dst)
	}
	return dst
}

// decodeMember reads what Member.encode wrote, and records the intent. It ignores further fields.
func (c *configuration) decodeMember(r *wire.Reader) (Member, origin) {
	n := r.ArrayLen()
	m := Member{ID: NodeID(r.String(maxIDBytes)), Address: r.String(maxAddressBytes), Role: MemberRole(r.Uint())}
	if n > 3 {
		m.Priority = uint8(min(r.Uint(), math.MaxUint8))
	}
	if n > 4 {
		m.Metadata = r.Bytes()
	}
	if len(m.Metadata) == 0 {
		m.Metadata = nil
	}
	var from origin
	if n > 5 {
		from.added = Index(r.Uint())
	}
	if n > 6 {
		from.disk = r.Uint()
	}
	if n > 7 {
		c.intents[m.ID] = decodeIntent(r)
	}
	r.Skip(n - max(3, min(n, 8)))
	return m, from
}

// decodeConfiguration reads what encode wrote. It ignores further fields.
func decodeConfiguration(index Index, data []byte) (configuration, error) {
	c := configuration{index: index, data: data, origins: map[NodeID]origin{}, intents: map[NodeID]intent{}}
	r := wire.NewReader(data)
	fields := r.ArrayLen()
	for range r.ArrayLen() {
		m, from := c.decodeMember(&r)
		c.members = append(c.members, m)
		c.origins[m.ID] = from
		if m.Role == Voter {
			c.incoming = append(c.incoming, m.ID)
		}
	}
	if fields > 1 {
		for range r.ArrayLen() {
			c.outgoing = append(c.outgoing, NodeID(r.String(maxIDBytes)))
		}
	}
	if fields > 2 {
		c.founding = r.Uint()
	}
	if fields > 3 {
		for range r.ArrayLen() {
			m, _ := c.decodeMember(&r)
			c.vacancies = append(c.vacancies, m)
		}
	}
	if fields > 4 {
		c.lastRemoval = Index(r.Uint())
	}
	if fields > 5 {
		c.copiedAt = Index(r.Uint())
	}
	r.Skip(fields - max(1, min(fields, 6)))
	if r.Err() != nil {
		return configuration{}, fmt.Errorf("%w: configuration entry %d: %w", ErrInvalidMessage, index, r.Err())
	}
	if err := c.check(); err != nil {
		return configuration{}, fmt.Errorf("%w: configuration entry %d: %w", ErrInvalidMessage, index, err)
	}
	return c, nil
}

// check returns an error if the configuration is one that no leader enters.
func (c configuration) check() error {
	for _, m := range c.members {
		if !isValidID(m.ID) || m.Role < Voter || m.Role > Leaving || m.Role == Leaving && !slices.Contains(c.outgoing, m.ID) {
			return fmt.Errorf("member %q is a %s", m.ID, m.Role)
		}
	}
	switch {
	case len(c.incoming) == 0:
		return errors.New("it has no voters")
	case !areInOrder(c.members, byID) || !areInOrder(c.outgoing, cmp.Compare):
		return errors.New("its members are not in order")
	case slices.ContainsFunc(c.outgoing, func(id NodeID) bool { _, ok := c.member(id); return !ok }):
		return errors.New("a voter of the configuration that is left is no member")
	default:
		return nil
	}
}

// areInOrder reports whether each element is less than the next. This excludes duplicates, too: a
// voter that is listed twice would count twice.
func areInOrder[E any](list []E, compare func(a, b E) int) bool {
	for i := 1; i < len(list); i++ {
		if compare(list[i-1], list[i]) >= 0 {
			return false
		}
	}
	return true
}

// maxVacancies bounds the vacancies of a configuration. The oldest is dropped first.
const maxVacancies = 8

// maxConfigurationBytes bounds the size of a configuration. The hard state holds at most
// maxConfigurations of that size, see [core.forgetConfigurations], because a log accepts a hard
// state of at most 1 MiB.
const (
	maxConfigurationBytes = 160 << 10
	maxConfigurations     = 5
)

// mergeMember returns m with each field replaced that is set in other.
func mergeMember(m Member, other Member) Member {
	m.Address = cmp.Or(other.Address, m.Address)
	m.Role = cmp.Or(other.Role, m.Role)
	m.Priority = cmp.Or(other.Priority, m.Priority)
	if len(other.Metadata) > 0 {
		m.Metadata = other.Metadata
	}
	return m
}

// equalMembers reports whether two members are equal in all fields.
func equalMembers(m Member, other Member) bool {
	return m.ID == other.ID && m.Address == other.Address && m.Role == other.Role && m.Priority == other.Priority && bytes.Equal(m.Metadata, other.Metadata)
}

// vacancy returns the member that was removed for its lost disk, or the zero value.
func (c configuration) vacancy(id NodeID) Member {
	for _, m := range c.vacancies {
		if m.ID == id {
			return m
		}
	}
	return Member{}
}
