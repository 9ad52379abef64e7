package raft

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/raft/raft/internal/quorum"
)

// Membership changes (thesis §4.1 to §4.3), the core's part.

// applyChanges returns the configuration that changes lead to. It is a joint one if more than one voter
// changes, because otherwise two majorities might have no voter in common (§4.3). stated has intents
// in place of those that follow from the changes. The addresses of the dead members are free for others.
func applyChanges(c configuration, changes []MemberChange, stated map[NodeID]intent, dead ...NodeID) (configuration, error) {
	if len(changes) == 0 {
		return configuration{}, fmt.Errorf("%w: no changes are given", ErrInvalidChange)
	}
	after := map[NodeID]Member{}
	for _, m := range c.members {
		after[m.ID] = m
	}
	touched := map[NodeID]bool{}
	for _, change := range changes {
		if touched[change.Member.ID] {
			return configuration{}, fmt.Errorf("%w: %q is changed twice at once", ErrInvalidChange, change.Member.ID)
		}
		touched[change.Member.ID] = true
		if change.Kind == changeIntent || change.Kind == ChangeRemove && c.vacancy(change.Member.ID).ID != "" {
			continue // the members stay as they are
		}
		if err := applyChange(change, after); err != nil {
			return configuration{}, err
		}
	}
	next := nextConfiguration(c, after)
	next.vacancies = vacanciesAfter(c, changes)
	next.intents = map[NodeID]intent{}
	maps.Copy(next.intents, c.intents)
	for _, change := range changes {
		id := change.Member.ID
		switch meant, isStated := stated[id]; {
		case change.Kind == ChangeAdd:
			if next.intents[id] = intentAfterAddition(c.seat(id), change.Member.Role, meant); next.intents[id] == (intent{}) {
				delete(next.intents, id)
			}
		case isStated:
			next.intents[id] = meant
		default:
			if err := updateIntent(c.seat(id), change, next.intents); err != nil {
				return configuration{}, err
			}
		}
	}
	if err := checkMembers(next, append(displacedMembers(c), dead...)...); err != nil {
		return configuration{}, err
	}
	return next, nil
}

// intentAfterAddition returns the intent with which an id is added. One that fills a vacancy is no newcomer: it keeps
// any claim to a vote unless it is demoted, and the end of no call removes it.
func intentAfterAddition(s seat, role MemberRole, stated intent) intent {
	switch {
	case !s.isVacant || role == Voter:
		return stated
	case stated.role == Voter && s.holdsVote():
		return intent{role: Voter, stage: stageReturning}
	case stated.role == 0 && (s.Role == Voter || s.intent.role == Learner):
		return intent{role: Learner}
	default:
		return stated.kept()
	}
}

// updateIntent sets the intent that follows from a caller's change of this seat. A learner on its way to a
// vote goes on if the change sets another field. Otherwise the change can only mean that it stays a learner.
func updateIntent(s seat, change MemberChange, intents map[NodeID]intent) error {
	switch m := change.Member; {
	case change.Kind != ChangeUpdate || s.Role == Voter && m.Role == Voter:
	case m.Role == Voter && s.disk == awaitedDisk:
		return fmt.Errorf("%w: %s has not answered since it was added, so its disk is not known: start it with Join", ErrCannotFollow, m.ID)
	case m.Role == Voter && s.intent.stage == stageExcused && !change.Force:
		return fmt.Errorf("%w: %s is about to repair its storage", ErrChangeInProgress, m.ID)
	case m.Role == Voter:
		intents[m.ID] = intent{}
	case s.Role == Voter, s.intent.role == Voter && equalMembers(m, s.Member):
		intents[m.ID] = s.intent.withRole(Learner, fallbackRetry)
	}
	return nil
}

// checkAmbiguousUpdates returns an error for an update that may or may not mean a demotion. It comes from a caller that
// has not said which configuration it has seen, and so may not know that a voter is a learner for a repair.
func checkAmbiguousUpdates(c configuration, changes []MemberChange) error {
	for _, change := range changes {
		s := c.seat(change.Member.ID)
		if change.Kind == ChangeUpdate && change.Member.Role == Learner && s.Role == Learner && s.holdsVote() && !equalMembers(change.Member, s.Member) {
			return fmt.Errorf("%w: %s is a learner until its disk is replaced: demote or update it with EnsureMember", ErrChangeInProgress, s.ID)
		}
	}
	return nil
}

