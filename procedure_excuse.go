package raft

import (
	"errors"
	"fmt"
)

// excusing decides on the leader whether a member may give its disk up. The application must take it
// back, a majority without it must have the log, and the leader's own copy must be good. The consent is an
// entry that takes the member's vote away, and the ticket is given once that is committed. So no leader
// counts on the disk any more. The error matches ErrOverloaded while the leader reads its copy.
type excusing struct {
	request *ForwardRequest
	state   excusingState

	generation Index // that Admit has decided about
	basis      Index // the configuration in which the member is dispensable
}

type excusingState uint8

const (
	excusingBegins   excusingState = iota
	excusingConsults               // Config.Admit
	excusingGuesses                // whether the member is dispensable, before all files are read for nothing
	excusingReads                  // the leader's files
	excusingObserves               // whether it is dispensable now
	excusingEnters                 // the consent
)

func (p *excusing) step(m *moment) action {
	id, err := p.request.From, m.last.err
	switch {
	case p.state == excusingReads && (m.last.isDue || m.ended != nil):
		return fail(fmt.Errorf("%w: %s is still checking its own files", ErrOverloaded, m.self.ID))
	case p.state == excusingReads && err != nil:
		return fail(fmt.Errorf("%w: the leader's own copy is not known to be good: %s", ErrNotAccepted, wordsOf(err)))
	case p.state == excusingEnters && isMismatch(err):
		p.state, err = excusingReads, nil
	}
	if err != nil {
		return fail(err)
	}
	if p.state == excusingEnters {
		return p.grant(m)
	}
	s, err := p.seat(m)
	if err != nil {
		return fail(err)
	}
	switch p.state++; p.state {
	case excusingConsults:
		if p.generation = s.generation; s.intent.stage != stageExcused {
			member := s.meant()
			return askAdmit{JoinRequest{Member: member, Current: &member, NewDisk: true}}
		}
		return p.step(m)
	case excusingGuesses, excusingObserves:
		if p.basis = m.configuration.index; s.isVacant {
			return p.step(m)
		}
		return observe(id, dispensable)
	case excusingReads:
		m.alarm = m.now + 4*m.electionTimeout
		return checkFiles{10 * m.electionTimeout}
	default:
		return p.enter(m, s)
	}
}

// grant returns the ticket. It has the committed configuration, because a later one may be lost with this leader.
func (p *excusing) grant(m *moment) action {
	s := m.committed.seat(p.request.From)
	if s.ID == "" {
		return fail(removedMeanwhile(p.request.From))
	}
	return finish{result: Result{Response: newTicket(m.header.Fingerprint, m.committed, s.meant()).marshal()}}
}

func (p *excusing) seat(m *moment) (seat, error) {
	id := p.request.From
	s, err := m.settledSeat(id)
	switch {
	case len(p.request.Payload) > 0:
		err = fmt.Errorf("%w: a call of kind %d has a payload", ErrInvalidMessage, p.request.Kind)
	case errors.Is(err, ErrChangeInProgress) && p.state != excusingBegins:
		s, err = m.configuration.seat(id), nil // the change of the consent waits for it, or is refused
	}
	switch {
	case err != nil:
	case s.ID == "" || s.Role == Leaving || s.ID == m.self.ID:
		err = fmt.Errorf("%w: %q", ErrUnknownMember, id)
	case p.request.Incarnation > 0 && disksDiffer(s.disk, p.request.Incarnation):
		err = fmt.Errorf("%w: the cluster knows %s with another disk than the one that asks", ErrOtherDisk, id)
	case m.withholdsState:
		m.tell(consentWithheld{})
		err = fmt.Errorf("%w: the leader's own state may differ from the majority's", ErrNotAccepted)
	case p.state != excusingBegins && s.generation != p.generation:
		err = fmt.Errorf("%w: %s was changed since it was admitted", ErrChangeInProgress, id)
	}
	return s, err
}

// enter writes a new entry even if the member is excused already. A promotion needs an answer of the old
// disk after that entry, so none can rest on what the member said before it asked.
func (p *excusing) enter(m *moment, s seat) action {
	e := consentToRepair(s)
	e.expected = p.basis
	return m.change(e)
}
