package procedure

import (
	"errors"
	"fmt"
	"time"

	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
)

// forwardCall makes a call at the leader, once, and waits until its entry is also applied on this node.
type forwardCall struct {
	leader  proto.NodeID
	kind    proto.ForwardKind
	payload []byte // immutable
	state   forwardState

	timeouts int // see [NewAttempt]

	term     proto.Term    // of the leader
	giveUpAt time.Duration // for a long call: an election timeout after contact was lost; 0 until then
	result   proto.Result
	err      error // of the leader, for a command that it has applied
}

// NewForward returns the procedure that makes a call at a leader. payload must not change.
func NewForward(leader proto.NodeID, kind proto.ForwardKind, payload []byte) Procedure {
	return &forwardCall{leader: leader, kind: kind, payload: payload}
}

type forwardState uint8

const (
	forwardStart forwardState = iota
	forwardCalling
	forwardAwaitingApply // of the entry on this node
)

// maxCallTime bounds a call about members. A new voter may have a lot to catch up with.
const maxCallTime = 24 * time.Hour

func (p *forwardCall) Step(m *StepContext) Action {
	switch {
	case p.state == forwardStart:
		return p.call(m)
	case m.Result.IsDue && p.timeouts > 0:
		return p.abandonAttempt(m)
	case m.Result.IsDue:
		return p.watchLeader(m)
	case p.state == forwardCalling:
		return p.afterCall(m)
	case m.Result.Err == nil || proto.IsMembershipCall(p.kind): // a change is committed, even if this node never applies it
		return Finish{p.result, p.err}
	case m.Ended != nil:
		return fail(&proto.OutcomeUnknownError{Index: p.result.Index, Term: p.result.Term, Cause: m.Ended})
	default:
		return fail(&proto.OutcomeUnknownError{Index: p.result.Index, Term: p.result.Term, Cause: m.Result.Err})
	}
}

// isLong reports whether the call lasts as long as its leader, and not only 10 election timeouts.
func (p *forwardCall) isLong() bool {
	return proto.IsMembershipCall(p.kind) && p.kind != proto.ForwardTransfer
}

func (p *forwardCall) call(m *StepContext) Action {
	if m.Header.From == "" {
		return fail(proto.StoppedError(m.Self.ID, proto.ErrRepairing))
	}
	p.state, p.term = forwardCalling, m.Term
	timeout := 10 * m.ElectionTimeout
	if p.isLong() {
		timeout, m.Alarm = maxCallTime, m.Now+m.HeartbeatInterval
	} else if p.timeouts > 0 {
		timeout = p.limitAttempt(m)
	}
	return AskPeer{Request: &proto.ForwardRequest{Header: m.headerTo(p.leader), Kind: p.kind, Payload: p.payload}, Timeout: timeout}
}

// watchLeader ends a long call one election timeout after this node has lost contact with the leader, or
// has seen another term.
func (p *forwardCall) watchLeader(m *StepContext) Action {
	if p.giveUpAt == 0 && !p.followsLeader(m) {
		p.giveUpAt = m.Now + m.ElectionTimeout
	}
	switch {
	case p.giveUpAt == 0 || m.Now < p.giveUpAt:
		m.Alarm = m.Now + m.HeartbeatInterval
		return KeepWaiting{}
	case p.state == forwardAwaitingApply:
		return Finish{p.result, p.err}
	default:
		return p.failWithoutLeader()
	}
}

// followsLeader reports whether this node follows the leader that it called, in the term of the call.
func (p *forwardCall) followsLeader(m *StepContext) bool {
	return m.Follows && m.Leader == p.leader && m.Term == p.term
}

func (p *forwardCall) failWithoutLeader() Action {
	return fail(&proto.OutcomeUnknownError{Cause: fmt.Errorf("the contact with leader %s was lost", p.leader)})
}

func (p *forwardCall) afterCall(m *StepContext) Action {
	p.result, p.err = m.answer(p.leader)
	if r := m.Result.Response; r == nil || r.Code != proto.CodeOK && r.Code != proto.CodeApply && r.Code != proto.CodeReplyDropped {
		return fail(CommandError(p.err, m.Ended))
	}
	if r := m.Result.Response; r.Code == proto.CodeApply {
		p.err = &proto.ApplyError{Index: r.Index, Err: m.ApplyErrors.Rebuild(r.Message, r.Wrapped)}
	}
	p.state = forwardAwaitingApply
	if p.isLong() {
		m.Alarm = m.Now + m.HeartbeatInterval
	}
	return awaitRead(&driver.ReadWait{Options: proto.ReadOptions{Level: proto.ReadLocal, MinIndex: p.result.Index}, Forwarded: true})
}

// CommandError assigns the error of a forwarded command to one of the two classes. If the leader
// refused the call, the command was not accepted. Otherwise the outcome is unknown, and ended is the
// cause if that is set.
func CommandError(err, ended error) error {
	if errors.Is(err, proto.ErrNotAccepted) || errors.Is(err, proto.ErrOutcomeUnknown) || err == proto.ErrSessionExpired || isMismatch(err) {
		return err
	}
	if refusal, ok := proto.AsRemoteError(err); ok && refusal.Unwrap() != nil {
		return fmt.Errorf("%w: %w", proto.ErrNotAccepted, err)
	}
	if ended != nil {
		err = ended
	}
	return &proto.OutcomeUnknownError{Cause: err}
}

// ForRequest returns the procedure that serves a request, given the driver's response to it. It
// returns nil if there is none: the response is final, or the request is a proposal or asks for the status.
func ForRequest(request *proto.ForwardRequest, response *proto.ForwardResponse) Procedure {
	switch {
	case request.Kind == proto.ForwardJoin:
		return &admitMember{request: request}
	case response.Code != proto.CodeOK:
		return nil
	case request.Kind == proto.ForwardRepair:
		return &grantRepair{request: request}
	case proto.IsMembershipCall(request.Kind):
		return &forwardedMemberCall{request: request}
	default:
		return nil
	}
}
