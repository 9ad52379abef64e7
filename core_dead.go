package raft

import (
	"slices"
	"time"
)

// Members that have been silent for Config.RemoveDeadAfter leave. A voter leaves only together with the
// promotion of another, so the number of voters never falls.

// isDead reports whether a member has not answered this leader for that long. Time in which this process
// stood still does not count.
func (d *driver) isDead(now time.Duration, p *progress) bool {
	limit := max(d.settings.removeDeadAfter, d.core.settings.electionTimeout)
	return !p.removed && p.disk != awaitedDisk && now-max(p.contact, d.core.awakeSince) >= limit
}

func (d *driver) removeDeadLearner(now time.Duration) {
	c := d.core
	if d.settings.removeDeadAfter == 0 {
		return
	}
	i := slices.IndexFunc(c.peers, func(p *progress) bool { return d.isDead(now, p) && !c.configuration.seat(p.id).holdsVote() })
	if i >= 0 {
		_ = d.tryRemoval(now, changeWanted{}, c.peers[i])
	}
}

// promoteOrSwap promotes a learner that has caught up, in place of the voter that has been dead for longest.
// While a voter is silent and not dead yet, it waits: a dead voter that stays behind a promotion would make
// the majority larger, and might never be swapped. A member that returns to its own vote replaces nobody,
// unless it cannot be promoted otherwise.
func (d *driver) promoteOrSwap(now time.Duration, u *catchUp, s seat, promotion changeWanted) error {
	c := d.core
	var silent *progress
	for _, p := range c.peers {
		if p.answered <= u.heartbeat && !p.removed && c.configuration.seat(p.id).holdsVote() && (silent == nil || p.contact < silent.contact) {
			silent = p
		}
	}
	if silent == nil || s.holdsVote() {
		if err := d.tryChange(now, promotion, nil); err == nil || silent == nil {
			return err
		}
	}
	if !d.isDead(now, silent) {
		return nil
	}
	return d.tryRemoval(now, promotion, silent)
}

// tryRemoval makes a change together with the removal of a dead member.
func (d *driver) tryRemoval(now time.Duration, e changeWanted, dead *progress) error {
	c := d.core
	before := c.configuration.index
	e.changes = append(e.changes, MemberChange{Kind: ChangeRemove, Member: Member{ID: dead.id}})
	err := d.tryChange(now, e, nil)
	if c.configuration.index != before {
		c.warn("remove dead member", dead.id, "it has not answered for %v", (now - dead.contact).Round(time.Millisecond))
	}
	return err
}