// vacanciesAfter returns the vacancies that changes leave. Adding or removing an id ends its vacancy.
func vacanciesAfter(c configuration, changes []MemberChange) []Member {
	vacancies := slices.Clone(c.vacancies)
	for _, change := range changes {
		if change.Kind == changeIntent {
			continue
		}
		vacancies = slices.DeleteFunc(vacancies, func(m Member) bool { return m.ID == change.Member.ID })
		if change.Kind == changeVacate {
			vacancies = append(vacancies, change.Member)
		}
	}
	return vacancies[max(0, len(vacancies)-maxVacancies):]
}

// applyChange makes the change in members.
func applyChange(change MemberChange, members map[NodeID]Member) error {
	m := change.Member
	present, known := members[m.ID]
	switch change.Kind {
	case ChangeAdd:
		if known {
			return fmt.Errorf("%w: %s, at %s", ErrMemberExists, m.ID, present.Address)
		}
	case ChangeUpdate, ChangeRemove, changeVacate:
		if !known {
			return fmt.Errorf("%w: %q", ErrUnknownMember, m.ID)
		}
	default:
		return fmt.Errorf("%w: unknown kind of change %d", ErrInvalidChange, change.Kind)
	}
	if change.Kind == ChangeRemove || change.Kind == changeVacate {
		delete(members, m.ID)
		return nil
	}
	if err := checkRole(m); err != nil {
		return err
	}
	m.Metadata = bytes.Clone(m.Metadata)
	members[m.ID] = m
	return nil
}

// nextConfiguration returns the next configuration on the way to the members in after. That is the last one,
// or a joint one before it.
func nextConfiguration(c configuration, after map[NodeID]Member) configuration {
	differ := 0
	for _, id := range c.incoming {
		if after[id].Role != Voter {
			differ++
		}
	}
	next := configuration{origins: c.origins, founding: c.founding, lastRemoval: c.lastRemoval, copiedAt: c.copiedAt}
	for _, id := range sortedKeys(after) {
		m := after[id]
		next.members = append(next.members, m)
		if m.Role == Voter {
			next.incoming = append(next.incoming, id)
			differ += int(boolToUint(!slices.Contains(c.incoming, id)))
		}
	}
	if differ <= 1 {
		return next
	}
	next.outgoing = slices.Clone(c.incoming)
	for _, id := range c.incoming {
		if _, stays := after[id]; !stays {
			m, _ := c.member(id)
			m.Role = Leaving
			next.members = append(next.members, m)
		}
	}
	slices.SortFunc(next.members, byID)
	return next
}

// afterJoint returns the configuration that follows the joint phase.
func afterJoint(c configuration) configuration {
	c.members = slices.DeleteFunc(slices.Clone(c.members), func(m Member) bool { return m.Role == Leaving })
	c.index, c.outgoing, c.data = 0, nil, nil
	return c
}

// checkMember returns an error if a field other than the role is one that no member may have.
func checkMember(m Member) error {
	switch {
	case !isValidID(m.ID):
		return fmt.Errorf("%w: id %q: want %s", ErrInvalidChange, m.ID, validID)
	case m.Address == "" || len(m.Address) > maxAddressBytes:
		return fmt.Errorf("%w: %s has an address of %d bytes: want 1 to %d", ErrInvalidChange, m.ID, len(m.Address), maxAddressBytes)
	case len(m.Metadata) > maxMetadataBytes:
		return fmt.Errorf("%w: %s has %d bytes of metadata: want at most %d", ErrInvalidChange, m.ID, len(m.Metadata), maxMetadataBytes)
	default:
		return nil
	}
}

// checkRole returns an error unless a caller may ask for the role.
func checkRole(m Member) error {
	if m.Role != Voter && m.Role != Learner {
		return fmt.Errorf("%w: the role of %s is %v: want a voter or a learner", ErrInvalidChange, m.ID, m.Role)
	}
	return nil
}

// checkMembers returns an error if a leader must not enter the configuration. No two members have the same
// address, unless one of them is leaving or displaced.
func checkMembers(c configuration, displaced ...NodeID) error {
	seen := map[string]NodeID{}
	for _, m := range c.members {
		if err := checkMember(m); err != nil {
			return err
		}
		if m.Role == Leaving || slices.Contains(displaced, m.ID) {
			continue
		}
		if other, taken := seen[m.Address]; taken {
			return fmt.Errorf("%w: %s and %s have the same address %s", ErrInvalidChange, other, m.ID, m.Address)
		}
		seen[m.Address] = m.ID
	}
	switch {
	case len(c.incoming) == 0:
		return fmt.Errorf("%w: it would leave no voter", ErrInvalidChange)
	case len(c.members) > maxContacts:
		return fmt.Errorf("%w: it would make %d members: want at most %d", ErrInvalidChange, len(c.members), maxContacts)
	default:
		return nil
	}
}

