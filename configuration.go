package raft

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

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
		if disk := c.origins[m.ID].disk; disk > 0 && m.ID != self {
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
//	[[[id, address, role, priority, metadata, added, disk], ...], [outgoing id, ...], founding, [vacancy, ...]]
//
// without trailing fields that are zero or empty, also within a member. So equal members have equal
// bytes.
func (c configuration) encode() []byte {
	fields := 1
	switch {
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
		dst = m.encode(dst, c.origins[m.ID])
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
			dst = m.encode(dst, origin{})
		}
	}
	return dst
}

func (m Member) encode(dst []byte, from origin) []byte {
	fields := 3
	switch {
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
	return dst
}

// decodeMember reads what Member.encode wrote. It ignores further fields.
func decodeMember(r *wire.Reader) (Member, origin) {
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
	r.Skip(n - max(3, min(n, 7)))
	return m, from
}

// decodeConfiguration reads what encode wrote. It ignores further fields.
func decodeConfiguration(index Index, data []byte) (configuration, error) {
	c := configuration{index: index, data: data, origins: map[NodeID]origin{}}
	r := wire.NewReader(data)
	fields := r.ArrayLen()
	for range r.ArrayLen() {
		m, from := decodeMember(&r)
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
			m, _ := decodeMember(&r)
			c.vacancies = append(c.vacancies, m)
		}
	}
	r.Skip(fields - max(1, min(fields, 4)))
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
		if !m.ID.valid() || m.Role < Voter || m.Role > Leaving || m.Role == Leaving && !slices.Contains(c.outgoing, m.ID) {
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

// Every founding member starts with this entry. The one after it has the number of the founding.
const (
	foundingIndex Index = 1
	foundingTerm  Term  = 1
)

// bootstrap returns the state with which every founding member starts: entry 1 of term 1,
// committed, with all members sorted by ID. Its bytes are the same on all of them. The fingerprint
// of the cluster is a hash of the cluster's name and these bytes, so nodes that were founded with
// other peers belong to another cluster.
func bootstrap(config Config, incarnation uint64) SaveBatch {
	var first configuration
	for _, id := range sortedKeys(config.Peers) {
		first.members = append(first.members, Member{ID: id, Address: config.Peers[id], Role: Voter})
	}
	data := first.encode()
	sum := sha256.Sum256(append(wire.AppendString(nil, config.Cluster), data...))
	state := &HardState{
		ID: config.ID, Term: 1, Incarnation: incarnation, Fingerprint: [16]byte(sum[:16]),
		Configurations: []ConfigurationEntry{{1, data}},
	}
	return SaveBatch{
		HardState: state,
		Commit:    1,
		Entries:   MakeEntries(LogEntry{Term: 1, Index: 1, Kind: first.kind(), Data: data}),
	}
}

// foundingWanted: a node that waits to be added is to found a cluster, since the other founders wait
// like it.
type foundingWanted struct {
	first SaveBatch // what bootstrap has returned
}

// isNew reports whether this node waits to be added and has never been called by a cluster.
func (c *core) isNew() bool {
	return c.settings.fingerprint == [16]byte{} && c.configuration.index == 0 && c.currentTerm == 0
}

// found makes a new node a founding member. Like any founder it first waits for a living leader.
func (c *core) found(now time.Duration, first SaveBatch) {
	if !c.isNew() {
		return
	}
	c.settings.fingerprint, c.joined = first.HardState.Fingerprint, false
	c.becomeFollower(now, foundingTerm, "")
	if c.log.replaceFrom(first.Entries) != nil || c.adoptFrom(first.Entries) != nil {
		panic("raft: the first entry does not fit into an empty log")
	}
	c.commitTo(foundingIndex)
	c.keepQuiet(now)
	c.note("found cluster", "", "no member of Peers knows one: %s", c.configuration)
}

// counts reports whether a configuration names this node's disk. For a founding member it may name
// none yet. The disk then counts unless it began by waiting to be added, because such a disk may
// have replaced that of a founding member, whose promises are lost.
func (c *core) counts(configuration configuration) bool {
	own, member := configuration.origins[c.settings.id]
	return member && (own.disk == c.settings.incarnation || own.disk == 0 && own.added == 0 && !c.joined)
}

// isVoterOf reports whether this node, with its disk, is a voter of a configuration.
func (c *core) isVoterOf(configuration configuration) bool {
	return c.counts(configuration) && configuration.isVoter(c.settings.id)
}

// soleVoter reports whether this node alone is a majority.
func (c *core) soleVoter() bool {
	return c.isVoterOf(c.configuration) && c.configuration.voters() == 1
}

// reached returns the largest value that a majority has reached. own is the value of this node, if
// it counts, and of returns those of other members.
func (c *core) reached(own uint64, of func(*progress) uint64) uint64 {
	if !c.counts(c.configuration) {
		own = 0
	}
	return c.configuration.reached(func(id NodeID) uint64 {
		if id == c.settings.id {
			return own
		}
		return of(c.peer(id))
	})
}

// checkAnswer returns an error if a member's answer does not count, because it comes from another
// disk than the one that the configuration names. Other implementations may send 0, which names no
// disk and counts.
func (c *core) checkAnswer(from NodeID, disk uint64) error {
	named := c.configuration.disk(from)
	if disk == 0 || disk == named || named == anyFounder || c.settings.incarnation == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s answers with disk %016x, and the configuration of entry %d names %016x: what it promised before is lost; remove the member, then add it with Join", ErrOtherDisk, from, disk, c.configuration.index, named)
}

// sortedKeys returns the keys of m in order, so that results never depend on the order of map
// iteration.
func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K {
	return slices.Sorted(maps.Keys(m))
}

// The configurations of a log (thesis §4.1). Each is in force as soon as its entry is appended,
// committed or not. If the entry is replaced, the configuration before it is in force again.

// adopt puts a configuration into force whose entry was appended.
func (c *core) adopt(next configuration) {
	if c.configuration.index > 0 {
		c.earlier = append(slices.Clip(c.earlier), c.configuration)
	}
	c.putInForce(next)
	c.noteChange()
}

// putInForce makes next the configuration in force.
func (c *core) putInForce(next configuration) {
	_, member := next.member(c.settings.id)
	c.configuration = next
	c.belonged = c.belonged || member
	if c.removed && c.counts(next) { // it was added again
		c.removed, c.ending = false, nil
	}
	c.reconfigured++
}

// adoptFrom puts the configurations into force that are among appended entries, and notes marks.
func (c *core) adoptFrom(entries Entries) error {
	for entry := range entries.All() {
		if err := entry.checkKind(); err != nil {
			return c.fail(err)
		}
		if entry.Kind == EntryNoop && string(entry.Data) == comparisonMark {
			c.marked = entry.Index
		}
		if !entry.Kind.isConfiguration() {
			continue
		}
		next, err := decodeConfiguration(entry.Index, slices.Clone(entry.Data))
		if err != nil {
			return c.fail(fmt.Errorf("raft: node %s: %w", c.settings.id, err))
		}
		c.adopt(next)
	}
	return nil
}

func (k EntryKind) isConfiguration() bool {
	return k == EntryConfiguration || k == EntryWideConfiguration
}

// checkKind returns an error for an entry that this version does not understand. Skipping the entry
// would make equal logs lead to different states.
func (e LogEntry) checkKind() error {
	if e.Kind > lastKind {
		return fmt.Errorf("%w: entry %d is of kind %d, and this node understands kinds up to %d: a later version of this library wrote it, so run that version here", ErrUnsupported, e.Index, e.Kind, lastKind)
	}
	return nil
}

// rollBack returns to the configuration before first, because the entries from there on are
// replaced.
func (c *core) rollBack(first Index) {
	for c.configuration.index >= first && len(c.earlier) > 0 {
		last := len(c.earlier) - 1
		before := c.earlier[last]
		c.earlier = c.earlier[:last]
		c.putInForce(before)
		c.noteChange()
	}
}

// configurationAt returns the configuration that is in force at an entry. A snapshot of that entry
// contains it (§5.1).
func (c *core) configurationAt(index Index) configuration {
	at := c.configuration
	for i := len(c.earlier) - 1; i >= 0 && at.index > index; i-- {
		at = c.earlier[i]
	}
	return at
}

// knowsConfigurationAt reports whether the configuration that is in force at an entry is still
// known.
func (c *core) knowsConfigurationAt(index Index) bool { return c.configurationAt(index).index <= index }

// forgetConfigurations forgets old configurations. settled is an entry that is committed, and on
// disk after the next write. The configuration in force there is kept, and so is the one before it,
// because the members that were removed between them may not know it yet.
func (c *core) forgetConfigurations(settled Index) {
	n := 0
	for n < len(c.earlier) && c.earlier[n].index <= settled {
		n++
	}
	if n == len(c.earlier) && c.configuration.index <= settled {
		n++
	}
	c.earlier = slices.Clone(c.earlier[max(0, n-2):])
}

// configurationEntries returns the configurations that are still known.
func (c *core) configurationEntries() []ConfigurationEntry {
	var entries []ConfigurationEntry
	for _, configuration := range append(slices.Clip(c.earlier), c.configuration) {
		if configuration.index > 0 {
			entries = append(entries, ConfigurationEntry{configuration.index, configuration.data})
		}
	}
	return entries
}

// loadConfigurations restores the configurations that the storage keeps beside the log. It ignores
// those whose entries are not in the log, and forgets those that are not needed.
func (c *core) loadConfigurations(state HardState) error {
	for _, entry := range state.Configurations {
		if entry.Index > c.log.last() {
			break
		}
		next, err := decodeConfiguration(entry.Index, entry.Data)
		if err != nil {
			return err
		}
		if c.configuration.index > 0 {
			c.earlier = append(c.earlier, c.configuration)
		}
		c.putInForce(next)
	}
	c.fillNames(state.Contacts)
	c.removed = state.Removed && !c.counts(c.configuration)
	c.forgetConfigurations(c.commitIndex)
	if _, member := c.configuration.member(c.settings.id); c.settings.join && !member {
		c.belonged = false // it was removed, and waits until it is added again
	}
	if c.configuration.index == 0 && !c.settings.join {
		return fmt.Errorf("raft: storage of node %q holds no configuration", c.settings.id)
	}
	return nil
}

// fillNames sets the disks of members if version 0.1.0 founded the cluster, because that version
// keeps them beside the log. The next leader writes them into the log.
func (c *core) fillNames(contacts []Contact) {
	if c.configuration.founding > 0 {
		return
	}
	if c.configuration.origins[c.settings.id].added > 0 {
		contacts = append(slices.Clip(contacts), Contact{c.settings.id, c.settings.incarnation})
	}
	for _, configuration := range append(slices.Clip(c.earlier), c.configuration) {
		for _, contact := range contacts {
			from, member := configuration.origins[contact.ID]
			if member && from.disk == 0 && from.added == c.configuration.origins[contact.ID].added {
				configuration.origins[contact.ID] = origin{from.added, contact.Incarnation}
			}
		}
	}
}
