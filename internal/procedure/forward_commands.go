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
	Flight
	Leader  proto.NodeID
	Kind    proto.ForwardKind
	Payload []byte // immutable
	Number  uint64 // see [proto.ForwardRequest]

	// Timeouts is set for callers that retry. Whatever their deadlines, they give up a call of which nothing is known for
	// that many election timeouts, because the network may lose it without an error.
	Timeouts int
	Deadline time.Duration // the latest one of the callers; 0: they have none
}

// Flight is the callers of a [CommandCall].
type Flight interface {
	// ServedAt returns when the call was last known not to be lost, or 0.
	ServedAt(now time.Duration) time.Duration
	// Answered takes the outcomes from the response, and returns the last entry that the leader has applied for them, or 0.
	// An error is the outcome of all commands.
	Answered(*proto.ForwardResponse) (proto.Index, error)
}

// forwardCommands makes a [CommandCall], once, and waits until the commands are also applied on this node. An error before
// Answered has succeeded is the outcome of all commands. A later one is why they were not applied here.
type forwardCommands struct {
	CommandCall
	called calledLeader
	state  forwardState

	patience time.Duration // 0: only the deadline ends the call
	servedAt time.Duration
	backlog  proto.Index // what was committed when this node first knew a later leader; 0: it knows none
}

// NewForwardCommands returns the procedure that makes a call.
func NewForwardCommands(call CommandCall) Procedure { return &forwardCommands{CommandCall: call} }

// ErrNoAnswer is the cause of the unknown outcome of a call whose leader still leads, and is not known to serve it.
var ErrNoAnswer = errors.New("no answer from the leader")

func (p *forwardCommands) Step(m *StepContext) Action {
	switch {
	case p.state == forwardStart:
		return p.call(m)
	case m.Result.IsDue:
		return p.watch(m)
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
	p.state, p.called, p.servedAt = forwardCalling, calledLeader{p.Leader, m.Term}, m.Now
	p.patience = time.Duration(p.Timeouts) * m.ElectionTimeout
	timeout := maxCallTime
	switch {
	case p.Deadline > 0:
		timeout = min(max(p.Deadline-m.Now, 0), maxCallTime) + m.HeartbeatInterval
	case p.Timeouts == 0: // its only attempt must get through the thinnest link
		p.patience = time.Duration(10+len(p.Payload)/proto.ProbeBytes) * m.ElectionTimeout
	}
	if p.patience > 0 {
		m.Alarm = m.Now + watchTimeouts*m.ElectionTimeout
	}
	request := &proto.ForwardRequest{Header: m.headerTo(p.Leader), Kind: p.Kind, Payload: p.Payload, Number: p.Number}
	if !m.IsFull { // otherwise this node returns the results without applying the commands
		request.KeptFrom = m.Commit + 1
	}
	return AskPeer{Request: request, Timeout: timeout}
}

// watchTimeouts is how many election timeouts pass between two looks at an unanswered call.
const watchTimeouts = 2

// watch lets a call last while its leader leads and serves it, as commands may take any time there. A former leader still
// applies what it has committed. It gets as long as this node needs for that, because it may have been replaced for hanging.
func (p *forwardCommands) watch(m *StepContext) Action {
	follows := p.called.followsLeader(m)
	switch {
	case follows:
		p.servedAt = max(p.servedAt, p.ServedAt(m.Now))
	case m.Leader != "" && m.Term != p.called.term:
		p.backlog = cmp.Or(p.backlog, m.Commit)
		if m.Applied < p.backlog {
			p.servedAt = m.Now
		}
	}
	switch end := p.servedAt + p.patience; {
	case p.Timeouts > 0 && m.Term != p.called.term && m.Leader != "": // a retry there is safe, and may be faster
		return p.called.failWithoutLeader()
	case m.Now < end:
		m.Alarm = min(end, m.Now+watchTimeouts*m.ElectionTimeout)
		return KeepWaiting{}
	case follows:
		return fail(&proto.OutcomeUnknownError{Cause: fmt.Errorf("%w, %s, for %v", ErrNoAnswer, p.Leader, p.patience)})
	default:
		return p.called.failWithoutLeader()
	}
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
	return awaitForwarded(last, len(p.Payload))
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

// askServed asks a leader which calls of this node it serves.
type askServed struct {
	leader   proto.NodeID
	hasAsked bool
}

// NewAskServed returns the procedure whose response is the answer to a [proto.ForwardServed].
func NewAskServed(leader proto.NodeID) Procedure { return &askServed{leader: leader} }

func (p *askServed) Step(m *StepContext) Action {
	switch {
	case p.hasAsked:
		result, err := m.answer(p.leader)
		return Finish{result, err}
	case m.Header.From == "":
		return fail(proto.StoppedError(m.Self.ID, proto.ErrRepairing))
	}
	p.hasAsked = true
	return AskPeer{Request: &proto.ForwardRequest{Header: m.headerTo(p.leader), Kind: proto.ForwardServed}, Timeout: watchTimeouts * m.ElectionTimeout}
}
