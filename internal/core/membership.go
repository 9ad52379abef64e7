package core

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/quorum"
)

// ConfigurationProposed makes the leader append a configuration that PlannedChange has returned.
type ConfigurationProposed struct{ Next proto.Configuration }

// ErrTooEarly means that a change has to wait for one of these:
//
//   - The leader commits an entry of its own term. Until then a change of an earlier leader might still come
//     into force (§4.1, and its erratum).
//   - The configuration in force is committed, and on the leader's own disk.
//   - The voters have had time to answer.
var ErrTooEarly = errors.New("the change has to wait")

// PlannedChange returns the configuration that changes lead to from the one in force, if the leader may append it
// now. Only one change is made at a time.
func (c *State) PlannedChange(expected proto.Index, changes []proto.MemberChange, intents map[proto.NodeID]proto.Intent,
	dead ...proto.NodeID) (proto.Configuration, error) {
	if err := c.CheckMayChange(expected); err != nil {
		return proto.Configuration{}, err
	}
	next, err := ApplyChanges(c.configuration, changes, intents, dead...)
	if size := len(next.Encode()); err == nil && size > max(proto.MaxConfigurationBytes, len(c.configuration.Data)) {
		err = fmt.Errorf("%w: the members and their metadata would take %d bytes: want at most %d",
			proto.ErrInvalidChange, size, proto.MaxConfigurationBytes)
	}
	return next, err
}

// CheckMayChange returns an error unless the leader may append a configuration now.
func (c *State) CheckMayChange(expected proto.Index) error {
	switch {
	case c.IsWitness(): // rule 2 in witness.go
		return &proto.NotLeaderError{}
	case !c.CommittedInTerm():
		return ErrTooEarly
	case c.configuration.IsJoint() || !haveSameMembers(c.configuration, c.ConfigurationAt(c.commitIndex)):
		return fmt.Errorf("%w: the configuration of entry %d is joint or not committed yet",
			proto.ErrChangeInProgress, c.configuration.Index)
	case c.configuration.Restore.IsUnderWay():
		return fmt.Errorf("%w: a backup is being restored, since entry %d", proto.ErrChangeInProgress, c.configuration.Restore.From)
	case c.handover != nil:
		return fmt.Errorf("%w: leadership is being handed over to %s", proto.ErrChangeInProgress, c.handover.to)
	case c.departure > 0:
		return fmt.Errorf("%w: %s is not a voter any more and is about to step down", proto.ErrChangeInProgress, c.settings.ID)
	case expected != 0 && expected != c.configuration.Index:
		return &proto.ConfigurationMismatchError{Have: c.configuration.Index}
	case c.configuration.Index > min(c.commitIndex, c.log.Durable()):
		return ErrTooEarly // its last entry changes no role, or is not on this node's disk yet
	default:
		return nil
	}
}

// CheckWorking refuses a change after which the cluster would stop, at once or, because of dead
// voters, at the next failure. If dead members were replaced by new ones and never removed, they
// would pile up until too few voters work. Nodes that are being added count as working, because
// they have just answered. If the result depends on voters that have not answered a new leader yet,
// the change waits for them.
func (c *State) CheckWorking(now time.Duration, next proto.Configuration) error {
	timeout := c.settings.ElectionTimeout
	dead := c.SilentVoters(now, timeout, next)
	mayAnswer := slices.ContainsFunc(dead, func(id proto.NodeID) bool {
		p := c.Peer(id)
		return !p.otherIncarnation && now < p.contact+timeout
	})
	after := afterJoint(next)
	isNew := func(id proto.NodeID) bool {
		return !c.configuration.Votes(id) && !c.configuration.Slot(id).HoldsVote()
	}
	longDead := c.SilentVoters(now, 10*timeout, after)
	stops := !HasMajorityWithout(next, dead, 0)
	isTight := slices.ContainsFunc(after.Incoming, isNew) && len(longDead) > 0 && !HasMajorityWithout(after, longDead, 1)
	switch {
	case !stops && !isTight:
		return nil
	case mayAnswer:
		return ErrTooEarly
	case stops:
		return fmt.Errorf("%w: no working majority would be left, because %s",
			proto.ErrInvalidChange, c.describeSilence(now, dead))
	default:
		return fmt.Errorf("%w: after it, one more failure would stop the cluster, because %s; remove dead members first",
			proto.ErrInvalidChange, c.describeSilence(now, longDead))
	}
}

// SilentVoters returns the voters of a configuration that have not answered this leader within timeout,
// or not since it leads, or that do not count.
func (c *State) SilentVoters(now, timeout time.Duration, next proto.Configuration) []proto.NodeID {
	return slices.DeleteFunc(slices.Concat(next.Incoming, next.Outgoing), func(id proto.NodeID) bool {
		p := c.Peer(id)
		return id == c.settings.ID || p == nil || p.removed || !p.otherIncarnation && p.HasResponded() && now < p.contact+timeout
	})
}

// HasMajorityWithout reports whether a majority works without the dead voters and a number of further ones. A
// joint phase needs a majority of each half.
func HasMajorityWithout(c proto.Configuration, dead []proto.NodeID, more int) bool {
	enough := func(voters []proto.NodeID) bool {
		working := slices.DeleteFunc(slices.Clone(voters), func(id proto.NodeID) bool { return slices.Contains(dead, id) })
		return len(voters) == 0 || len(working)-more >= quorum.Majority(len(voters))
	}
	return enough(c.Incoming) && enough(c.Outgoing)
}

