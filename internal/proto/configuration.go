package raft

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"unique"

	"github.com/raft/raft/internal/proto/quorum"
	"github.com/raft/raft/internal/wire"
)

// Origin is what a configuration records about a member besides the fields of Member.
type Origin struct {
	Added       Index  // the entry that added it; 0 for an initial member
	Incarnation uint64 // the incarnation of its storage; 0 if no leader has heard from it yet
}

// Configuration is the members of the cluster, as an entry of the log lists them (thesis ch. 4).
type Configuration struct {
	Index    Index
	Members  []Member // sorted by ID
	Origins  map[NodeID]Origin
	Incoming []NodeID // the voters, sorted; in a joint phase, those of the new configuration
	Outgoing []NodeID // in a joint phase, the voters of the old configuration, sorted; else empty
	Founding uint64   // the number that the first leader drew; 0 in an old cluster, or if no node has led yet
	Data     []byte   // the encoded form that it was decoded from

	// Members that were removed for their lost disks and are not added again yet, oldest first. They
	// count for nothing. The next leader learns from them what these members were.
	Vacancies []Member

	Intents     map[NodeID]Intent // of members and vacancies
	LastRemoval Index             // the last entry that removed a slot; 0: not known
	CopiedAt    Index             // the last entry that a copy of a cluster has from the original; 0: it is no copy
	Restore     Restore
	Gap         Gap
	TaggedFrom  Index // the sessions that are opened after this entry have tagged names, see [SessionNames]; 0: none
}

// IsJoint reports whether decisions need majorities of two configurations (§4.3).
func (c Configuration) IsJoint() bool { return len(c.Outgoing) > 0 }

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
		duty := m.Role.String()
		if m.Witness {
			duty += ", witness"
		}
		words = append(words, fmt.Sprintf("%s (%s)", m.ID, duty))
	}
	switch members := strings.Join(words, ", "); {
	case c.IsJoint():
		return "joint: " + members
	case c.Restore.IsDecided():
		return fmt.Sprintf("%s; a backup is restored as entry %d", members, c.Restore.To.Index)
	case c.Restore.IsUnderWay():
		return members + "; a backup follows"
	default:
		return members
	}
}

// DescribeQuorum describes how many voters must agree.
func (c Configuration) DescribeQuorum() string {
	words := fmt.Sprintf("%d of %d voters", quorum.Majority(len(c.Incoming)), len(c.Incoming))
	if c.IsJoint() {
		words += fmt.Sprintf(" and %d of the %d before", quorum.Majority(len(c.Outgoing)), len(c.Outgoing))
	}
	return words
}

// Member returns the member with an ID. Vacancies are not members.
func (c Configuration) Member(id NodeID) (Member, bool) {
	i, ok := slices.BinarySearchFunc(c.Members, Member{ID: id}, ByID)
	if !ok {
		return Member{}, false
	}
	return c.Members[i], true
}

// Incarnation returns Header.Disk for requests to a member.
func (c Configuration) Incarnation(id NodeID) uint64 {
	from, known := c.Origins[id]
	if known && from == (Origin{}) {
		return AnyInitialMember
	}
	return from.Incarnation
}

// Contacts returns the known incarnations of all members but self, as HardState.Contacts has them.
func (c Configuration) Contacts(self NodeID) []Contact {
	var contacts []Contact
	for _, m := range c.Members {
		if incarnation := c.Origins[m.ID].Incarnation; incarnation > 0 && incarnation != AwaitedIncarnation && m.ID != self {
			contacts = append(contacts, Contact{m.ID, incarnation})
		}
	}
	return contacts
}

// Kind returns the kind of its entry.
func (c Configuration) Kind() EntryKind {
	if c.Witness() != "" {
		return EntryWitnessConfiguration
	}
	for _, m := range c.Members {
		if strings.ContainsAny(string(m.ID), ":[]") {
			return EntryWideConfiguration
		}
	}
	return EntryConfiguration
}

