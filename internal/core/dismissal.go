package core

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// How a node learns of a removal that its log does not show. Nothing here is needed for safety: a dismissed node only stops
// campaigning, or stops.

// Dismissed reports that a leader, with the log committed up to At, does not have this node as a member.
type Dismissed struct {
	By proto.NodeID
	At proto.EntryID
}

// handleDismissed believes a leader whose log is later than this node's configuration, unless it has followed a later one. A
// node that may be on its way in goes on waiting to be added, unless a leader has invited it. So does an initial member that has
// got no entry, because a removed one that is started on an empty disk looks the same.
func (c *Core) handleDismissed(now time.Duration, e Dismissed) {
	isLater := e.At.Term > c.log.LastTerm() || e.At.Term == c.log.LastTerm() && e.At.Index >= c.configuration.Index
	isInvited, wasMember := c.settings.Begins == proto.ByInvitation, c.belonged && c.hasCommitted(c.Counts)
	if !isLater || e.At.Term < c.followedTerm || c.leader != "" || c.ending != nil {
		return
	}
	c.DiscardPartial()
	mayBeComing := c.log.Last() <= BootstrapIndex || !wasMember && (c.settings.Begins.Joins() || c.removed)
	if mayBeComing && !isInvited {
		return
	}
	if c.hasUnprovenState() { // so it records no removal either
		_ = c.Fail(c.UnprovenStateError())
		return
	}
	c.Info("learn of removal", e.By, "it leads, and this node is no member as of entry %d", e.At.Index)
	c.becomeFollower(now, c.currentTerm, "")
	c.learned.DismissedAt, c.removed = e.At.Index, true
	c.NoteChange()
	if _, hasHadLeader := c.LeaderContact(now); isInvited || !c.settings.Begins.Joins() || hasHadLeader { // otherwise it asks to join again
		c.endRemoved(c.removedError())
	}
}

// endDismissal forgets a dismissal once a later configuration arrives.
func (c *Core) endDismissal(next proto.Configuration) {
	if next.Index > c.learned.DismissedAt {
		c.learned.DismissedAt = 0
	}
}
