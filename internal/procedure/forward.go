package procedure

import (
	"errors"
	"fmt"
	"time"

	"github.com/raft/raft/internal/driver/reading"
	proto "github.com/raft/raft/internal/proto"
)

// forwardCall makes a call about members at the leader, once, and waits until its entry is also applied on this node.
type forwardCall struct {
	calledLeader
	kind    proto.ForwardKind
	payload []byte // immutable
	state   forwardState

	giveUpAt time.Duration // for a long call: an election timeout after contact was lost; 0 until then
	result   proto.Result
}

// calledLeader is the leader that a procedure calls.
type calledLeader struct {
	leader proto.NodeID
	term   proto.Term // when the call began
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
	case m.Result.IsDue:
		return p.watchLeader(m)
	case p.state == forwardCalling:
		return p.afterCall(m)
	default: // the change is committed, even if this node never applies it
		return Finish{Result: p.result}
	}
}

// isLong reports whether the call lasts as long as its leader, and not only 10 election timeouts.
func (p *forwardCall) isLong() bool { return p.kind != proto.ForwardTransfer }

func (p *forwardCall) call(m *StepContext) Action {
	if m.Header.From == "" {
		return fail(proto.StoppedError(m.Self.ID, proto.ErrRepairing))
	}
	p.state, p.term = forwardCalling, m.Term
	timeout := 10 * m.ElectionTimeout
	if p.isLong() {
		timeout, m.Alarm = maxCallTime, m.Now+m.HeartbeatInterval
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
		return Finish{Result: p.result}
	default:
		return p.failWithoutLeader()
	}
}

// followsLeader reports whether this node follows the leader that it called, in the term of the call.
func (p calledLeader) followsLeader(m *StepContext) bool {
	return m.Follows && m.Leader == p.leader && m.Term == p.term
}

func (p calledLeader) failWithoutLeader() Action {
	return fail(&proto.OutcomeUnknownError{Cause: fmt.Errorf("the contact with leader %s was lost", p.leader)})
}

func (p *forwardCall) afterCall(m *StepContext) Action {
	result, err := m.answer(p.leader)
	if err != nil {
		return fail(CommandError(err, m.Ended))
	}
	p.state, p.result = forwardAwaitingApply, result
	if p.isLong() {
		m.Alarm = m.Now + m.HeartbeatInterval
	}
	return awaitForwarded(result.Index, 0)
}

// awaitForwarded waits until this node has applied an entry that the leader has reported as committed.
func awaitForwarded(index proto.Index, bytes int) Action {
	return awaitRead(&reading.Wait{Options: proto.ReadOptions{Level: proto.ReadLocal, MinIndex: index}, Forwarded: true, Bytes: bytes})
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
