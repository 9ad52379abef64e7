package raft

import (
	"errors"
	"fmt"
)

// adding is AddVoter or AddLearner on the leader. AddVoter states that a learner is meant to vote, with a
// fallback that undoes the call, and waits for the reconciler.
type adding struct {
	member Member // with the role that it is to have
	state  addingState

	statedAfter Index // the configuration before this call's change
	hasStated   bool  // the intent in the log may be that of this call
	withdrawal  error // why the caller has stopped waiting
}

type addingState uint8

const (
	addingLooks     addingState = iota
	addingAdds                  // a newcomer
	addingRestates              // the intent of a learner
	addingChecks                // whether an existing member counts
	addingAwaits                // the promotion
	addingWithdraws             // the intent
)

func (p *adding) step(m *moment) action {
	err := m.last.err
	switch p.state {
	case addingLooks:
		return p.look(m)
	case addingAdds, addingRestates:
		return p.afterChange(m)
	case addingAwaits:
		return p.afterWait(m)
	case addingWithdraws:
		if m.last.isDue {
			err = &OutcomeUnknownError{Cause: fmt.Errorf("%w; %s is still a learner", p.withdrawal, p.member.ID)}
		}
		if errors.Is(err, ErrNotAccepted) { // leadership was lost
			err = &OutcomeUnknownError{Cause: fmt.Errorf("%w; %s may still become a voter: %v", p.withdrawal, p.member.ID, err)}
		}
	}
	return fail(err)
}

func (p *adding) look(m *moment) action {
	id := p.member.ID
	s, _ := m.settledSeat(id) // otherwise the addition waits, or is refused
	p.statedAfter = m.configuration.index
	switch {
	case !s.isMember():
		p.state = addingAdds
		e := changeWanted{changes: []MemberChange{{Kind: ChangeAdd, Member: mergeMember(p.member, Member{Role: Learner})}}, mayAwaitDisk: p.member.Role == Learner}
		if p.member.Role == Voter {
			e.intents = map[NodeID]intent{id: {role: Voter, fallback: fallbackRemove}}
		}
		return m.change(e)
	case s.Address != p.member.Address, p.member.Role == Learner && s.holdsVote():
		return fail(fmt.Errorf("%w: %s, at %s", ErrMemberExists, id, s.Address))
	case s.Role == p.member.Role && s.intent.fallback == fallbackRemove:
		return p.restate(m, s.Member, s.intent.kept())
	case s.Role == p.member.Role:
		p.state = addingChecks
		return observe(id, diskKnown)
	}
	updated, next := mergeMember(mergeMember(s.Member, p.member), Member{Role: Learner}), s.intent
	if p.hasStated = s.intent.role != Voter; p.hasStated {
		next = s.intent.withRole(Voter, fallbackStay)
	} else if equalMembers(updated, s.Member) {
		return p.await()
	}
	return p.restate(m, updated, next)
}

func (p *adding) restate(m *moment, member Member, next intent) action {
	e := restatement(member, next)
	p.state, e.expected = addingRestates, m.configuration.index
	return m.change(e)
}

func (p *adding) afterChange(m *moment) action {
	err := m.last.err
	p.hasStated = p.member.Role == Voter && (p.hasStated || p.state == addingAdds)
	switch {
	case m.last.isAbandoned && p.hasStated:
		return p.withdraw(m)
	case isMismatch(err), errors.Is(err, ErrMemberExists) && m.configuration.seat(p.member.ID).isMember():
		p.hasStated = false
		return p.look(m)
	case p.member.Role == Voter && errors.Is(err, ErrOutcomeUnknown):
		return fail(afterChange(err))
	case err != nil || p.member.Role == Learner:
		return fail(err)
	default:
		return p.await()
	}
}

func (p *adding) await() action {
	p.state = addingAwaits
	return awaitIntent(intentAwaited{id: p.member.ID, role: Voter})
}

// afterWait never returns ErrNotAccepted, because the intent is in the log.
func (p *adding) afterWait(m *moment) action {
	switch err := m.last.err; {
	case !errors.Is(err, ErrNotAccepted) && !errors.Is(err, ErrChangeInProgress): // the reconciler has decided
		return fail(err)
	case m.ended != nil && p.hasStated:
		return p.withdraw(m)
	case m.ended != nil:
		return fail(afterChange(m.ended))
	default:
		return fail(afterChange(err))
	}
}

func (p *adding) withdraw(m *moment) action {
	p.state, p.withdrawal = addingWithdraws, m.ended
	m.isLasting, m.alarm = true, m.now+10*m.electionTimeout
	return awaitIntent(intentAwaited{id: p.member.ID, role: Voter, withdrawal: m.ended, statedAfter: p.statedAfter})
}
