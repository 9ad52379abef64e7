package core

import (
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// MembershipView is what procedures need to know beyond the [View].
type MembershipView struct {
	Counts    bool // this node is a member with its present disk
	IsSettled bool // the configuration is committed, and not joint
	Follows   bool // this node has heard from a leader within an election timeout
	IsCurrent bool // this node has the configuration of a living leader
	IsLeaving bool // a leader is about to confirm the removal of this node

	WithholdsState     bool // it may differ from the majority's
	MayBeCopy          bool // see [Core.claimedName]
	HasCommittedInTerm bool
	Committed          proto.Configuration
	LedSince           proto.Index  // the earliest configuration in which it has had a leader since its start; 0 if none
	NewLeader          proto.NodeID // a leader that the log does not name; empty if none is known

	// This node knows no cluster. It waits to be added, or for the first candidate since the founding.
	KnowsNone bool
	Survivors []proto.NodeID  // members of a cluster that it has seen, and that are not among its Peers
	WasKnown  bool            // that cluster knows this node with another disk
	Invited   []proto.Contact // the founders that may still begin with these disks
}

// MembershipView returns this node's relation to its cluster.
func (d *Driver) MembershipView(now time.Duration) MembershipView {
	c := d.core
	s := MembershipView{Counts: c.Counts(c.configuration), IsSettled: c.isSettled(), NewLeader: d.addresses.newLeader.ID}
	s.HasCommittedInTerm, s.Committed = c.committedInTerm(), c.ConfigurationAt(c.commitIndex)
	s.WithholdsState, s.MayBeCopy = c.withholdsState(), c.claimedName() != ""
	s.Follows = c.heardLeader && now < c.leaderContact+c.settings.ElectionTimeout
	s.IsCurrent = c.role == proto.Leader || s.Follows && d.reconfiguration.announced == c.configuration.Index
	s.LedSince = d.reconfiguration.ledSince
	s.IsLeaving = s.Follows && c.belonged && !s.Counts
	for _, met := range c.learned.Met {
		if met.ID == c.settings.ID {
			s.WasKnown = proto.DisksDiffer(met.Incarnation, c.settings.Incarnation)
		} else if d.settings.Peers[met.ID] == "" {
			s.Survivors = append(s.Survivors, met.ID)
		}
	}
	s.KnowsNone = c.isNew() && now >= d.missedUntil && len(s.Survivors) == 0 || c.standsAlone() && c.currentTerm == FoundingTerm
	for _, founder := range c.learned.Invited {
		if expectsFounder(c.configuration, founder) {
			s.Invited = append(s.Invited, founder)
		}
	}
	return s
}

// expectsFounder reports whether a founder is still in its first generation, and has no other disk.
func expectsFounder(c proto.Configuration, founder proto.Contact) bool {
	s := c.Slot(founder.ID)
	return s.IsMember() && s.Added == 0 && !proto.DisksDiffer(s.Disk, founder.Incarnation)
}

// ClusterMet reports that a node that knows a cluster has answered this node's join request.
type ClusterMet struct {
	Peer    proto.NodeID
	Members []proto.Contact // empty if it runs a release up to 0.2.0
}

// recordCluster makes a new node remember a member of a cluster, and the members that it lists. As long as one of
// them may still have its disk, the node founds no other cluster.
func (c *Core) meet(peer proto.NodeID, members []proto.Contact) {
	if !c.isNew() || !proto.IsValidID(peer) {
		return
	}
	for _, m := range append(slices.Clip(members), proto.Contact{ID: peer}) {
		isNoFounder := m.ID != c.settings.ID || proto.DisksDiffer(m.Incarnation, c.settings.Incarnation)
		if _, isKnown := proto.FindDisk(c.learned.Met, m.ID); !isKnown && isNoFounder && proto.IsValidID(m.ID) && len(c.learned.Met) < proto.MaxContacts {
			c.learned.Met = append(slices.Clip(c.learned.Met), m)
			c.noteChange()
		}
	}
}

// forgetLearned drops the learned facts that the log has superseded.
func (d *Driver) forgetLearned() {
	c, l := d.core, &d.core.learned
	if l.Met != nil && c.configuration.Index > 0 {
		l.Met = nil
		c.noteChange()
	}
	if l.IsAlone && c.namesOtherDisk() {
		l.IsAlone = false
		c.noteChange()
	}
	if l.Invited != nil && c.isSettled() && !slices.ContainsFunc(l.Invited, func(founder proto.Contact) bool { return c.configuration.Disk(founder.ID) == proto.AnyFounder }) {
		l.Invited = nil
		c.noteChange()
	}
}

// memberDisks lists the members for a request. It includes those whose removal is not committed, because a founder
// that is missing from the list gives up its slot for good.
func (c *Core) memberDisks() []proto.Contact {
	roster := c.configuration.MemberDisks()
	for _, m := range c.ConfigurationAt(c.commitIndex).MemberDisks() {
		if _, isListed := proto.FindDisk(roster, m.ID); !isListed {
			roster = append(roster, m)
		}
	}
	if len(roster) > proto.MaxContacts {
		return nil
	}
	return roster
}

// abandonFounding makes a founder wait to be added, because its cluster exists and has removed it. That is
// safe as long as it has no entries: from then on its disk counts only where a configuration names it.
func (c *Core) abandonFounding(h proto.Header, members []proto.Contact) {
	disk, isListed := proto.FindDisk(members, c.settings.ID)
	isOut := len(members) > 0 && (!isListed || disk == proto.AwaitedDisk)
	if isOut && h.Fingerprint == c.settings.Fingerprint && c.standsAlone() && c.log.last() == FoundingIndex && c.role != proto.Candidate {
		c.joined = true
		c.noteChange()
		c.info("wait to be added", h.From, "the cluster that this node was to found exists, and has other members")
	}
}
