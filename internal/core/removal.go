package core

import (
	"fmt"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// forgetRemoved forgets removed members once they know of their removal, or after ten election
// timeouts. For a voter those count from the commit.
func (c *Core) forgetRemoved(now time.Duration) {
	for _, p := range c.peers {
		if p.removed && c.MaySucceed(p.id) {
			p.removedAt = now
		}
	}
	c.peers = slices.DeleteFunc(c.peers, func(p *Progress) bool {
		return p.removed && (p.knowsRemoval || p.incarnation == proto.AwaitedIncarnation || now >= p.removedAt+10*c.settings.ElectionTimeout)
	})
}

// depart handles the end of the leadership of a node that is not a voter. The node stops if it is
// not a member either, unless it waits to be added.
func (c *Core) depart() {
	c.departure = 0
	if _, member := c.configuration.Member(c.settings.ID); member || !c.belonged {
		return
	}
	c.endRemoved(fmt.Errorf("%w: node %s committed its own removal as leader, in entry %d", proto.ErrRemoved, c.settings.ID, c.configuration.Index))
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

// endRemoved stops a node whose incarnation belongs to no member, once that is recorded on disk. The next process on
// the directory may not learn it from its peers.
func (c *Core) endRemoved(err error) {
	if c.ending == nil {
		c.removed, c.ending, c.endingAfter = true, err, c.NoteChange()
	}
}

// abandonIncarnation stops a node whose incarnation does not count, after giving its directory a new one. So no node ever
// counts the old one again, even if no peer contacts the next process on that directory.
func (c *Core) abandonIncarnation(err error) error {
	if c.ending == nil {
		c.settings.Incarnation, c.joined = c.random.Uint64()|1, true
		c.contactEnds = 0 // this node does not count any more
		c.endRemoved(err)
	}
	return c.ending
}

// noteAdded makes an empty initial member that has given its incarnation up forget that, once a leader addresses the one that
// it has drawn since. It is then being added, and the older configurations through which it catches up say nothing about it.
func (c *Core) noteAdded(called uint64) {
	if c.removed && c.ending == nil && called == c.settings.Incarnation && c.log.Last() == BootstrapIndex {
		c.removed, c.bootstrapped = false, c.NoteChange()
	}
}

// postponeStop makes a removed node wait for three more election timeouts before it stops. It may
// have been added again at the last moment, or be about to. Leaders and candidates that count on its incarnation send
// requests more often than that.
func (c *Core) postponeStop(now time.Duration) {
	if c.removed {
		c.restartTimer(now, removedWait)
	}
}

// removedError returns the error with which a node stops if its incarnation belongs to no member and no
// leader or candidate has sent it a request.
func (c *Core) removedError() error {
	if at := c.learned.DismissedAt; at > 0 {
		return fmt.Errorf("%w: node %s is no member as of entry %d; to have it added again, start it with Join", proto.ErrRemoved, c.settings.ID, at)
	}
	if _, member := c.configuration.Member(c.settings.ID); member {
		return fmt.Errorf("%w: node %s cannot use this storage, because its cluster expects another incarnation or a longer log; call RecoverCluster if no other member has the data; otherwise "+proto.DiscardData+", then "+proto.AddAgain,
			proto.ErrOtherDisk, c.settings.ID)
	}
	return fmt.Errorf("%w: node %s is not in the configuration of entry %d; to have it added again, start it with Join",
		proto.ErrRemoved, c.settings.ID, c.configuration.Index)
}
