package driver

import (
	"cmp"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// A leader removes members that have been silent for Config.RemoveDeadAfter. It removes a voter only together with
// the promotion of another, so the number of voters never falls.

// isDead reports whether a member has not answered this leader for RemoveDeadAfter. Time in which this process was
// paused does not count.
func (d *Driver) isDead(now time.Duration, p *follower) bool {
	return !p.IsRemoved() && p.Incarnation() != proto.AwaitedIncarnation && now >= d.deadAt(p)
}

func (d *Driver) deadAt(p *follower) time.Duration {
	return max(p.Contact(), p.excusedUntil) + min(max(d.settings.RemoveDeadAfter, d.core.ElectionTimeout()), core.Never/2)
}

// excusePause keeps a time in which this process stood still from counting against the followers, or against this leader.
func (d *Driver) excusePause(now, pause time.Duration) {
	for _, p := range d.followers {
		p.excusedUntil = min(now, max(p.Contact(), p.excusedUntil)+pause)
	}
	d.service.Since = min(now, d.service.Since+pause)
}

// deadMembers returns the members that are to be removed. A replacement may have the address of one of them, and
// must become a learner before the swap.
func (d *Driver) deadMembers(now time.Duration) (dead []proto.NodeID) {
	for _, p := range d.followers {
		if d.settings.RemoveDeadAfter > 0 && d.isDead(now, p) && !p.IsWitness() {
			dead = append(dead, p.ID())
		}
	}
	return dead
}

func (d *Driver) removeDeadLearner(now time.Duration) {
	c := d.core
	if d.settings.RemoveDeadAfter == 0 {
		return
	}
	i := slices.IndexFunc(d.followers, func(p *follower) bool { return d.isDead(now, p) && !c.Configuration().Slot(p.ID()).HoldsVote() })
	if i >= 0 {
		_ = d.tryRemoval(now, ChangeRequested{}, d.followers[i])
	}
}

// promoteOrSwap promotes a learner that has caught up, and removes a dead voter in the same change. It picks the
// voter that has been silent longest, if that leaves a working majority. It waits while a voter is silent but not
// yet dead, because a dead voter that remains after a promotion enlarges the majority and might never be swapped.
// A member that gets its own vote back replaces no voter, and only data members replace each other.
func (d *Driver) promoteOrSwap(now time.Duration, u *catchUp, s proto.Slot, promotion ChangeRequested) (err error) {
	c := d.core
	silent := slices.DeleteFunc(slices.Clone(d.followers), func(p *follower) bool {
		return p.Answered() > u.heartbeat || p.IsRemoved() || p.IsWitness() || !c.Configuration().Slot(p.ID()).HoldsVote()
	})
	if len(silent) == 0 || s.HoldsVote() || s.Witness {
		return d.tryChange(now, promotion, nil)
	}
	slices.SortStableFunc(silent, func(a, b *follower) int { return cmp.Compare(a.Contact(), b.Contact()) })
	for _, p := range silent {
		if !d.isDead(now, p) {
			return nil
		}
		if err = d.tryRemoval(now, promotion, p); err == nil {
			break
		}
	}
	return err
}

// tryRemoval makes a change together with the removal of a dead member.
func (d *Driver) tryRemoval(now time.Duration, e ChangeRequested, dead *follower) error {
	c := d.core
	before := c.Configuration().Index
	e.Changes = append(slices.Clip(e.Changes), proto.MemberChange{Kind: proto.ChangeRemove, Member: proto.Member{ID: dead.ID()}})
	err := d.tryChange(now, e, nil)
	if c.Configuration().Index != before {
		c.Warn("remove dead member", dead.ID(), "it has not answered for %v", (now - dead.Contact()).Round(time.Millisecond))
	}
	return err
}