// configurationProposed: the leader is to enter a configuration that plannedChange has returned.
type configurationProposed struct{ next configuration }

// errTooEarly means that a change has to wait. First, the leader must have committed an entry of
// its own term, because a change of an earlier leader might still come into force (§4.1, and its
// erratum). The configuration in force must be committed, and on the leader's own disk. The voters
// must have had the time to answer.
var errTooEarly = errors.New("the change has to wait")

// plannedChange returns the configuration that changes lead to from the one in force, if the leader
// may enter it now. Only one change is made at a time.
func (c *core) plannedChange(expected Index, changes []MemberChange, intents map[NodeID]intent, dead ...NodeID) (configuration, error) {
	switch {
	case !c.committedInTerm():
		return configuration{}, errTooEarly
	case c.configuration.isJoint() || !haveSameMembers(c.configuration, c.configurationAt(c.commitIndex)):
		return configuration{}, fmt.Errorf("%w: the configuration of entry %d is joint or not committed yet", ErrChangeInProgress, c.configuration.index)
	case c.handover != nil:
		return configuration{}, fmt.Errorf("%w: leadership is being handed over to %s", ErrChangeInProgress, c.handover.to)
	case c.departure > 0:
		return configuration{}, fmt.Errorf("%w: %s is not a voter any more and is about to step down", ErrChangeInProgress, c.settings.id)
	case expected != 0 && expected != c.configuration.index:
		return configuration{}, &ConfigurationMismatchError{Have: c.configuration.index}
	case c.configuration.index > min(c.commitIndex, c.log.durable):
		return configuration{}, errTooEarly // its last entry only names a disk or an intent, or is not on this node's disk yet
	}
	next, err := applyChanges(c.configuration, changes, intents, dead...)
	if size := len(next.encode()); err == nil && size > max(maxConfigurationBytes, len(c.configuration.data)) {
		err = fmt.Errorf("%w: the members and their metadata would take %d bytes: want at most %d", ErrInvalidChange, size, maxConfigurationBytes)
	}
	return next, err
}

// checkWorking refuses a change after which the cluster would stop, at once or, because of dead
// voters, at the next failure. If dead members were replaced by new ones and never removed, they
// would pile up until too few voters work. Nodes that are being added count as working, because
// they have just answered. If the result depends on voters that have not answered a new leader yet,
// the change waits for them.
func (c *core) checkWorking(now time.Duration, next configuration) error {
	timeout := c.settings.electionTimeout
	dead := c.silent(now, timeout, next)
	mayAnswer := slices.ContainsFunc(dead, func(id NodeID) bool {
		p := c.peer(id)
		return !p.otherDisk && now < p.contact+timeout
	})
	after := afterJoint(next)
	isNew := func(id NodeID) bool { return !c.configuration.isVoter(id) && !c.configuration.seat(id).holdsVote() }
	longDead := c.silent(now, 10*timeout, after)
	switch stops, isTight := !hasMajorityWithout(next, dead, 0), slices.ContainsFunc(after.incoming, isNew) && len(longDead) > 0 && !hasMajorityWithout(after, longDead, 1); {
	case !stops && !isTight:
		return nil
	case mayAnswer:
		return errTooEarly
	case stops:
		return fmt.Errorf("%w: no working majority would be left, because %s; set Force to do it anyway", ErrInvalidChange, c.silence(now, dead))
	default:
		return fmt.Errorf("%w: after it, one more failure would stop the cluster, because %s; remove dead members first, or set Force", ErrInvalidChange, c.silence(now, longDead))
	}
}

// silent returns the voters of a configuration that have not answered this leader within timeout,
// or not since it leads, or that do not count.
func (c *core) silent(now, timeout time.Duration, next configuration) []NodeID {
	return slices.DeleteFunc(slices.Concat(next.incoming, next.outgoing), func(id NodeID) bool {
		p := c.peer(id)
		return id == c.settings.id || p == nil || p.removed || !p.otherDisk && p.isHeard() && now < p.contact+timeout
	})
}

