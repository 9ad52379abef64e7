package raft

import (
	"slices"
	"time"
)

// How a node stands to its cluster, and what it has learned about clusters before it belonged to one.

// standing is what procedures need to know beyond the [view].
type standing struct {
	counts    bool // this node is a member with its present disk
	isSettled bool // the configuration is committed, and not joint
	follows   bool // this node has heard from a leader within an election timeout
	isCurrent bool // this node has the configuration of a living leader
	isLeaving bool // a leader is about to confirm the removal of this node

	withholdsState     bool // it may differ from the majority's
	mayBeCopy          bool // see [core.claimedName]
	hasCommittedInTerm bool
	committed          configuration
	ledSince           Index  // the earliest configuration in which a leader has led it since its start; 0: none has
	newLeader          NodeID // a leader that the log does not name; empty if none is known

	// This node knows no cluster. It waits to be added, or for the first candidate since the founding.
	knowsNone bool
	survivors []NodeID  // members of a cluster that it has met, and that are not among its Peers
	wasKnown  bool      // that cluster knows this node with another disk
	invited   []Contact // the founders that may still begin with these disks
}

func (d *driver) standing(now time.Duration) standing {
	c := d.core
	s := standing{counts: c.counts(c.configuration), isSettled: c.isSettled(), newLeader: d.addresses.newLeader.ID}
	s.hasCommittedInTerm, s.committed = c.committedInTerm(), c.configurationAt(c.commitIndex)
	s.withholdsState, s.mayBeCopy = c.withholdsState(), c.claimedName() != ""
	s.follows = c.heardLeader && now < c.leaderContact+c.settings.electionTimeout
	s.isCurrent = c.role == Leader || s.follows && d.reconfiguration.announced == c.configuration.index
	s.ledSince = d.reconfiguration.ledSince
	s.isLeaving = s.follows && c.belonged && !s.counts
	for _, met := range c.learned.met {
		if met.ID == c.settings.id {
			s.wasKnown = disksDiffer(met.Incarnation, c.settings.incarnation)
		} else if d.settings.peers[met.ID] == "" {
			s.survivors = append(s.survivors, met.ID)
		}
	}
	s.knowsNone = c.isNew() && now >= d.missedUntil && len(s.survivors) == 0 || c.standsAlone() && c.currentTerm == foundingTerm
	for _, founder := range c.learned.invited {
		if expectsFounder(c.configuration, founder) {
			s.invited = append(s.invited, founder)
		}
	}
	return s
}

// expectsFounder reports whether a founder is still in its first generation, and has no other disk.
func expectsFounder(c configuration, founder Contact) bool {
	s := c.seat(founder.ID)
	return s.isMember() && s.added == 0 && !disksDiffer(s.disk, founder.Incarnation)
}

// clusterMet: a node that knows a cluster has answered this node's request to join.
type clusterMet struct {
	peer    NodeID
	members []Contact // empty if it runs a release up to 0.2.0
}

// meet makes a new node remember a member of a cluster, and those that it lists. As long as one of them
// may have its disk, the node founds no other cluster.
func (c *core) meet(peer NodeID, members []Contact) {
	if !c.isNew() || !isValidID(peer) {
		return
	}
	for _, m := range append(slices.Clip(members), Contact{ID: peer}) {
		isNoFounder := m.ID != c.settings.id || disksDiffer(m.Incarnation, c.settings.incarnation)
		if _, isKnown := diskIn(c.learned.met, m.ID); !isKnown && isNoFounder && isValidID(m.ID) && len(c.learned.met) < maxContacts {
			c.learned.met = append(slices.Clip(c.learned.met), m)
			c.noteChange()
		}
	}
}

// forgetLearned drops what the log has made needless.
func (d *driver) forgetLearned() {
	c, l := d.core, &d.core.learned
	if l.met != nil && c.configuration.index > 0 {
		l.met = nil
		c.noteChange()
	}
	if l.isAlone && c.namesOtherDisk() {
		l.isAlone = false
		c.noteChange()
	}
	if l.invited != nil && c.isSettled() && !slices.ContainsFunc(l.invited, func(founder Contact) bool { return c.configuration.disk(founder.ID) == anyFounder }) {
		l.invited = nil
		c.noteChange()
	}
}

// roster lists the members for a request. It has those whose removal is not committed too, because a founder
// that is missing from it gives its seat up for good.
func (c *core) roster() []Contact {
	roster := c.configuration.roster()
	for _, m := range c.configurationAt(c.commitIndex).roster() {
		if _, isListed := diskIn(roster, m.ID); !isListed {
			roster = append(roster, m)
		}
	}
	if len(roster) > maxContacts {
		return nil
	}
	return roster
}

// abandonFounding makes a founder wait to be added, because its cluster exists and has removed it. That is
// safe as long as it has no entries: from then on its disk counts only where a configuration names it.
func (c *core) abandonFounding(h Header, members []Contact) {
	disk, isListed := diskIn(members, c.settings.id)
	isOut := len(members) > 0 && (!isListed || disk == awaitedDisk)
	if isOut && h.Fingerprint == c.settings.fingerprint && c.standsAlone() && c.log.last() == foundingIndex && c.role != Candidate {
		c.joined = true
		c.noteChange()
		c.note("wait to be added", h.From, "the cluster that this node was to found exists, and has other members")
	}
}
