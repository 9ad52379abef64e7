package membership

import (
	"cmp"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// A leader removes members that have been silent for Config.RemoveDeadAfter. Each removal of a voter is paid for by a
// promotion: one in the same change, or an earlier one that has left a surplus.

// isDead reports whether a member has not answered this leader for RemoveDeadAfter. Time in which this process was
// paused does not count.
func (m *Members) isDead(t *part.Turn, p *part.Follower) bool {
	return m.settings.RemoveDeadAfter > 0 && counts(p) && t.Now >= m.deadAt(t, p)
}

func (m *Members) deadAt(t *part.Turn, p *part.Follower) time.Duration {
	return max(p.Contact(), p.ExcusedUntil) + min(max(m.settings.RemoveDeadAfter, t.ElectionTimeout()), core.Never/2)
}

// deadMembers returns the members that are to be removed. A replacement may have the address of one of them, and
// must become a learner before the swap.
func (m *Members) deadMembers(t *part.Turn) (dead []proto.NodeID) {
	for _, p := range t.Followers {
		if m.isDead(t, p) && !p.IsWitness() {
			dead = append(dead, p.ID())
		}
	}
	return dead
}

// removeDead removes a dead member that needs no successor. It precedes the promotions, because a swap would keep a surplus for good.
func (m *Members) removeDead(f Facts) {
	dead := m.deadMembers(f.Turn)
	if i := slices.IndexFunc(dead, f.HoldsVote); i >= 0 && hasSurplus(f.Configuration()) {
		_ = m.tryRemoval(f, ChangeRequested{}, f.Follower(dead[i]))
	}
	if i := slices.IndexFunc(f.Followers, func(p *part.Follower) bool { return m.isDead(f.Turn, p) && !f.HoldsVote(p.ID()) }); i >= 0 {
		_ = m.tryRemoval(f, ChangeRequested{}, f.Followers[i])
	}
}

// hasSurplus reports whether a data member has got its vote since the last removal, and the number of voters is even. That is how
// it looks when a successor has come early. A dead voter then costs a failure that the cluster could bear without it.
// An odd number may be meant as the cluster's new size, so it stays.
func hasSurplus(c proto.Configuration) bool {
	voters, hasGrown := 0, false
	for _, one := range slices.Concat(c.Members, c.Vacancies) {
		if s := c.Slot(one.ID); s.HoldsVote() {
			voters++
			hasGrown = hasGrown || c.Votes(s.ID) && !s.Witness && s.Generation > c.LastRemoval
		}
	}
	return hasGrown && voters%2 == 0 && voters > 2
}

// promoteOrSwap promotes a learner that has caught up, and removes a dead voter in the same change. It picks the
// voter that has been silent longest, if that leaves a working majority. It waits while a voter is silent but not
// yet dead, because a dead voter that remains after a promotion enlarges the majority and might never be swapped.
// A member that gets its own vote back replaces no voter, and only data members replace each other.
func (m *Members) promoteOrSwap(f Facts, u *catchUp, s proto.Slot, promotion ChangeRequested) (err error) {
	silent := slices.DeleteFunc(slices.Clone(f.Followers), func(p *part.Follower) bool {
		return p.Answered() > u.heartbeat || p.IsRemoved() || p.IsWitness() || !f.HoldsVote(p.ID())
	})
	if len(silent) == 0 || s.HoldsVote() || s.Witness {
		return m.tryChange(f, promotion, nil)
	}
	slices.SortStableFunc(silent, func(a, b *part.Follower) int { return cmp.Compare(a.Contact(), b.Contact()) })
	for _, p := range silent {
		if !m.isDead(f.Turn, p) {
			return nil
		}
		if err = m.tryRemoval(f, promotion, p); err == nil {
			break
		}
	}
	return err
}

// tryRemoval makes a change together with the removal of a dead member.
func (m *Members) tryRemoval(f Facts, e ChangeRequested, dead *part.Follower) error {
	before := m.decided.Next
	e.Changes = append(slices.Clip(e.Changes), proto.MemberChange{Kind: proto.ChangeRemove, Member: proto.Member{ID: dead.ID()}})
	err := m.tryChange(f, e, nil)
	if m.decided.Next != before {
		f.Warn("remove dead member", dead.ID(), "it has not answered for %v", (f.Now - dead.Contact()).Round(time.Millisecond))
	}
	return err
}