// hasMajorityWithout reports whether a majority, in a joint phase of each half, works without the dead voters
// and more others.
func hasMajorityWithout(c configuration, dead []NodeID, more int) bool {
	enough := func(voters []NodeID) bool {
		working := slices.DeleteFunc(slices.Clone(voters), func(id NodeID) bool { return slices.Contains(dead, id) })
		return len(voters) == 0 || len(working)-more >= quorum.Majority(len(voters))
	}
	return enough(c.incoming) && enough(c.outgoing)
}

// silence describes why the first of the dead voters does not count.
func (c *core) silence(now time.Duration, dead []NodeID) string {
	p := c.peer(dead[0])
	if p.otherDisk {
		return fmt.Sprintf("%s came back with another disk", p.id)
	}
	return fmt.Sprintf("%s has not answered for %v", p.id, (now - p.contact).Round(time.Millisecond))
}

// haveSameMembers reports whether two configurations have the same members. They may still differ in
// the disks that they name.
func haveSameMembers(c configuration, other configuration) bool {
	return slices.EqualFunc(c.members, other.members, equalMembers)
}

// commonKind returns the last kind of entries that all members understand. A leader appends no
// later kind. Until a member says more, it is taken to run version 0.1.0.
func (c *core) commonKind() EntryKind {
	common := lastKind
	for _, p := range c.peers {
		if !p.removed && p.disk != awaitedDisk {
			common = min(common, max(p.lastKind, EntryCloseSession))
		}
	}
	return common
}

// checkUnderstood returns an error if a change brings in ids that a member does not understand. A member that
// has not answered this leader yet may still say that it does.
func (c *core) checkUnderstood(now time.Duration, next configuration) error {
	if next.kind() <= max(c.configuration.kind(), c.commonKind()) {
		return nil
	}
	for _, p := range c.peers {
		switch {
		case p.removed || p.disk == awaitedDisk || p.lastKind >= next.kind():
		case p.answered == 0 && now < p.contact+c.settings.electionTimeout:
			return errTooEarly
		default:
			return fmt.Errorf("%w: %w: member %s has not said that it understands ids with a colon: update it, or remove it first", ErrInvalidChange, ErrUnsupported, p.id)
		}
	}
	return nil
}

// committedInTerm reports whether a leader has committed an entry of its own term.
func (c *core) committedInTerm() bool {
	term, ok := c.log.term(c.commitIndex)
	return ok && term == c.currentTerm
}

// isSettled reports whether the configuration in force is committed, and is not joint.
func (c *core) isSettled() bool {
	return c.configuration.index <= c.commitIndex && !c.configuration.isJoint()
}

// withGenerations returns c with the index of its entry wherever that is the generation of a seat.
func withGenerations(c configuration, before configuration, index Index) configuration {
	origins, intents := map[NodeID]origin{}, map[NodeID]intent{}
	for _, m := range c.members {
		from := c.origins[m.ID]
		if was, known := before.origins[m.ID]; !known || was.disk == awaitedDisk && from.disk != awaitedDisk {
			from.added = index
		}
		origins[m.ID] = from
	}
	for id, meant := range c.intents {
		meant.generation = cmp.Or(meant.generation, index)
		intents[id] = meant
	}
	c.origins, c.intents = origins, intents
	for _, m := range slices.Concat(before.members, before.vacancies) {
		if c.seat(m.ID).ID == "" {
			c.lastRemoval = index
		}
	}
	return c
}

// enter appends the entry of a configuration, which puts it into force.
func (c *core) enter(now time.Duration, next configuration) {
	data := withGenerations(next, c.configuration, c.log.last()+1).encode()
	next, err := decodeConfiguration(c.log.last()+1, data)
	if err != nil {
		panic(fmt.Sprintf("raft: %s would enter an invalid configuration: %v", c.settings.id, err))
	}
	c.log.appendRun(run{term: c.currentTerm, first: next.index, count: 1, body: appendEntry(nil, next.kind(), data)})
	c.note("enter configuration", "", "entry %d: %s", next.index, next)
	c.adopt(next)
	c.followMembers(now)
	c.advanceCommit(now) // a majority may be smaller in it
}

