package core

import (
	"slices"

	proto "github.com/raft/raft/internal/proto"
)

// ClusterSeen reports that a node that knows a cluster has answered this node's join request.
type ClusterSeen struct {
	Peer    proto.NodeID
	Members []proto.Contact
}

// recordCluster makes a new node remember a member of a cluster, and the members that it lists. As long as one of
// them may still have its disk, the node bootstraps no other cluster.
func (c *Core) recordCluster(peer proto.NodeID, members []proto.Contact) {
	if !c.IsNew() || !proto.IsValidID(peer) {
		return
	}
	for _, m := range append(slices.Clip(members), proto.Contact{ID: peer}) {
		isNoInitialMember := m.ID != c.settings.ID || proto.IncarnationsDiffer(m.Incarnation, c.settings.Incarnation)
		if _, isKnown := proto.FindIncarnation(c.learned.KnownMembers, m.ID); !isKnown && isNoInitialMember && proto.IsValidID(m.ID) &&
			len(c.learned.KnownMembers) < proto.MaxContacts {
			c.learned.KnownMembers = append(slices.Clip(c.learned.KnownMembers), m)
			c.NoteChange()
		}
	}
}

// stopIfListed stops a new node without Join once a list of members names another incarnation of it. It has lost its data, and
// would wait for ever.
func (c *Core) stopIfListed(peer proto.NodeID, members []proto.Contact) {
	named, _ := proto.FindIncarnation(members, c.settings.ID)
	if c.IsNew() && !c.settings.Begins.Joins() && c.ending == nil && proto.IncarnationsDiffer(named, c.settings.Incarnation) {
		c.ending, c.endingAfter = c.lostDataError(peer, named), c.NoteChange()
	}
}

// forgetLearned drops the learned facts that the log has superseded.
func (c *Core) forgetLearned() {
	l := &c.learned
	if l.KnownMembers != nil && c.configuration.Index > 0 && !c.isBlank() {
		l.KnownMembers = nil
		c.NoteChange()
	}
	if l.IsAlone && c.namesOtherIncarnation() {
		l.IsAlone = false
		c.NoteChange()
	}
}
