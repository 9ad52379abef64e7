package core

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/quorum"
)

// Membership changes (thesis §4.1 to §4.3), the core's part.

// ApplyChanges returns the configuration that changes lead to. It is a joint one if more than one voter
// changes, because otherwise two majorities might have no voter in common (§4.3). The intents in stated
// replace those that follow from the changes. The addresses of the dead members are free for others.
func ApplyChanges(c proto.Configuration, changes []proto.MemberChange, stated map[proto.NodeID]proto.Intent, dead ...proto.NodeID) (proto.Configuration, error) {
	if len(changes) == 0 {
		return proto.Configuration{}, fmt.Errorf("%w: no changes are given", proto.ErrInvalidChange)
	}
	after := map[proto.NodeID]proto.Member{}
	for _, m := range c.Members {
		after[m.ID] = m
	}
	touched := map[proto.NodeID]bool{}
	for _, change := range changes {
		if touched[change.Member.ID] {
			return proto.Configuration{}, fmt.Errorf("%w: %q is changed twice at once", proto.ErrInvalidChange, change.Member.ID)
		}
		touched[change.Member.ID] = true
		if change.Kind == proto.ChangeIntent || change.Kind == proto.ChangeRemove && c.Vacancy(change.Member.ID).ID != "" {
			continue // the members stay as they are
		}
		if err := applyChange(change, after); err != nil {
			return proto.Configuration{}, err
		}
	}
	next := nextConfiguration(c, after)
	next.Vacancies = vacanciesAfter(c, changes)
	next.Intents = map[proto.NodeID]proto.Intent{}
	maps.Copy(next.Intents, c.Intents)
	for _, change := range changes {
		id := change.Member.ID
		switch meant, isStated := stated[id]; {
		case change.Kind == proto.ChangeAdd:
			if next.Intents[id] = intentAfterAddition(c.Slot(id), change.Member.Role, meant); next.Intents[id] == (proto.Intent{}) {
				delete(next.Intents, id)
			}
		case isStated:
			next.Intents[id] = meant
		default:
			if err := updateIntent(c.Slot(id), change, next.Intents); err != nil {
				return proto.Configuration{}, err
			}
		}
	}
	if err := CheckMembers(next, append(displacedMembers(c), dead...)...); err != nil {
		return proto.Configuration{}, err
	}
	return next, nil
}

// intentAfterAddition returns the intent with which an id is added. A member that fills a vacancy is not new. It
// keeps any claim to a vote unless it is demoted, and a call that fails does not remove it.
func intentAfterAddition(s proto.Slot, role proto.MemberRole, stated proto.Intent) proto.Intent {
	switch {
	case !s.IsVacant || role == proto.Voter:
		return stated
	case stated.Role == proto.Voter && s.HoldsVote():
		return proto.Intent{Role: proto.Voter, Stage: proto.StageReturning}
	case stated.Role == 0 && (s.Role == proto.Voter || s.Intent.Role == proto.Learner):
		return proto.Intent{Role: proto.Learner}
	default:
		return stated.WithoutRemoval()
	}
}

// updateIntent sets the intent that follows from a caller's change of this slot. A learner that awaits promotion
// keeps that intent if the change sets another field. Otherwise the change can only mean that it stays a learner.
func updateIntent(s proto.Slot, change proto.MemberChange, intents map[proto.NodeID]proto.Intent) error {
	switch m := change.Member; {
	case change.Kind != proto.ChangeUpdate || s.Role == proto.Voter && m.Role == proto.Voter:
	case m.Role == proto.Voter && s.Disk == proto.AwaitedDisk:
		return fmt.Errorf("%w: %s has not answered since it was added, so its disk is not known: start it with Join", proto.ErrCannotFollow, m.ID)
	case m.Role == proto.Voter && s.Intent.Stage == proto.StageMayRepair && !change.Force:
		return fmt.Errorf("%w: %s is about to repair its storage", proto.ErrChangeInProgress, m.ID)
	case m.Role == proto.Voter:
		intents[m.ID] = proto.Intent{}
	case s.Role == proto.Voter, s.Intent.Role == proto.Voter && proto.EqualMembers(m, s.Member):
		intents[m.ID] = s.Intent.WithRole(proto.Learner, proto.FallbackRetry)
	}
	return nil
}

