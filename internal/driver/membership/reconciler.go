package membership

import (
	"slices"

	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// The reconciler makes the changes that the intents in the configuration call for, one at a time. It needs only
// the log and what a leader sees of its peers, so each leader continues where the last one ended.

// reconciler is empty unless this node leads.
type reconciler struct {
	builtFor    proto.Index // the configuration that catchUps and slotQueries belong to
	catchUps    []catchUp
	slotQueries []*query
	waits       []intentWait
}

// RepairConsentTimeouts is for how many election timeouts a leader does not promote a member after consenting to its
// repair. The member may be about to give its incarnation up.
const RepairConsentTimeouts = 10

func (m *Members) reconcile(f Facts) {
	if !f.Serves() || !m.isFinal(f.Turn) || !f.CommittedInTerm() {
		return
	}
	if m.builtFor != f.Configuration().Index {
		m.loadIntents(f.Turn)
	}
	for _, q := range m.slotQueries {
		m.advanceSlot(f, q)
	}
	m.removeDead(f)
	for i := 0; i < len(m.catchUps) && m.decided.Next == nil; i++ {
		m.advanceCatchUp(f, &m.catchUps[i])
	}
	m.awaitBlankMembers(f)
	m.reconcileSessionNames(f.Turn)
}

// loadIntents lists what a new configuration leaves to do. What is known about a member holds for one generation.
func (m *Members) loadIntents(t *part.Turn) {
	c := t.Configuration()
	r := reconciler{builtFor: c.Index, waits: m.waits}
	for _, one := range slices.Concat(c.Members, c.Vacancies) {
		s := c.Slot(one.ID)
		isOwn := s.Generation > c.CopiedAt // otherwise the original waits for the same node
		if isOwn && (s.Incarnation == proto.AwaitedIncarnation || s.IsVacant && s.Intent.Generation > 0) {
			r.slotQueries = append(r.slotQueries, m.queryFor(t, s))
		}
		if s.IsMember() && s.Intent.IsPending() && one.ID != t.ID() {
			r.catchUps = append(r.catchUps, m.catchUpFor(t, s))
		}
	}
	m.reconciler = r
}

// catchUpFor returns the catch-up of a member: one that is under way, or a new one.
func (m *Members) catchUpFor(t *part.Turn, s proto.Slot) catchUp {
	for _, u := range m.catchUps {
		if u.id == s.ID && u.generation == s.Generation {
			return u
		}
	}
	u := catchUp{id: s.ID, generation: s.Generation}
	u.restart(t, 0)
	if s.Intent.Stage == proto.StageMayRepair {
		u.notBefore += RepairConsentTimeouts * t.ElectionTimeout()
	} else {
		m.decided.Heartbeats = true // so that its first round need not wait for the next ones
	}
	return u
}

// advanceCatchUp promotes a learner that is ready, or applies its fallback if it cannot be promoted.
func (m *Members) advanceCatchUp(f Facts, u *catchUp) {
	s := f.Configuration().Slot(u.id)
	if u.failure == nil {
		u.failure = m.withdrawalOf(s)
	}
	if u.failure == nil && f.Now >= u.notBefore {
		err := m.checkCatchUp(f, u)
		if err == nil && u.isReady {
			err = m.finishCatchUp(f, u, s)
		}
		if err != nil && s.Intent.Fallback == proto.FallbackRetry {
			m.endIntentWaits(f.Turn, u.id, err)
			u.restart(f.Turn, f.HeartbeatInterval())
			return
		}
		u.failure = err
	}
	if u.failure != nil {
		m.applyFallback(f, s, u.failure)
	}
}

// finishCatchUp promotes a learner that has caught up, has it replace another member, or ends the consent to its repair. An error is a permanent
// refusal.
func (m *Members) finishCatchUp(f Facts, u *catchUp, s proto.Slot) error {
	switch promotion := UpdateChange(s.Intended(), proto.Intent{}); {
	case s.Intent.Stage == proto.StageMayRepair && f.Follower(s.ID).Handicap >= fitness.Unready: // it may hold a ticket
		return nil
	case s.Intent.Replaces != "":
		return m.tryChange(f, replacement(s.Member, f.Configuration().Slot(s.Intent.Replaces)), nil)
	case !proto.Votes(s.Intent.Role):
		return m.tryChange(f, UpdateChange(s.Member, proto.Intent{Role: s.Intent.Role}), nil)
	case m.settings.RemoveDeadAfter > 0:
		return m.promoteOrSwap(f, u, s, promotion)
	default:
		return m.tryChange(f, promotion, nil)
	}
}

// replacement returns the change that gives a learner the role of a member, and removes that member.
func replacement(learner proto.Member, old proto.Slot) ChangeRequested {
	learner.Role = old.Intended().Role
	e := UpdateChange(learner, proto.Intent{})
	e.Changes = append(e.Changes, proto.MemberChange{Kind: proto.ChangeRemove, Member: old.Member})
	return e
}

// applyFallback applies the fallback of a learner.
func (m *Members) applyFallback(f Facts, s proto.Slot, failure error) {
	isWithdrawn := m.withdrawalOf(s) != nil // the end of one caller's context is no error for the others
	for i := range m.waits {
		if w := &m.waits[i]; w.ID == s.ID && (!isWithdrawn || w.Withdrawal != nil) {
			w.failure = failure
		}
	}
	e := UpdateChange(s.Member, s.Intent.WithRole(proto.Learner, proto.FallbackRetry))
	if s.Intent.Fallback == proto.FallbackRemove {
		e = ChangeRequested{Changes: []proto.MemberChange{{Kind: proto.ChangeRemove, Member: s.Member}}}
	}
	e.Changes[0].Force = true // no voter changes
	_ = m.tryChange(f, e, nil)
}
