package raft

import (
	"cmp"
	"errors"
	"fmt"
)

// ensuring is EnsureMember on the leader. It finds out what differs, states that in at most one entry for the
// member's fields and one for its disk, and waits for the reconciler.
type ensuring struct {
	member Member
	state  ensuringState

	// overruledAfter is the entry after which a removal or a demotion by another call prevails; 0: none does.
	overruledAfter Index
	consent        *consent // nil unless the node has asked for this itself

	was        seat  // at the first look
	known      *seat // the same, or as this call has changed it; nil before that look
	isAt       bool  // no known disk answers elsewhere than at the wanted address
	hasUpdated bool  // a field other than the address
	hasChanged bool
	newDisk    uint64
}

// consent is Admit's agreement to a node with a disk. It holds for one generation of the seat.
type consent struct {
	generation Index
	disk       uint64
}

type ensuringState uint8

const (
	ensuringLooks        ensuringState = iota
	ensuringAdds                       // a newcomer, or the new disk of a vacancy
	ensuringWatchesMoved               // whether the known disk still answers at the old address
	ensuringAsksMoved                  // which disk is at the new address
	ensuringUpdates                    // the fields and the intent
	ensuringChecks                     // whether the member counts
	ensuringMovesBack                  // because another node is at the new address
	ensuringWatchesLost                // whether the known disk still answers
	ensuringAsksNew                    // which disk is to replace it
	ensuringVacates                    // the seat, for that disk
	ensuringAwaits                     // the role
)

func (p *ensuring) step(m *moment) action {
	next := p.next(m)
	if end, isOver := next.(finish); isOver && p.hasChanged {
		return fail(afterChange(end.err))
	}
	return next
}

func (p *ensuring) next(m *moment) action {
	id, err := p.member.ID, m.last.err
	switch state := p.state; {
	case state == ensuringLooks, state == ensuringAdds && (isMismatch(err) || errors.Is(err, ErrMemberExists)):
		return p.look(m)
	case state == ensuringUpdates && isMismatch(err), state == ensuringWatchesMoved && errors.Is(err, ErrMemberExists):
		return p.update(m)
	case state == ensuringVacates && isMismatch(err):
		return p.vacate(m)
	case (state == ensuringChecks || state == ensuringAwaits && p.newDisk == 0) && errors.Is(err, ErrOtherDisk):
		return p.afterOtherDisk(m)
	case err != nil:
		return fail(err)
	}
	if isOwn := p.state == ensuringUpdates || p.state == ensuringAdds; isOwn && m.configuration.index == m.last.index {
		*p.known = m.configuration.seat(id)
	}
	switch p.state {
	case ensuringWatchesMoved:
		p.isAt = true
		return p.askForDisk(ensuringAsksMoved, forFirstAnswer)
	case ensuringWatchesLost:
		return p.askForDisk(ensuringAsksNew, forDisk)
	case ensuringAsksMoved, ensuringAsksNew:
		return p.afterDisk(m)
	case ensuringUpdates:
		p.hasChanged = true
		return p.check(m)
	case ensuringMovesBack:
		p.hasChanged = p.hasUpdated
		return fail(fmt.Errorf("%w: %s still answers at %s, and another node at %s", ErrOtherDisk, id, p.was.Address, p.member.Address))
	case ensuringAdds:
		p.was, p.isAt, p.hasChanged = m.configuration.seat(id), true, true
		return p.await(m)
	case ensuringVacates:
		p.hasChanged = true
		return p.await(m)
	case ensuringChecks:
		if p.member.Role == Voter || p.member.Role == 0 && !p.hasChanged {
			return p.await(m)
		}
	}
	return finish{}
}

// seat returns the seat, unless another call has changed it. Only the caller may try again then, because it may
// have ended through another attempt, and so be earlier than that call.
func (p *ensuring) seat(m *moment) (seat, error) {
	id := p.member.ID
	s, err := m.settledSeat(id)
	isLater := p.overruledAfter > 0 && s.generation > p.overruledAfter
	switch {
	case err != nil:
	case s.ID == "" && (isLater || p.was.ID != ""):
		err = removedMeanwhile(id)
	case isLater && p.member.Role == Voter && s.intent.role == Learner:
		err = demotedMeanwhile(id)
	case p.known == nil && p.consent != nil && s.generation != p.consent.generation:
		err = fmt.Errorf("%w: %s was changed since it was admitted", ErrChangeInProgress, id)
	case p.known != nil && (s.generation != p.known.generation || !equalMembers(s.Member, p.known.Member)):
		err = fmt.Errorf("%w: %s was changed meanwhile", ErrChangeInProgress, id)
	}
	return s, err
}