// checkAmbiguousUpdates returns an error for an update that may or may not mean a demotion. It comes from a caller that
// has not said which configuration it has seen, and so may not know that a voter is a learner for a repair.
func checkAmbiguousUpdates(c proto.Configuration, changes []proto.MemberChange) error {
	for _, change := range changes {
		s := c.Slot(change.Member.ID)
		if change.Kind == proto.ChangeUpdate && change.Member.Role == proto.Learner && s.Role == proto.Learner && s.HoldsVote() && !proto.EqualMembers(change.Member, s.Member) {
			return fmt.Errorf("%w: %s is a learner until its disk is replaced: demote or update it with EnsureMember", proto.ErrChangeInProgress, s.ID)
		}
	}
	return nil
}

// vacanciesAfter returns the vacancies that changes leave. Adding or removing an id ends its vacancy.
func vacanciesAfter(c proto.Configuration, changes []proto.MemberChange) []proto.Member {
	vacancies := slices.Clone(c.Vacancies)
	for _, change := range changes {
		if change.Kind == proto.ChangeIntent {
			continue
		}
		vacancies = slices.DeleteFunc(vacancies, func(m proto.Member) bool { return m.ID == change.Member.ID })
		if change.Kind == proto.ChangeVacate {
			vacancies = append(vacancies, change.Member)
		}
	}
	return vacancies[max(0, len(vacancies)-proto.MaxVacancies):]
}

// applyChange makes the change in members.
func applyChange(change proto.MemberChange, members map[proto.NodeID]proto.Member) error {
	m := change.Member
	present, known := members[m.ID]
	switch change.Kind {
	case proto.ChangeAdd:
		if known {
			return fmt.Errorf("%w: %s, at %s", proto.ErrMemberExists, m.ID, present.Address)
		}
	case proto.ChangeUpdate, proto.ChangeRemove, proto.ChangeVacate:
		if !known {
			return fmt.Errorf("%w: %q", proto.ErrUnknownMember, m.ID)
		}
	default:
		return fmt.Errorf("%w: unknown kind of change %d", proto.ErrInvalidChange, change.Kind)
	}
	if change.Kind == proto.ChangeRemove || change.Kind == proto.ChangeVacate {
		delete(members, m.ID)
		return nil
	}
	if err := CheckRole(m); err != nil {
		return err
	}
	m.Metadata = bytes.Clone(m.Metadata)
	members[m.ID] = m
	return nil
}

// nextConfiguration returns the next configuration on the way to the members in after. That is the last one,
// or a joint one before it.
func nextConfiguration(c proto.Configuration, after map[proto.NodeID]proto.Member) proto.Configuration {
	differ := 0
	for _, id := range c.Incoming {
		if after[id].Role != proto.Voter {
			differ++
		}
	}
	next := proto.Configuration{Origins: c.Origins, Founding: c.Founding, LastRemoval: c.LastRemoval, CopiedAt: c.CopiedAt}
	for _, id := range proto.SortedKeys(after) {
		m := after[id]
		next.Members = append(next.Members, m)
		if m.Role == proto.Voter {
			next.Incoming = append(next.Incoming, id)
			differ += int(proto.BoolToUint(!slices.Contains(c.Incoming, id)))
		}
	}
	if differ <= 1 {
		return next
	}
	next.Outgoing = slices.Clone(c.Incoming)
	for _, id := range c.Incoming {
		if _, stays := after[id]; !stays {
			m, _ := c.Member(id)
			m.Role = proto.Leaving
			next.Members = append(next.Members, m)
		}
	}
	slices.SortFunc(next.Members, proto.ByID)
	return next
}

// afterJoint returns the configuration that follows the joint phase.
func afterJoint(c proto.Configuration) proto.Configuration {
	c.Members = slices.DeleteFunc(slices.Clone(c.Members), func(m proto.Member) bool { return m.Role == proto.Leaving })
	c.Index, c.Outgoing, c.Data = 0, nil, nil
	return c
}

