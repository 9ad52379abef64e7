package raft

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// admitting answers a node that asks to be taken in. A follower passes the request to the leader, unless it
// comes from another follower. The leader asks Admit about anything that the log does not grant already.
type admitting struct {
	request *ForwardRequest
	state   admittingState

	joiner  joinRequest
	relay   NodeID
	consent consent
	rest    procedure
}

type admittingState uint8

const (
	admittingBegins admittingState = iota
	admittingRelays
	admittingConsults // Config.Admit
	admittingEnsures
)

func (p *admitting) step(m *moment) action {
	next := p.next(m)
	if end, isOver := next.(finish); isOver && end.result.Response == nil {
		if errors.Is(end.err, ErrUnknownMember) && p.state != admittingRelays {
			end.err = p.removal(m)
		}
		return finish{Result{Response: joinAnswer{members: m.configuration.roster()}.marshal()}, end.err}
	}
	return next
}

// removal returns the error for a node that was removed, whatever was changed before. The node stops for
// it, so the removal must be committed.
func (p *admitting) removal(m *moment) error {
	if s, err := m.settledSeat(p.joiner.member.ID); err != nil || s.ID != "" {
		return cmp.Or(err, ErrChangeInProgress)
	}
	return removedMeanwhile(p.joiner.member.ID)
}

func (p *admitting) next(m *moment) action {
	switch p.state {
	case admittingBegins:
		return p.begin(m)
	case admittingRelays:
		_, err := m.answer(p.relay)
		return fail(err)
	case admittingConsults:
		if m.last.err != nil {
			return fail(m.last.err)
		}
		return p.ensure(m)
	default:
		return p.goOn(m)
	}
}

func (p *admitting) begin(m *moment) action {
	var err error
	if p.joiner, err = decodeJoinRequest(p.request.Payload); err != nil {
		return fail(err)
	}
	id := p.joiner.member.ID
	switch isNew := p.request.Fingerprint == [16]byte{}; {
	case isNew && !p.joiner.declines && slices.Contains(m.invited, Contact{id, p.joiner.disk}), m.knowsNone:
		return finish{Result{Response: p.foundingAnswer(m).marshal()}, &NotLeaderError{}}
	case namesDiffer(p.joiner.cluster, m.cluster), (p.joiner.mayBeCopy || m.configuration.copiedAt > 0) && p.joiner.cluster != m.cluster:
		return fail(fmt.Errorf("%w: %s is configured for cluster %q, and %s belongs to cluster %q", ErrWrongCluster, id, p.joiner.cluster, m.self.ID, m.cluster))
	case m.role == Leader:
		return p.decide(m)
	case m.leader != "" && p.request.From == id:
		p.state, p.relay = admittingRelays, m.leader
		header := m.headerTo(m.leader)
		header.Disk = 0
		return askPeer{request: &ForwardRequest{Header: header, Kind: ForwardJoin, Payload: p.request.Payload}, timeout: 10 * m.electionTimeout}
	default:
		m.tell(diskClaimed{id, p.joiner.disk})
		return fail(&NotLeaderError{})
	}
}

func (p *admitting) foundingAnswer(m *moment) joinAnswer {
	a := joinAnswer{fingerprint: m.header.Fingerprint, disk: m.header.Incarnation, invited: m.invited}
	if first := newFounders(m.self.ID, m.cluster, m.peers).first.HardState; a.fingerprint == [16]byte{} && first != nil {
		a.fingerprint = first.Fingerprint
	}
	return a
}

func (p *admitting) decide(m *moment) action {
	j := &p.joiner
	s, err := m.settledSeat(j.member.ID)
	if err == nil && j.isReturning {
		err = checkTicket(m, s, j)
	}
	mayBeRemoved := m.configuration.lastRemoval > j.generation
	if err == nil && s.ID == "" && j.generation > 0 && mayBeRemoved {
		err = removedMeanwhile(j.member.ID)
	}
	if err != nil {
		return fail(err)
	}
	if j.isReturning { // the log knows better than the ticket what the member is, unless version 0.2.0 has dropped an intent
		role := min(j.member.Role, s.meant().Role)
		if mayBeRemoved && s.added > j.generation {
			role = s.meant().Role
		}
		j.member = mergeMember(s.meant(), Member{Address: j.member.Address, Role: role})
	}
	if s.intent.role == Learner { // a demotion holds
		j.member.Role = Learner
	}
	p.consent = consent{s.generation, j.disk}
	isAt, isNewDisk := s.Address == j.member.Address, s.isVacant || disksDiffer(s.disk, j.disk)
	isGranted := isAt && j.member.Role >= s.meant().Role
	switch {
	case isGranted && (s.isMember() && s.disk == j.disk || s.isVacant && s.intent.disk == j.disk):
		p.state = admittingEnsures
		p.rest = &oneAction{begin: func(*moment) action { return awaitIntent(intentAwaited{id: s.ID, role: s.meant().Role}) }}
		return p.goOn(m)
	case isGranted && j.isReturning && s.intent.stage == stageExcused:
		return p.ensure(m)
	case isAt && s.disk == anyFounder && !m.hasAdmit: // no disk of that founder has ever counted, and any could by founding
		return p.ensure(m)
	}
	ask := JoinRequest{Member: j.member, NewDisk: isNewDisk}
	if s.ID != "" {
		ask.Current = &s.Member
		if isNewDisk {
			s.Member = s.meant()
		}
	}
	p.state = admittingConsults
	return askAdmit{ask}
}

// checkTicket returns an error unless the seat is still the one that a ticket was granted for.
func checkTicket(m *moment, s seat, j *joinRequest) error {
	switch {
	case m.configuration.index < j.generation || !m.hasCommittedInTerm:
		return fmt.Errorf("%w: the leader may not know yet what became of %s", ErrChangeInProgress, j.member.ID)
	case s.ID == "":
		return fmt.Errorf("%w: %s was removed during its repair", ErrUnknownMember, j.member.ID)
	case s.added > j.generation && s.disk != j.disk && s.intent.disk != j.disk && s.disk != awaitedDisk:
		return fmt.Errorf("%w: another node has become %s since its repair began", ErrOtherDisk, s.ID)
	default:
		return nil
	}
}

func (p *admitting) ensure(m *moment) action {
	wanted := p.joiner.member
	if p.joiner.isReturning { // its other fields are whatever the log says by then
		wanted = Member{ID: wanted.ID, Address: wanted.Address, Role: wanted.Role}
	}
	p.state, p.rest = admittingEnsures, &ensuring{member: wanted, consent: &p.consent}
	m.last = actionResult{}
	return p.goOn(m)
}

// goOn takes the steps that put the consent into the log even if the node's call has timed out, so that a slow
// Admit is not asked for ever.
func (p *admitting) goOn(m *moment) action {
	next := p.rest.step(m)
	if e, ok := p.rest.(*ensuring); ok {
		m.isLasting = e.state != ensuringAwaits
	}
	return next
}