// Encode returns the data of a configuration entry,
//
//	[[[id, address, role, priority, metadata, added, incarnation, intent], ...], [outgoing id, ...], Founding, [vacancy, ...],
//	 LastRemoval, CopiedAt, Restore.From, Restore.To.Index, Restore.To.Term, Gap.After.Index, Gap.After.Term, Gap.Since, Gap.EndsSessions,
//	 TaggedFrom]
//
// without trailing fields that are zero or empty, also within a member. So equal members have equal
// bytes. A decided restore ends the gap, because the state of a backup may have any index.
func (c Configuration) Encode() []byte {
	if c.Restore.To != (EntryID{}) {
		c.Gap = Gap{}
	}
	fields := 1
	switch {
	case c.TaggedFrom > 0:
		fields = 14
	case c.Gap != Gap{}:
		fields = 13
	case c.Restore != Restore{}:
		fields = 9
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
	dst := wire.AppendArrayLen(make([]byte, 0, 128), fields) // enough for three usual members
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
	if r := c.Restore; fields > 6 {
		dst = wire.AppendUint(wire.AppendUint(wire.AppendUint(dst, uint64(r.From)), uint64(r.To.Index)), uint64(r.To.Term))
	}
	if g := c.Gap; fields > 9 {
		dst = wire.AppendUint(wire.AppendUint(wire.AppendUint(dst, uint64(g.After.Index)), uint64(g.After.Term)), uint64(g.Since))
		dst = wire.AppendBool(dst, g.EndsSessions)
	}
	if fields > 13 {
		dst = wire.AppendUint(dst, uint64(c.TaggedFrom))
	}
	return dst
}

// witnessRoles is added to the role of a witness. Earlier releases refuse such roles, and would skip a further field.
const witnessRoles = 3

func (m Member) encode(dst []byte, from Origin, intent Intent) []byte {
	fields := 3
	switch {
	case intent != Intent{}:
		fields = 8
	case from.Incarnation > 0:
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
	dst = wire.AppendUint(dst, uint64(m.Role)+witnessRoles*BoolToUint(m.Witness))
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
		dst = wire.AppendUint(dst, from.Incarnation)
	}
	if fields > 7 {
		dst = intent.encode(dst)
	}
	return dst
}

// decodeMember reads what Member.encode wrote, and records the intent. It ignores further fields.
func (c *Configuration) decodeMember(r *wire.Reader) (Member, Origin) {
	n := r.ArrayLen()
	id := unique.Make(r.String(MaxIDBytes)).Value() // the groups of a host then compare the same few bytes
	m := Member{ID: NodeID(id), Address: r.String(MaxAddressBytes), Role: MemberRole(r.Uint())}
	if m.Role > witnessRoles && m.Role <= Leaving+witnessRoles {
		m.Role, m.Witness = m.Role-witnessRoles, true
	}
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
		from.Incarnation = r.Uint()
	}
	if n > 7 {
		c.Intents[m.ID] = decodeIntent(r)
	}
	r.Skip(n - max(3, min(n, 8)))
	return m, from
}

// DecodeConfiguration reads what Encode wrote. It ignores further fields. index is 0 if it is not known.
func DecodeConfiguration(index Index, data []byte) (Configuration, error) {
	c := Configuration{Index: index, Data: data, Origins: map[NodeID]Origin{}, Intents: map[NodeID]Intent{}}
	r := wire.NewReader(data)
	fields := r.ArrayLen()
	members := r.ArrayLen()
	c.Members, c.Incoming = slices.Grow(c.Members, min(members, MaxContacts)), slices.Grow(c.Incoming, min(members, MaxContacts))
	for range members {
		m, from := c.decodeMember(&r)
		c.Members = append(c.Members, m)
		c.Origins[m.ID] = from
		if Votes(m.Role) {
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
	known := max(1, min(fields, 6))
	if fields >= 9 {
		c.Restore, known = Restore{From: Index(r.Uint()), To: EntryID{Index: Index(r.Uint()), Term: Term(r.Uint())}}, 9
	}
	if fields >= 13 {
		c.Gap, known = Gap{After: EntryID{Index: Index(r.Uint()), Term: Term(r.Uint())}, Since: Index(r.Uint()), EndsSessions: r.Bool()}, 13
	}
	if fields >= 14 {
		c.TaggedFrom, known = Index(r.Uint()), 14
	}
	r.Skip(fields - known)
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
	case c.Index > 0 && c.Restore.From > c.Index || c.Restore.IsDecided() && (c.Restore.To.Index <= c.Index || c.Restore.To.Term > MaxTerm):
		return errors.New("its restore is out of order")
	case c.Gap.After.Index > MaxRestoredIndex:
		return errors.New("its gap lies outside the indexes")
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

// Vacancy returns the member that was removed for its lost disk, or the zero value.
func (c Configuration) Vacancy(id NodeID) Member {
	for _, m := range c.Vacancies {
		if m.ID == id {
			return m
		}
	}
	return Member{}
}

// MemberIncarnations lists the members with their incarnations, for a node that may lack the log.
func (c Configuration) MemberIncarnations() []Contact {
	incarnations := make([]Contact, len(c.Members))
	for i, m := range c.Members {
		incarnations[i] = Contact{m.ID, c.Incarnation(m.ID)}
	}
	return incarnations
}

// FindIncarnation returns the incarnation that a list names for an id.
func FindIncarnation(contacts []Contact, id NodeID) (incarnation uint64, isListed bool) {
	if i := slices.IndexFunc(contacts, func(c Contact) bool { return c.ID == id }); i >= 0 {
		return contacts[i].Incarnation, true
	}
	return 0, false
}
