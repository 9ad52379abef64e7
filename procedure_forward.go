package raft

import (
	"errors"
	"fmt"
	"time"
)

// forwarding makes a call at the leader, once, and waits until its entry is also applied on this node.
type forwarding struct {
	leader  NodeID
	kind    ForwardKind
	payload []byte // immutable
	state   forwardingState

	term     Term          // of the leader
	giveUpAt time.Duration // for a long call: an election timeout after contact was lost; 0 until then
	result   Result
	err      error // of the leader, for a command that it has applied
}

// newForwarding returns the procedure that makes a call at a leader. payload must not change.
func newForwarding(leader NodeID, kind ForwardKind, payload []byte) procedure {
	return &forwarding{leader: leader, kind: kind, payload: payload}
}

type forwardingState uint8

const (
	forwardingBegins forwardingState = iota
	forwardingCalls
	forwardingAwaits // the entry
)

// maxCallTime bounds a call about members. A new voter may have a lot to catch up with.
const maxCallTime = 24 * time.Hour

func (p *forwarding) step(m *moment) action {
	switch {
	case p.state == forwardingBegins:
		return p.call(m)
	case m.last.isDue:
		return p.watchLeader(m)
	case p.state == forwardingCalls:
		return p.afterCall(m)
	case m.last.err == nil || isAboutMembers(p.kind): // a change is committed, even if this node never applies it
		return finish{p.result, p.err}
	case m.ended != nil:
		return fail(&OutcomeUnknownError{Index: p.result.Index, Term: p.result.Term, Cause: m.ended})
	default:
		return fail(&OutcomeUnknownError{Index: p.result.Index, Term: p.result.Term, Cause: m.last.err})
	}
}

// isLong reports whether the call lasts as long as its leader, and not only 10 election timeouts.
func (p *forwarding) isLong() bool { return isAboutMembers(p.kind) && p.kind != ForwardTransfer }

func (p *forwarding) call(m *moment) action {
	if m.header.From == "" {
		return fail(stoppedBy(m.self.ID, errRepairing))
	}
	p.state, p.term = forwardingCalls, m.term
	timeout := 10 * m.electionTimeout
	if p.isLong() {
		timeout, m.alarm = maxCallTime, m.now+m.heartbeatInterval
	}
	return askPeer{request: &ForwardRequest{Header: m.headerTo(p.leader), Kind: p.kind, Payload: p.payload}, timeout: timeout}
}

// watchLeader ends a long call one election timeout after this node has lost contact with the leader, or
// has seen another term.
func (p *forwarding) watchLeader(m *moment) action {
	if p.giveUpAt == 0 && (!m.follows || m.leader != p.leader || m.term != p.term) {
		p.giveUpAt = m.now + m.electionTimeout
	}
	switch {
	case p.giveUpAt == 0 || m.now < p.giveUpAt:
		m.alarm = m.now + m.heartbeatInterval
		return keepWaiting{}
	case p.state == forwardingAwaits:
		return finish{p.result, p.err}
	default:
		return fail(&OutcomeUnknownError{Cause: fmt.Errorf("the contact with leader %s was lost", p.leader)})
	}
}

func (p *forwarding) afterCall(m *moment) action {
	p.result, p.err = m.answer(p.leader)
	if r := m.last.response; r == nil || r.Code != CodeOK && r.Code != CodeApply && r.Code != CodeReplyDropped {
		return fail(commandError(p.err, m.ended))
	}
	if p.state = forwardingAwaits; p.isLong() {
		m.alarm = m.now + m.heartbeatInterval
	}
	return awaitRead(&readWait{options: ReadOptions{Level: ReadLocal, MinIndex: p.result.Index}, forwarded: true})
}

// commandError assigns the error of a forwarded command to one of the two classes. If the leader
// refused the call, the command was not accepted. Otherwise the outcome is unknown, and ended is the
// cause if that is set.
func commandError(err, ended error) error {
	if errors.Is(err, ErrNotAccepted) || errors.Is(err, ErrOutcomeUnknown) || err == ErrSessionExpired || isMismatch(err) {
		return err
	}
	if refusal, ok := refusalIn(err); ok && refusal.Unwrap() != nil {
		return fmt.Errorf("%w: %w", ErrNotAccepted, err)
	}
	if ended != nil {
		err = ended
	}
	return &OutcomeUnknownError{Cause: err}
}

// servingProcedure returns the procedure that serves a request, given the driver's response to it. It
// returns nil if there is none: the response is final, or the request is a proposal or asks for the status.
func servingProcedure(request *ForwardRequest, response *ForwardResponse) procedure {
	switch {
	case request.Kind == ForwardJoin:
		return &admitting{request: request}
	case response.Code != CodeOK:
		return nil
	case request.Kind == ForwardRepair:
		return &excusing{request: request}
	case isAboutMembers(request.Kind):
		return &servingCall{request: request}
	default:
		return nil
	}
}