// CheckMember returns an error if a field other than the role is one that no member may have.
func CheckMember(m proto.Member) error {
	switch {
	case !proto.IsValidID(m.ID):
		return fmt.Errorf("%w: id %q: want %s", proto.ErrInvalidChange, m.ID, proto.ValidIDText)
	case m.Address == "" || len(m.Address) > proto.MaxAddressBytes:
		return fmt.Errorf("%w: %s has an address of %d bytes: want 1 to %d", proto.ErrInvalidChange, m.ID, len(m.Address), proto.MaxAddressBytes)
	case len(m.Metadata) > proto.MaxMetadataBytes:
		return fmt.Errorf("%w: %s has %d bytes of metadata: want at most %d", proto.ErrInvalidChange, m.ID, len(m.Metadata), proto.MaxMetadataBytes)
	default:
		return nil
	}
}

// CheckRole returns an error unless a caller may ask for the role.
func CheckRole(m proto.Member) error {
	if m.Role != proto.Voter && m.Role != proto.Learner {
		return fmt.Errorf("%w: the role of %s is %v: want a voter or a learner", proto.ErrInvalidChange, m.ID, m.Role)
	}
	return nil
}

// CheckMembers returns an error if a leader must not append the configuration. No two members have the same
// address, unless one of them is leaving or displaced.
func CheckMembers(c proto.Configuration, displaced ...proto.NodeID) error {
	seen := map[string]proto.NodeID{}
	for _, m := range c.Members {
		if err := CheckMember(m); err != nil {
			return err
		}
		if m.Role == proto.Leaving || slices.Contains(displaced, m.ID) {
			continue
		}
		if other, taken := seen[m.Address]; taken {
			return fmt.Errorf("%w: %s and %s have the same address %s", proto.ErrInvalidChange, other, m.ID, m.Address)
		}
		seen[m.Address] = m.ID
	}
	switch {
	case len(c.Incoming) == 0:
		return fmt.Errorf("%w: it would leave no voter", proto.ErrInvalidChange)
	case len(c.Members) > proto.MaxContacts:
		return fmt.Errorf("%w: it would make %d members: want at most %d", proto.ErrInvalidChange, len(c.Members), proto.MaxContacts)
	default:
		return nil
	}
}

// configurationProposed makes the leader append a configuration that plannedChange has returned.
type configurationProposed struct{ next proto.Configuration }

// errTooEarly means that a change has to wait for one of these:
//
//   - The leader commits an entry of its own term. Until then a change of an earlier leader might still come
//     into force (§4.1, and its erratum).
//   - The configuration in force is committed, and on the leader's own disk.
//   - The voters have had time to answer.
var errTooEarly = errors.New("the change has to wait")

// plannedChange returns the configuration that changes lead to from the one in force, if the leader may append it
// now. Only one change is made at a time.
func (c *Core) plannedChange(expected proto.Index, changes []proto.MemberChange, intents map[proto.NodeID]proto.Intent, dead ...proto.NodeID) (proto.Configuration, error) {
	switch {
	case !c.committedInTerm():
		return proto.Configuration{}, errTooEarly
	case c.configuration.IsJoint() || !haveSameMembers(c.configuration, c.ConfigurationAt(c.commitIndex)):
		return proto.Configuration{}, fmt.Errorf("%w: the configuration of entry %d is joint or not committed yet", proto.ErrChangeInProgress, c.configuration.Index)
	case c.handover != nil:
		return proto.Configuration{}, fmt.Errorf("%w: leadership is being handed over to %s", proto.ErrChangeInProgress, c.handover.to)
	case c.departure > 0:
		return proto.Configuration{}, fmt.Errorf("%w: %s is not a voter any more and is about to step down", proto.ErrChangeInProgress, c.settings.ID)
	case expected != 0 && expected != c.configuration.Index:
		return proto.Configuration{}, &proto.ConfigurationMismatchError{Have: c.configuration.Index}
	case c.configuration.Index > min(c.commitIndex, c.log.durable):
		return proto.Configuration{}, errTooEarly // its last entry only names a disk or an intent, or is not on this node's disk yet
	}
	next, err := ApplyChanges(c.configuration, changes, intents, dead...)
	if size := len(next.Encode()); err == nil && size > max(proto.MaxConfigurationBytes, len(c.configuration.Data)) {
		err = fmt.Errorf("%w: the members and their metadata would take %d bytes: want at most %d", proto.ErrInvalidChange, size, proto.MaxConfigurationBytes)
	}
	return next, err
}

