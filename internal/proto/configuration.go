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
// Package raft documents its fields.
type Member struct {
	ID       NodeID     `json:"id"`
	Address  string     `json:"address"`
	Role     MemberRole `json:"role,omitzero"`
	Priority uint8      `json:"priority,omitempty"`
	Metadata []byte     `json:"metadata,omitempty"`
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
	ChangeVacate ChangeKind = 128 // removes a member that has lost its disk, and leaves the given vacancy
	ChangeIntent ChangeKind = 129 // changes only the intent or the first disk of a member or a vacancy
)

// MemberChange is one of the changes that Node.ChangeMembers makes together.
// Package raft documents its fields.
type MemberChange struct {
	Kind   ChangeKind
	Member Member
	Force  bool
}

// Origin is what a configuration records about a member besides the fields of Member.
type Origin struct {
	Added Index  // the entry that added it; 0 for a founding member
	Disk  uint64 // the incarnation of its storage; 0 if no leader has heard from it yet
}

// MaxMetadataBytes bounds the metadata of a member.
const MaxMetadataBytes = 4 << 10

// Configuration is the members of the cluster, as an entry of the log lists them (thesis ch. 4).
type Configuration struct {
	Index    Index
	Members  []Member // sorted by ID
	Origins  map[NodeID]Origin
	Incoming []NodeID // the voters, sorted; in a joint phase, those of the new configuration
	Outgoing []NodeID // in a joint phase, the voters of the old configuration, sorted; else empty
	Founding uint64   // the number that the first leader drew; 0 if version 0.1.0 founded the cluster, or no node has led yet
	Data     []byte   // the encoded form that it was decoded from

	// Members that were removed for their lost disks and are not added again yet, oldest first. They
	// count for nothing. The next leader learns from them what these members were.
	Vacancies []Member

	Intents     map[NodeID]Intent // of members and vacancies
	LastRemoval Index             // the last entry that removed a slot; 0: not known
	CopiedAt    Index             // the last entry that a copy of a cluster has from the original; 0: it is no copy
}

// IsJoint reports whether decisions need majorities of two configurations (§4.3).
func (c Configuration) IsJoint() bool { return len(c.Outgoing) > 0 }

// IsVoter reports whether id is a voter, in a joint phase of either half.
func (c Configuration) IsVoter(id NodeID) bool {
	return slices.Contains(c.Incoming, id) || slices.Contains(c.Outgoing, id)
}

// Voters returns the number of voters, in a joint phase of both halves together.
func (c Configuration) Voters() int {
	n := len(c.Incoming)
	for _, id := range c.Outgoing {
		n += int(BoolToUint(!slices.Contains(c.Incoming, id)))
	}
	return n
}

// QuorumValue returns the largest value that a majority has reached, in a joint phase a majority of
// each half. Only voters are asked for a value.
func (c Configuration) QuorumValue(value func(NodeID) uint64) uint64 {
	incoming, outgoing := make([]uint64, 0, 16), make([]uint64, 0, 16)
	for _, id := range c.Incoming {
		incoming = append(incoming, value(id))
	}
	for _, id := range c.Outgoing {
		outgoing = append(outgoing, value(id))
	}
	return quorum.ReachedByBoth(incoming, outgoing)
}

// String lists the members.
func (c Configuration) String() string {
	var words []string
	for _, m := range c.Members {
		words = append(words, fmt.Sprintf("%s (%s)", m.ID, m.Role))
	}
	if c.IsJoint() {
		return "joint: " + strings.Join(words, ", ")
	}
	return strings.Join(words, ", ")
}

// DescribeQuorum describes how many voters must agree.
func (c Configuration) DescribeQuorum() string {
	words := fmt.Sprintf("%d of %d voters", quorum.Majority(len(c.Incoming)), len(c.Incoming))
	if c.IsJoint() {
		words += fmt.Sprintf(" and %d of the %d before", quorum.Majority(len(c.Outgoing)), len(c.Outgoing))
	}
	return words
}

