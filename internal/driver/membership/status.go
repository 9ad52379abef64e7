package membership

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// TroubleOf says in words what is wrong with a follower.
func (m *Members) TroubleOf(f Facts, p *part.Follower) string {
	switch found := cmp.Or(f.Refusals[p.ID()], f.Reach.To(p.ID()).Finding()); {
	case found != "":
		return found
	case p.IsFull && p.LastError() == "":
		return "its disk is full"
	case p.Incarnation() == proto.AwaitedIncarnation:
		return strings.TrimPrefix(m.queryOf(p.ID()).lastError+"; it has not answered since it was added", "; ")
	case f.LacksCompacted(p) && f.WithholdsState():
		return "it needs a snapshot, and this node sends none until its state agrees with a majority"
	case f.LacksCompacted(p) && p.Transfer() == nil:
		return fmt.Sprintf("it needs entries from %d on, and the log starts at %d: it waits for a snapshot", p.Next(), f.Log().FirstKept())
	case p.Incarnation() == proto.AnyInitialMember && !p.IsRemoved():
		return strings.TrimPrefix(p.Trouble()+"; it has not been heard from since the cluster was bootstrapped", "; ")
	default:
		return p.Trouble()
	}
}

// Shortfall names members on which a group cannot count, and which cannot tell that themselves. Only a leader has any.
type Shortfall struct {
	Vacant   proto.NodeID   // it is between two incarnations
	NewVoter proto.NodeID   // it has got its vote before the log, and so takes itself for a newcomer
	Missing  []proto.NodeID // their hosts answer, and have not shown that they have these voters
	Awaited  proto.NodeID   // it is a learner that gets another role or replaces a member once it has caught up, and its host answers
}

// Shortfall returns these members. Of those that are not missing it names one of each kind.
func (m *Members) Shortfall(t *part.Turn) (s Shortfall) {
	for _, q := range m.slotQueries {
		if t.Configuration().Slot(q.subject()).IsVacant {
			s.Vacant = q.subject()
		}
		if missesVoter(t, q.subject()) {
			s.Missing = append(s.Missing, q.subject())
		}
	}
	for _, p := range t.Followers {
		if mayVoteWithoutLog(t, p) {
			s.NewVoter = p.ID()
		}
		if missesVoter(t, p.ID()) {
			s.Missing = append(s.Missing, p.ID())
		}
		if slot := t.Configuration().Slot(p.ID()); slot.Role == proto.Learner && slot.Intent.IsPending() && !isHostDown(t, p.ID()) {
			s.Awaited = p.ID()
		}
	}
	return s
}

// missesVoter reports whether a leader lacks the proof that a voter still has its disk, or has got its vote back. A host
// without its disk cannot know which groups have yet to send it a heartbeat, so only an answer counts. Initial members have
// just answered their first leader. The pulses announce the followers that get no heartbeats.
func missesVoter(t *part.Turn, id proto.NodeID) bool {
	switch slot, p := t.Configuration().Slot(id), t.Follower(id); {
	case !slot.HoldsVote() || isHostDown(t, id):
		return false
	case p == nil || slot.IsVacant || !proto.Votes(slot.Role) || p.HasOtherIncarnation():
		return true
	default:
		isFirstLeader := t.Log().LastTermStart() <= core.BootstrapIndex+1
		return !p.IsAsleep && !p.IsLeftOut && (!t.IsInContact(p) || p.Answered() == 0 && !isFirstLeader)
	}
}

// isHostDown reports whether the pulses to a peer fail, or the calls of this leader if it gets no pulses, as in group 0.
func isHostDown(t *part.Turn, id proto.NodeID) bool {
	if link := t.Links().To(id); link.Peer != "" {
		return link.IsAbsent
	}
	p := t.Follower(id)
	return p != nil && p.LastError() != "" && !p.HasOtherIncarnation() && t.Configuration().Votes(id) // one that returns refuses calls too
}

// mayVoteWithoutLog reports whether a voter has yet to show that it has the entry of its addition. A new leader knows
// that of no follower, and trusts a silent one only if an earlier leader has had it as a learner.
func mayVoteWithoutLog(t *part.Turn, p *part.Follower) bool {
	slot := t.Configuration().Slot(p.ID())
	if !slot.IsMember() || !proto.Votes(slot.Role) {
		return false
	}
	needsSnapshot := p.Transfer() != nil || p.AwaitsTransfer()
	isSilent := p.IsProbing() && (p.LastError() != "" || p.HasOtherIncarnation() || t.IsAsleep || t.Links().To(p.ID()).IsAbsent)
	wasLearner := slot.Added < slot.Generation && slot.Added < t.Log().LastTermStart()
	return p.Match() < slot.Added && !(isSilent && wasLearner) || needsSnapshot && p.Match() < slot.Generation
}