// checkWorking refuses a change after which the cluster would stop, at once or, because of dead
// voters, at the next failure. If dead members were replaced by new ones and never removed, they
// would pile up until too few voters work. Nodes that are being added count as working, because
// they have just answered. If the result depends on voters that have not answered a new leader yet,
// the change waits for them.
func (c *Core) checkWorking(now time.Duration, next proto.Configuration) error {
	timeout := c.settings.ElectionTimeout
	dead := c.silent(now, timeout, next)
	mayAnswer := slices.ContainsFunc(dead, func(id proto.NodeID) bool {
		p := c.peer(id)
		return !p.otherDisk && now < p.contact+timeout
	})
	after := afterJoint(next)
	isNew := func(id proto.NodeID) bool {
		return !c.configuration.IsVoter(id) && !c.configuration.Slot(id).HoldsVote()
	}
	longDead := c.silent(now, 10*timeout, after)
	stops := !hasMajorityWithout(next, dead, 0)
	isTight := slices.ContainsFunc(after.Incoming, isNew) && len(longDead) > 0 && !hasMajorityWithout(after, longDead, 1)
	switch {
	case !stops && !isTight:
		return nil
	case mayAnswer:
		return errTooEarly
	case stops:
		return fmt.Errorf("%w: no working majority would be left, because %s; set Force to do it anyway", proto.ErrInvalidChange, c.silence(now, dead))
	default:
		return fmt.Errorf("%w: after it, one more failure would stop the cluster, because %s; remove dead members first, or set Force", proto.ErrInvalidChange, c.silence(now, longDead))
	}
}

// silent returns the voters of a configuration that have not answered this leader within timeout,
// or not since it leads, or that do not count.
func (c *Core) silent(now, timeout time.Duration, next proto.Configuration) []proto.NodeID {
	return slices.DeleteFunc(slices.Concat(next.Incoming, next.Outgoing), func(id proto.NodeID) bool {
		p := c.peer(id)
		return id == c.settings.ID || p == nil || p.removed || !p.otherDisk && p.isHeard() && now < p.contact+timeout
	})
}

// hasMajorityWithout reports whether a majority works without the dead voters and a number of further ones. A
// joint phase needs a majority of each half.
func hasMajorityWithout(c proto.Configuration, dead []proto.NodeID, more int) bool {
	enough := func(voters []proto.NodeID) bool {
		working := slices.DeleteFunc(slices.Clone(voters), func(id proto.NodeID) bool { return slices.Contains(dead, id) })
		return len(voters) == 0 || len(working)-more >= quorum.Majority(len(voters))
	}
	return enough(c.Incoming) && enough(c.Outgoing)
}

// silence describes why the first of the dead voters does not count.
func (c *Core) silence(now time.Duration, dead []proto.NodeID) string {
	p := c.peer(dead[0])
	if p.otherDisk {
		return fmt.Sprintf("%s came back with another disk", p.id)
	}
	return fmt.Sprintf("%s has not answered for %v", p.id, (now - p.contact).Round(time.Millisecond))
}

// haveSameMembers reports whether two configurations have the same members. They may still differ in
// the disks that they name.
func haveSameMembers(c proto.Configuration, other proto.Configuration) bool {
	return slices.EqualFunc(c.Members, other.Members, proto.EqualMembers)
}

// commonKind returns the last kind of entries that all members understand. A leader appends no later kind. A
// member that has not reported its kinds is assumed to run version 0.1.0.
func (c *Core) commonKind() proto.EntryKind {
	common := proto.LastKind
	for _, p := range c.peers {
		if !p.removed && p.disk != proto.AwaitedDisk {
			common = min(common, max(p.lastKind, proto.EntryCloseSession))
		}
	}
	return common
}