// ByID orders members by their IDs.
func ByID(a, b Member) int { return cmp.Compare(a.ID, b.ID) }

// Member returns the member with an ID. Vacancies are not members.
func (c Configuration) Member(id NodeID) (Member, bool) {
	i, ok := slices.BinarySearchFunc(c.Members, Member{ID: id}, ByID)
	if !ok {
		return Member{}, false
	}
	return c.Members[i], true
}

// Disk returns Header.Disk for requests to a member.
func (c Configuration) Disk(id NodeID) uint64 {
	from, known := c.Origins[id]
	if known && from == (Origin{}) {
		return AnyFounder
	}
	return from.Disk
}

// Contacts returns the known disks of all members but self, in the form that version 0.1.0 stores.
func (c Configuration) Contacts(self NodeID) []Contact {
	var contacts []Contact
	for _, m := range c.Members {
		if disk := c.Origins[m.ID].Disk; disk > 0 && disk != AwaitedDisk && m.ID != self {
			contacts = append(contacts, Contact{m.ID, disk})
		}
	}
	return contacts
}

// Kind returns the kind of its entry.
func (c Configuration) Kind() EntryKind {
	for _, m := range c.Members {
		if strings.ContainsAny(string(m.ID), ":[]") {
			return EntryWideConfiguration
		}
	}
	return EntryConfiguration
}

// Encode returns the data of a configuration entry,
//
//	[[[id, address, role, priority, metadata, added, disk, intent], ...], [outgoing id, ...], founding, [vacancy, ...], LastRemoval, CopiedAt]
//
// without trailing fields that are zero or empty, also within a member. So equal members have equal
// bytes.
func (c Configuration) Encode() []byte {
	fields := 1
	switch {
	case c.CopiedAt > 0:
		fields = 6
	case c.LastRemoval > 0:
		fields = 5
	case len(c.Vacancies) > 0:
		fields = 4
	case c.Founding > 0:
		fields = 3
	case c.IsJoint():
		fields = 2
	}
	dst := wire.AppendArrayLen(nil, fields)
	dst = wire.AppendArrayLen(dst, len(c.Members))
	for _, m := range c.Members {
		dst = m.encode(dst, c.Origins[m.ID], c.Intents[m.ID])
	}
	if fields > 1 {
		dst = wire.AppendArrayLen(dst, len(c.Outgoing))
		for _, id := range c.Outgoing {
			dst = wire.AppendString(dst, string(id))
		}
	}
	if fields > 2 {
		dst = wire.AppendUint(dst, c.Founding)
	}
	if fields > 3 {
		dst = wire.AppendArrayLen(dst, len(c.Vacancies))
		for _, m := range c.Vacancies {
			dst = m.encode(dst, Origin{}, c.Intents[m.ID])
		}
	}
	if fields > 4 {
		dst = wire.AppendUint(dst, uint64(c.LastRemoval))
	}
	if fields > 5 {
		dst = wire.AppendUint(dst, uint64(c.CopiedAt))
	}
	return dst
}

func (m Member) encode(dst []byte, from Origin, intent Intent) []byte {
	fields := 3
	switch {
	case intent != Intent{}:
		fields = 8
	case from.Disk > 0:
		fields = 7
	case from.Added > 0:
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
		dst = wire.AppendUint(dst, uint64(from.Added))
	}
	if fields > 6 {
		dst = wire.AppendUint(dst, from.Disk)
	}
	if fields > 7 {
		dst = intent.encode(dst)
	}
	return dst
}

// decodeMember reads what Member.encode wrote, and records the intent. It ignores further fields.
func (c *Configuration) decodeMember(r *wire.Reader) (Member, Origin) {
	n := r.ArrayLen()
	m := Member{ID: NodeID(r.String(MaxIDBytes)), Address: r.String(MaxAddressBytes), Role: MemberRole(r.Uint())}
	if n > 3 {
		m.Priority = uint8(min(r.Uint(), math.MaxUint8))
	}
	if n > 4 {
		m.Metadata = r.Bytes()
	}
	if len(m.Metadata) == 0 {
		m.Metadata = nil
	}
	var from Origin
	if n > 5 {
		from.Added = Index(r.Uint())
	}
	if n > 6 {
		from.Disk = r.Uint()
	}
	if n > 7 {
		c.Intents[m.ID] = decodeIntent(r)
	}
	r.Skip(n - max(3, min(n, 8)))
	return m, from
}

