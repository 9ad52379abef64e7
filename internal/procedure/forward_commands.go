package procedure

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// CommandCall is a call that carries one command or several to the leader.
type CommandCall struct {
	Leader  proto.NodeID
	Kind    proto.ForwardKind
	Payload []byte // immutable

	// Timeouts is set for callers that retry. The leader has that many election timeouts to answer, whatever their
	// deadlines, because the network may lose a call without an error.
	Timeouts int
	Deadline time.Duration // the latest one of the callers; 0: they have none

	// Answered takes the outcomes from the response, and returns the last entry that the leader has applied for them, or 0.
	// An error is the outcome of all commands.
	Answered func(*proto.ForwardResponse) (proto.Index, error)
}

// forwardCommands makes a [CommandCall], once, and waits until the commands are also applied on this node. An error before
// Answered has succeeded is the outcome of all commands. A later one is why they were not applied here.
type forwardCommands struct {
	CommandCall
	called calledLeader
	state  forwardState
}

// NewForwardCommands returns the procedure that makes a call.
func NewForwardCommands(call CommandCall) Procedure { return &forwardCommands{CommandCall: call} }

// ErrNoAnswer is the cause of the unknown outcome of an attempt whose leader still leads, and has not answered in time.
var ErrNoAnswer = errors.New("no answer from the leader")

func (p *forwardCommands) Step(m *StepContext) Action {
	switch {
	case p.state == forwardStart:
		return p.call(m)
	case m.Result.IsDue:
		return p.abandonAttempt(m)
	case p.state == forwardCalling:
		return p.afterCall(m)
	case m.Result.Err != nil:
		return fail(cmp.Or(m.Ended, m.Result.Err))
	default:
		return Finish{}
	}
}

// call lasts longer than its callers wait, because a leader whose own context ends refuses the commands with an error that
// is not theirs, and that none of them retries.
func (p *forwardCommands) call(m *StepContext) Action {
	switch {
	case m.Ended != nil:
		return fail(m.Refusal())
	case m.Header.From == "":
		return fail(proto.StoppedError(m.Self.ID, proto.ErrRepairing))
	}
	p.state, p.called = forwardCalling, calledLeader{p.Leader, m.Term}
	timeout := 10 * m.ElectionTimeout
	if limit := time.Duration(p.Timeouts) * m.ElectionTimeout; limit > 0 {
		m.Alarm, timeout = m.Now+limit, 2*limit
	}
	if p.Deadline > 0 {
		timeout = min(max(p.Deadline-m.Now, 0), maxCallTime) + m.HeartbeatInterval
	}
	return AskPeer{Request: &proto.ForwardRequest{Header: m.headerTo(p.Leader), Kind: p.Kind, Payload: p.Payload}, Timeout: timeout}
}

// abandonAttempt ends an attempt whose time is over. Only a leader that this node still follows may have been slow.
func (p *forwardCommands) abandonAttempt(m *StepContext) Action {
	if !p.called.followsLeader(m) {
		return p.called.failWithoutLeader()
	}
	return fail(&proto.OutcomeUnknownError{Cause: fmt.Errorf("%w, %s, for %d election timeouts", ErrNoAnswer, p.Leader, p.Timeouts)})
}

func (p *forwardCommands) afterCall(m *StepContext) Action {
	last, err := proto.Index(0), m.Result.Err
	if err == nil {
		last, err = p.Answered(m.Result.Response)
	}
	switch {
	case err != nil:
		return fail(CommandError(err, m.Ended))
	case last == 0:
		return Finish{}
	}
	p.state = forwardAwaitingApply
	return awaitForwarded(last)
}

// CommandOutcome returns the outcome of the command that a leader has answered. The result has an index if
// the command was applied.
func CommandOutcome(r *proto.ForwardResponse, leader proto.NodeID, known proto.ApplyErrors) (proto.Result, error) {
	result, err := proto.ForwardedOutcome(r, leader)
	switch r.Code {
	case proto.CodeOK, proto.CodeReplyDropped:
		return result, err
	case proto.CodeApply:
		return result, &proto.ApplyError{Index: r.Index, Err: known.Rebuild(r.Message, r.Wrapped)}
	default:
		return proto.Result{}, CommandError(err, nil)
	}
}