// checkUnderstood returns an error if a change brings in ids that a member does not understand. A member that
// has not answered this leader yet may still say that it does.
func (c *Core) checkUnderstood(now time.Duration, next proto.Configuration) error {
	if next.Kind() <= max(c.configuration.Kind(), c.commonKind()) {
		return nil
	}
	for _, p := range c.peers {
		switch {
		case p.removed || p.disk == proto.AwaitedDisk || p.lastKind >= next.Kind():
		case p.answered == 0 && now < p.contact+c.settings.ElectionTimeout:
			return errTooEarly
		default:
			return fmt.Errorf("%w: %w: member %s has not said that it understands ids with a colon: update it, or remove it first", proto.ErrInvalidChange, proto.ErrUnsupported, p.id)
		}
	}
	return nil
}

// committedInTerm reports whether a leader has committed an entry of its own term.
func (c *Core) committedInTerm() bool {
	term, ok := c.log.term(c.commitIndex)
	return ok && term == c.currentTerm
}

// isSettled reports whether the configuration in force is committed, and is not joint.
func (c *Core) isSettled() bool {
	return c.configuration.Index <= c.commitIndex && !c.configuration.IsJoint()
}

// withGenerations returns c with the index of its entry wherever that is the generation of a seat.
func withGenerations(c proto.Configuration, before proto.Configuration, index proto.Index) proto.Configuration {
	origins, intents := map[proto.NodeID]proto.Origin{}, map[proto.NodeID]proto.Intent{}
	for _, m := range c.Members {
		from := c.Origins[m.ID]
		if was, known := before.Origins[m.ID]; !known || was.Disk == proto.AwaitedDisk && from.Disk != proto.AwaitedDisk {
			from.Added = index
		}
		origins[m.ID] = from
	}
	for id, meant := range c.Intents {
		meant.Generation = cmp.Or(meant.Generation, index)
		intents[id] = meant
	}
	c.Origins, c.Intents = origins, intents
	for _, m := range slices.Concat(before.Members, before.Vacancies) {
		if c.Slot(m.ID).ID == "" {
			c.LastRemoval = index
		}
	}
	return c
}

// appendConfiguration appends the entry of a configuration, which puts it into force.
func (c *Core) enter(now time.Duration, next proto.Configuration) {
	data := withGenerations(next, c.configuration, c.log.last()+1).Encode()
	next, err := proto.DecodeConfiguration(c.log.last()+1, data)
	if err != nil {
		panic(fmt.Sprintf("raft: %s would enter an invalid configuration: %v", c.settings.ID, err))
	}
	c.log.appendRun(proto.EntryRun{Term: c.currentTerm, First: next.Index, Count: 1, Body: proto.AppendEntry(nil, next.Kind(), data)})
	c.info("enter configuration", "", "entry %d: %s", next.Index, next)
	c.adopt(next)
	c.followMembers(now)
	c.advanceCommit(now) // a majority may be smaller in it
}

// followMembers keeps the progress of all other members. Removed members keep theirs for a while,
// so that heartbeats tell them of their removal.
func (c *Core) followMembers(now time.Duration) {
	before := c.configuration // so that a new leader also tells members that the last change removed
	if len(c.earlier) > 0 {
		before = c.earlier[len(c.earlier)-1]
	}
	for _, m := range slices.Concat(c.configuration.Members, before.Members) {
		p := c.peer(m.ID)
		_, member := c.configuration.Member(m.ID)
		isNamedNow := p != nil && member && p.disk == proto.AwaitedDisk && c.configuration.Disk(m.ID) != proto.AwaitedDisk
		if m.ID == c.settings.ID || p != nil && (!p.removed || !member) && !isNamedNow {
			continue
		}
		c.peers = slices.DeleteFunc(c.peers, func(other *progress) bool { return other == p })
		next := newProgress(m.ID, c.log.last()+1, now)
		if next.disk = before.Disk(m.ID); p != nil {
			next.since = now
		}
		c.peers = append(c.peers, next)
	}
	slices.SortFunc(c.peers, func(p, q *progress) int { return cmp.Compare(p.id, q.id) })
	for _, p := range c.peers {
		if _, member := c.configuration.Member(p.id); member {
			p.disk = c.configuration.Disk(p.id)
			p.contacts = nil
			if c.configuration.Origins[p.id].Disk > 0 {
				p.contacts = []proto.Contact{{ID: p.id, Incarnation: p.disk}}
			}
		} else if !p.removed {
			p.removed, p.removedAt = true, now
			c.endTransfer(p)
		}
	}
}