// DecodeConfiguration reads what Encode wrote. It ignores further fields.
func DecodeConfiguration(index Index, data []byte) (Configuration, error) {
	c := Configuration{Index: index, Data: data, Origins: map[NodeID]Origin{}, Intents: map[NodeID]Intent{}}
	r := wire.NewReader(data)
	fields := r.ArrayLen()
	for range r.ArrayLen() {
		m, from := c.decodeMember(&r)
		c.Members = append(c.Members, m)
		c.Origins[m.ID] = from
		if m.Role == Voter {
			c.Incoming = append(c.Incoming, m.ID)
		}
	}
	if fields > 1 {
		for range r.ArrayLen() {
			c.Outgoing = append(c.Outgoing, NodeID(r.String(MaxIDBytes)))
		}
	}
	if fields > 2 {
		c.Founding = r.Uint()
	}
	if fields > 3 {
		for range r.ArrayLen() {
			m, _ := c.decodeMember(&r)
			c.Vacancies = append(c.Vacancies, m)
		}
	}
	if fields > 4 {
		c.LastRemoval = Index(r.Uint())
	}
	if fields > 5 {
		c.CopiedAt = Index(r.Uint())
	}
	r.Skip(fields - max(1, min(fields, 6)))
	if r.Err() != nil {
		return Configuration{}, fmt.Errorf("%w: configuration entry %d: %w", ErrInvalidMessage, index, r.Err())
	}
	if err := c.check(); err != nil {
		return Configuration{}, fmt.Errorf("%w: configuration entry %d: %w", ErrInvalidMessage, index, err)
	}
	return c, nil
}

// check returns an error for a configuration that no leader would append.
func (c Configuration) check() error {
	for _, m := range c.Members {
		if !IsValidID(m.ID) || m.Role < Voter || m.Role > Leaving || m.Role == Leaving && !slices.Contains(c.Outgoing, m.ID) {
			return fmt.Errorf("member %q is a %s", m.ID, m.Role)
		}
	}
	switch {
	case len(c.Incoming) == 0:
		return errors.New("it has no voters")
	case !areInOrder(c.Members, ByID) || !areInOrder(c.Outgoing, cmp.Compare):
		return errors.New("its members are not in order")
	case slices.ContainsFunc(c.Outgoing, func(id NodeID) bool { _, ok := c.Member(id); return !ok }):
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

// MaxVacancies bounds the vacancies of a configuration. The oldest is dropped first.
const MaxVacancies = 8

// MaxConfigurationBytes bounds the size of a configuration. The hard state holds at most
// MaxConfigurations of that size, because a log accepts a hard state of at most 1 MiB.
const (
	MaxConfigurationBytes = 160 << 10
	MaxConfigurations     = 5
)

// MergeMember returns m, overridden by the fields that are set in other.
func MergeMember(m Member, other Member) Member {
	m.Address = cmp.Or(other.Address, m.Address)
	m.Role = cmp.Or(other.Role, m.Role)
	m.Priority = cmp.Or(other.Priority, m.Priority)
	if len(other.Metadata) > 0 {
		m.Metadata = other.Metadata
	}
	return m
}

// EqualMembers reports whether two members are equal in all fields.
func EqualMembers(m Member, other Member) bool {
	return m.ID == other.ID && m.Address == other.Address && m.Role == other.Role && m.Priority == other.Priority && bytes.Equal(m.Metadata, other.Metadata)
}

// Vacancy returns the member that was removed for its lost disk, or the zero value.
func (c Configuration) Vacancy(id NodeID) Member {
	for _, m := range c.Vacancies {
		if m.ID == id {
			return m
		}
	}
	return Member{}
}
