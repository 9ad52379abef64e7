package driver

import (
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// Shortfall names members on which a group cannot count, and which cannot tell that themselves. Only a leader has any.
type Shortfall struct {
	Vacant   proto.NodeID   // it is between two incarnations
	NewVoter proto.NodeID   // it has got its vote before the log, and so takes itself for a newcomer
	Missing  []proto.NodeID // their hosts answer, and have not shown that they have these voters
	Awaited  proto.NodeID   // it is a learner that gets another role or replaces a member once it has caught up, and its host answers
}

// Shortfall returns these members. Of those that are not missing it names one of each kind.
func (d *Driver) Shortfall(now time.Duration) (s Shortfall) {
	c := d.core
	if c.Role() != proto.Leader {
		return s
	}
	for _, q := range d.reconciler.searches {
		if c.Configuration().Slot(q.id).IsVacant {
			s.Vacant = q.id
		}
		if d.missesVoter(now, q.id) {
			s.Missing = append(s.Missing, q.id)
		}
	}
	for _, p := range d.followers {
		if d.mayVoteWithoutLog(p) {
			s.NewVoter = p.ID()
		}
		if d.missesVoter(now, p.ID()) {
			s.Missing = append(s.Missing, p.ID())
		}
		if slot := c.Configuration().Slot(p.ID()); slot.Role == proto.Learner && slot.Intent.IsPending() && !d.isHostDown(p.ID()) {
			s.Awaited = p.ID()
		}
	}
	return s
}

// missesVoter reports whether a leader lacks the proof that a voter still has its disk, or has got its vote back. A host
// without its disk cannot know which groups have yet to send it a heartbeat, so only an answer counts. Initial members have
// just answered their first leader. The pulses (host heartbeats) announce the followers that are left out, see [PeerReturned].
func (d *Driver) missesVoter(now time.Duration, id proto.NodeID) bool {
	c := d.core
	slot, p := c.Configuration().Slot(id), d.follower(id)
	switch {
	case !slot.HoldsVote() || d.isHostDown(id):
		return false
	case p == nil || slot.IsVacant || !proto.Votes(slot.Role) || p.HasOtherIncarnation():
		return true
	default:
		isFirstLeader := c.Log().LastTermStart() <= core.BootstrapIndex+1
		return d.sleep.RestsUntil(p.ID()) != core.Never && (now >= p.Contact()+c.ElectionTimeout() || p.Answered() == 0 && !isFirstLeader)
	}
}

// isHostDown reports whether the pulses to a peer fail, or the calls of this leader if it gets no pulses, as in group 0.
func (d *Driver) isHostDown(id proto.NodeID) bool {
	c := d.core
	if link := d.links().To(id); link.Peer != "" {
		return link.IsAbsent
	}
	p := d.follower(id)
	return p != nil && p.LastError() != "" && !p.HasOtherIncarnation() && c.Configuration().Votes(id) // one that returns refuses calls too
}

// mayVoteWithoutLog reports whether a voter has yet to show that it has the entry of its addition. A new leader knows
// that of no follower, and trusts a silent one only if an earlier leader has had it as a learner.
func (d *Driver) mayVoteWithoutLog(p *follower) bool {
	c := d.core
	slot := c.Configuration().Slot(p.ID())
	if !slot.IsMember() || !proto.Votes(slot.Role) {
		return false
	}
	needsSnapshot := p.Transfer() != nil || p.AwaitsTransfer()
	isSilent := p.IsProbing() && (p.LastError() != "" || p.HasOtherIncarnation() || d.isAsleep || d.links().To(p.ID()).IsAbsent)
	wasLearner := slot.Added < slot.Generation && slot.Added < c.Log().LastTermStart()
	return p.Match() < slot.Added && !(isSilent && wasLearner) || needsSnapshot && p.Match() < slot.Generation
}