// forgetRemoved forgets removed members once they know of their removal, or after ten election
// timeouts. For a voter those count from the commit.
func (c *Core) forgetRemoved(now time.Duration) {
	for _, p := range c.peers {
		if p.removed && c.maySucceed(p.id) {
			p.removedAt = now
		}
	}
	c.peers = slices.DeleteFunc(c.peers, func(p *progress) bool {
		return p.removed && (p.knowsRemoval || p.disk == proto.AwaitedDisk || now >= p.removedAt+10*c.settings.ElectionTimeout)
	})
}

// configurationCommitted continues a change once its entry is committed. It ends a joint phase,
// even if an earlier leader began it (§4.3). A leader that is not a voter any more hands over
// (§4.2.2).
func (c *Core) configurationCommitted(now time.Duration) {
	switch {
	case c.role != proto.Leader || c.configuration.Index > c.commitIndex || !c.committedInTerm():
	case c.configuration.IsJoint() && c.hasAskedSuccessor(): // the successor ends it, or a tick after the handover has failed
	case c.configuration.IsJoint():
		c.enter(now, afterJoint(c.configuration))
	case !c.isVoterOf(c.configuration) && c.departure == 0:
		c.departure = now + c.settings.HeartbeatInterval // until then it tells all members
		if to := c.bestSuccessor(now); to != "" && c.handover == nil {
			c.startHandover(now, handoverRequested{to: to})
		}
	}
}

// depart handles the end of the leadership of a node that is not a voter. The node stops if it is
// not a member either.
func (c *Core) depart() {
	c.departure = 0
	if _, member := c.configuration.Member(c.settings.ID); member {
		return
	}
	c.endRemoved(fmt.Errorf("%w: node %s led its own removal, entry %d", proto.ErrRemoved, c.settings.ID, c.configuration.Index))
}

// checkRemoved stops a node that is not a member, once its leader has confirmed that no later
// configuration is in force. Otherwise a member that was added again might stop when it reads of
// its earlier removal.
func (c *Core) checkRemoved(inForce proto.Index) {
	if _, member := c.configuration.Member(c.settings.ID); member || !c.belonged {
		return
	}
	if c.configuration.Index == inForce && inForce <= c.commitIndex {
		c.endRemoved(fmt.Errorf("%w: node %s is not in the configuration of entry %d", proto.ErrRemoved, c.settings.ID, inForce))
	}
}

// endRemoved stops a node whose disk belongs to no member, once that is recorded on the disk. The next process on
// the disk may not learn it from its peers.
func (c *Core) endRemoved(err error) {
	if c.ending == nil {
		c.removed, c.ending, c.endingAfter = true, err, c.noteChange()
	}
}

// postponeStop makes a removed node wait for three more election timeouts before it stops. It may
// have been added again at the last moment. Leaders and candidates that count on its disk send
// requests more often than that.
func (c *Core) postponeStop(now time.Duration) {
	if c.removed {
		c.electionDeadline = now + 3*c.settings.ElectionTimeout
	}
}

// removedError returns the error with which a node stops if its disk belongs to no member and no
// leader or candidate has sent it a request.
func (c *Core) removedError() error {
	if _, member := c.configuration.Member(c.settings.ID); member {
		return fmt.Errorf("%w: node %s gave this storage up, because the cluster knows it with another storage or a longer log; remove the member, then add it with Join and an empty storage, or call RecoverCluster if nobody else has its data", proto.ErrOtherDisk, c.settings.ID)
	}
	return fmt.Errorf("%w: node %s is not in the configuration of entry %d; to have it added again, start it with Join", proto.ErrRemoved, c.settings.ID, c.configuration.Index)
}