// followMembers keeps the progress of all other members. Removed members keep theirs for a while,
// so that heartbeats tell them of their removal.
func (c *core) followMembers(now time.Duration) {
	before := c.configuration // so that a new leader also tells members that the last change removed
	if len(c.earlier) > 0 {
		before = c.earlier[len(c.earlier)-1]
	}
	for _, m := range slices.Concat(c.configuration.members, before.members) {
		p := c.peer(m.ID)
		_, member := c.configuration.member(m.ID)
		isNamedNow := p != nil && member && p.disk == awaitedDisk && c.configuration.disk(m.ID) != awaitedDisk
		if m.ID == c.settings.id || p != nil && (!p.removed || !member) && !isNamedNow {
			continue
		}
		c.peers = slices.DeleteFunc(c.peers, func(other *progress) bool { return other == p })
		next := newProgress(m.ID, c.log.last()+1, now)
		if next.disk = before.disk(m.ID); p != nil {
			next.since = now
		}
		c.peers = append(c.peers, next)
	}
	slices.SortFunc(c.peers, func(p, q *progress) int { return cmp.Compare(p.id, q.id) })
	for _, p := range c.peers {
		if _, member := c.configuration.member(p.id); member {
			p.disk = c.configuration.disk(p.id)
			p.contacts = nil
			if c.configuration.origins[p.id].disk > 0 {
				p.contacts = []Contact{{p.id, p.disk}}
			}
		} else if !p.removed {
			p.removed, p.removedAt = true, now
			c.endTransfer(p)
		}
	}
}

// forgetRemoved forgets removed members once they know of their removal, or after ten election
// timeouts. For a voter those count from the commit.
func (c *core) forgetRemoved(now time.Duration) {
	for _, p := range c.peers {
		if p.removed && c.maySucceed(p.id) {
			p.removedAt = now
		}
	}
	c.peers = slices.DeleteFunc(c.peers, func(p *progress) bool {
		return p.removed && (p.knowsRemoval || p.disk == awaitedDisk || now >= p.removedAt+10*c.settings.electionTimeout)
	})
}

// configurationCommitted continues a change once its entry is committed. It ends a joint phase,
// even if an earlier leader began it (§4.3). A leader that is not a voter any more hands over
// (§4.2.2).
func (c *core) configurationCommitted(now time.Duration) {
	switch {
	case c.role != Leader || c.configuration.index > c.commitIndex || !c.committedInTerm():
	case c.configuration.isJoint() && c.hasAskedSuccessor(): // the successor ends it, or a tick after the handover has failed
	case c.configuration.isJoint():
		c.enter(now, afterJoint(c.configuration))
	case !c.isVoterOf(c.configuration) && c.departure == 0:
		c.departure = now + c.settings.heartbeatInterval // until then it tells all members
		if to := c.bestSuccessor(now); to != "" && c.handover == nil {
			c.startHandover(now, handoverWanted{to: to})
		}
	}
}

// depart handles the end of the leadership of a node that is not a voter. The node stops if it is
// not a member either.
func (c *core) depart() {
	c.departure = 0
	if _, member := c.configuration.member(c.settings.id); member {
		return
	}
	c.endRemoved(fmt.Errorf("%w: node %s led its own removal, entry %d", ErrRemoved, c.settings.id, c.configuration.index))
}

// checkRemoved stops a node that is not a member, once its leader has confirmed that no later
// configuration is in force. Otherwise a member that was added again might stop when it reads of
// its earlier removal.
func (c *core) checkRemoved(inForce Index) {
	if _, member := c.configuration.member(c.settings.id); member || !c.belonged {
		return
	}
	if c.configuration.index == inForce && inForce <= c.commitIndex {
		c.endRemoved(fmt.Errorf("%w: node %s is not in the configuration of entry %d", ErrRemoved, c.settings.id, inForce))
	}
}

// endRemoved stops a node whose disk belongs to no member, once that is recorded on the disk. The
// next process on the disk may not hear of it from others.
func (c *core) endRemoved(err error) {
	if c.ending == nil {
		c.removed, c.ending, c.endingAfter = true, err, c.noteChange()
	}
}

// postponeStop makes a removed node wait for three more election timeouts before it stops. It may
// have been added again at the last moment. Leaders and candidates that count on its disk send
// requests more often than that.
func (c *core) postponeStop(now time.Duration) {
	if c.removed {
		c.electionDeadline = now + 3*c.settings.electionTimeout
	}
}

// removedError returns the error with which a node stops if its disk belongs to no member and no
// leader or candidate has sent it a request.
func (c *core) removedError() error {
	if _, member := c.configuration.member(c.settings.id); member {
		return fmt.Errorf("%w: node %s gave this storage up, because the cluster knows it with another storage or a longer log; remove the member, then add it with Join and an empty storage, or call RecoverCluster if nobody else has its data", ErrOtherDisk, c.settings.id)
	}
	return fmt.Errorf("%w: node %s is not in the configuration of entry %d; to have it added again, start it with Join", ErrRemoved, c.settings.id, c.configuration.index)
}