func (p *ensuring) look(m *moment) action {
	s, err := p.seat(m)
	if err != nil {
		return fail(err)
	}
	p.was, p.known = s, &s
	wanted := mergeMember(mergeMember(Member{ID: p.member.ID, Role: Voter}, s.meant()), p.member)
	if err := cmp.Or(checkMember(wanted), checkRole(wanted)); err != nil { // before a vacancy or an intent keeps it
		return fail(err)
	}
	p.isAt = s.ID == m.self.ID || wanted.Address == s.Address
	switch {
	case !s.isMember():
		e := addition(m.configuration, wanted, m.self.ID, m.self.Address)
		p.state, e.expected = ensuringAdds, m.configuration.index
		return m.change(e)
	case p.consent != nil && disksDiffer(s.disk, p.consent.disk):
		return p.watch(ensuringWatchesLost)
	case !p.isAt && s.disk != awaitedDisk:
		return p.watch(ensuringWatchesMoved)
	default:
		return p.update(m)
	}
}

func (p *ensuring) watch(state ensuringState) action {
	p.state = state
	return observe(p.member.ID, diskGone)
}

func (p *ensuring) askForDisk(state ensuringState, purpose inquiryPurpose) action {
	p.state = state
	member := mergeMember(p.was.Member, p.member)
	return askDriver{event: func(done done) driverEvent { return diskWanted{member, purpose, done} }}
}

// afterDisk replaces the disk only if a node has answered with another. No update comes first, because the
// log may have another lost member at that address.
func (p *ensuring) afterDisk(m *moment) action {
	switch disk := uint64(m.last.index); {
	case p.consent != nil && disk != p.consent.disk && disk > 0:
		return fail(fmt.Errorf("%w: another node than the one that was admitted answers for %s", ErrOtherDisk, p.member.ID))
	case p.state == ensuringAsksMoved && (disk == 0 || !disksDiffer(p.was.disk, disk)):
		return p.update(m)
	case disk == p.was.disk:
		return fail(fmt.Errorf("%w: %s answers with its known disk again", ErrChangeInProgress, p.member.ID))
	default:
		p.newDisk = disk
		return p.vacate(m)
	}
}

func (p *ensuring) update(m *moment) action {
	s, err := p.seat(m)
	if err != nil {
		return fail(err)
	}
	updated, next := mergeMember(s.Member, p.member), s.intent
	if updated.Role == Voter {
		updated.Role = s.Role // a learner has to catch up first
	}
	if role := p.member.Role; role != 0 && (role != s.meant().Role || s.intent.fallback != fallbackRetry) {
		next = s.intent.withRole(role, fallbackRetry)
	}
	if next == s.intent && equalMembers(updated, s.Member) {
		return p.check(m)
	}
	if p.member.Address != "" { // so the call would have added the member, if another had not
		next = next.kept()
	}
	p.hasUpdated = next != s.intent || !equalMembers(mergeMember(updated, Member{Address: s.Address}), s.Member)
	return p.restate(m, ensuringUpdates, updated, next)
}

func (p *ensuring) restate(m *moment, state ensuringState, member Member, next intent) action {
	e := changeWanted{changes: []MemberChange{{Kind: ChangeUpdate, Member: member}}}
	if next != (intent{}) {
		e = restatement(member, next)
	}
	p.state, e.expected = state, m.configuration.index
	return m.change(e)
}

func (p *ensuring) check(m *moment) action {
	if p.member.ID == m.self.ID {
		return finish{}
	}
	p.state = ensuringChecks
	return observe(p.member.ID, diskKnown)
}

func (p *ensuring) afterOtherDisk(m *moment) action {
	if p.isAt {
		return p.watch(ensuringWatchesLost)
	}
	s, err := p.seat(m)
	if err != nil {
		return fail(err)
	}
	return p.restate(m, ensuringMovesBack, mergeMember(s.Member, Member{Address: p.was.Address}), s.intent)
}

// vacate removes the member, and records which disk may take its place.
func (p *ensuring) vacate(m *moment) action {
	s, err := p.seat(m)
	if err != nil {
		return fail(err)
	}
	vacancy, next := mergeMember(s.meant(), p.member), intent{disk: p.newDisk, added: s.added, lacksVote: !s.holdsVote()}
	if vacancy.Role == Learner && (s.meant().Role == Voter || s.intent.role == Learner) {
		next.role = Learner
	}
	p.state = ensuringVacates
	return m.change(changeWanted{
		expected: m.configuration.index, changes: []MemberChange{{Kind: changeVacate, Member: vacancy}},
		intents: map[NodeID]intent{s.ID: next},
	})
}

func (p *ensuring) await(m *moment) action {
	p.state = ensuringAwaits
	role := cmp.Or(p.member.Role, m.configuration.seat(p.member.ID).meant().Role, Voter)
	return awaitIntent(intentAwaited{id: p.member.ID, role: role})
}