// describeSilence describes why the first of the dead voters does not count.
func (c *State) describeSilence(now time.Duration, dead []proto.NodeID) string {
	p := c.Peer(dead[0])
	if p.otherIncarnation {
		return fmt.Sprintf("%s has lost its data", p.id)
	}
	return fmt.Sprintf("%s has not answered for %v", p.id, (now - p.contact).Round(time.Millisecond))
}

// haveSameMembers reports whether two configurations have the same members in the same roles. Nodes and leaders change the rest
// unasked, so a caller could not know to wait for that.
func haveSameMembers(c proto.Configuration, other proto.Configuration) bool {
	return slices.EqualFunc(c.Members, other.Members, func(m, o proto.Member) bool { return m.ID == o.ID && m.Role == o.Role })
}

// CommittedInTerm reports whether a leader has committed an entry of its own term.
func (c *State) CommittedInTerm() bool {
	term, ok := c.log.Term(c.commitIndex)
	return ok && term == c.currentTerm
}

// IsConfigurationFinal reports whether the configuration in force is committed, and is not joint.
func (c *State) IsConfigurationFinal() bool {
	return c.configuration.Index <= c.commitIndex && !c.configuration.IsJoint()
}

// withGenerations returns c with the index of its entry wherever that is the generation of a slot.
func withGenerations(c proto.Configuration, before proto.Configuration, index proto.Index) proto.Configuration {
	origins, intents := map[proto.NodeID]proto.Origin{}, map[proto.NodeID]proto.Intent{}
	for _, m := range c.Members {
		from := c.Origins[m.ID]
		if was, known := before.Origins[m.ID]; !known || was.Incarnation == proto.AwaitedIncarnation && from.Incarnation != proto.AwaitedIncarnation {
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
func (c *Core) appendConfiguration(now time.Duration, next proto.Configuration) {
	data := withGenerations(next, c.configuration, c.log.Last()+1).Encode()
	next, err := proto.DecodeConfiguration(c.log.Last()+1, data)
	if err != nil {
		panic(fmt.Sprintf("raft: %s would enter an invalid configuration: %v", c.settings.ID, err))
	}
	c.log.AppendRun(proto.EntryRun{Term: c.currentTerm, First: next.Index, Count: 1, Body: proto.AppendEntry(nil, next.Kind(), data)})
	c.Info("enter configuration", "", "entry %d: %s", next.Index, next)
	c.adopt(next)
	c.updatePeers(now)
	c.advanceCommit(now) // a majority may be smaller in it
}

// updatePeers keeps the progress of all other members. Removed members keep theirs for a while,
// so that heartbeats tell them of their removal.
func (c *Core) updatePeers(now time.Duration) {
	before := c.configuration // so that a new leader also tells members that the last change removed
	if len(c.earlier) > 0 {
		before = c.earlier[len(c.earlier)-1]
	}
	for _, m := range slices.Concat(c.configuration.Members, before.Members) {
		p := c.Peer(m.ID)
		_, member := c.configuration.Member(m.ID)
		isNamedNow := p != nil && member && p.incarnation == proto.AwaitedIncarnation && c.configuration.Incarnation(m.ID) != proto.AwaitedIncarnation
		if m.ID == c.settings.ID || p != nil && (!p.removed || !member) && !isNamedNow {
			continue
		}
		c.peers = slices.DeleteFunc(c.peers, func(other *Progress) bool { return other == p })
		next := newProgress(m.ID, c.log.Last()+1, now)
		next.incarnation = before.Incarnation(m.ID)
		if p != nil {
			next.since = now
		}
		c.peers = append(c.peers, next)
	}
	slices.SortFunc(c.peers, func(p, q *Progress) int { return cmp.Compare(p.id, q.id) })
	for _, p := range c.peers {
		if m, member := c.configuration.Member(p.id); member {
			p.incarnation, p.isWitness = c.configuration.Incarnation(p.id), m.Witness
			p.contacts = nil
			if c.configuration.Origins[p.id].Incarnation > 0 {
				p.contacts = []proto.Contact{{ID: p.id, Incarnation: p.incarnation}}
			}
		} else if !p.removed {
			p.removed, p.removedAt = true, now
			c.endTransfer(p)
		}
	}
}

// configurationCommitted continues a change once its entry is committed. It ends a joint phase,
// even if an earlier leader began it (§4.3). A leader that is not a voter any more steps down
// soon, unless its driver has it hand over (§4.2.2).
func (c *Core) configurationCommitted(now time.Duration) {
	switch {
	case c.role != proto.Leader || c.configuration.Index > c.commitIndex || !c.CommittedInTerm():
	case c.configuration.IsJoint() && c.HasAskedSuccessor(): // the successor ends it, or a tick after the handover has failed
	case c.configuration.IsJoint() && c.conditions.HoldsJointPhase: // a later tick ends it
	case c.configuration.IsJoint():
		c.appendConfiguration(now, afterJoint(c.configuration))
	case !c.mayLeadIn(c.configuration) && c.departure == 0:
		c.departure = now + c.settings.HeartbeatInterval // until then it tells all members
	}
}
