package procedure

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/leading"
	"github.com/raft/raft/internal/driver/membership"
	"github.com/raft/raft/internal/driver/reading"
	proto "github.com/raft/raft/internal/proto"
)

// Calls about members: where they are made, and when they are repeated.

// ForMemberCall returns the procedure for a call on this node.
func ForMemberCall(kind proto.ForwardKind, c proto.MemberCall) Procedure {
	switch kind {
	case proto.ForwardTransfer:
		return &transferLeadership{to: c.Changes[0].Member.ID}
	case proto.ForwardAddVoter:
		return &changeMember{member: withRole(c.Changes[0].Member, proto.Voter), fallback: proto.FallbackRemove}
	case proto.ForwardAddLearner:
		return &changeMember{member: withRole(c.Changes[0].Member, proto.Learner), fallback: proto.FallbackRemove}
	case proto.ForwardEnsureMember:
		return &changeMember{member: c.Changes[0].Member, overruledAfter: c.Expected}
	case proto.ForwardReplaceMember:
		return &changeMember{member: withRole(c.Changes[0].Member, 0), replaced: &c.Changes[1].Member, fallback: proto.FallbackRemove, overruledAfter: c.Expected}
	}
	return &OneAction{Begin: func(m *StepContext) Action {
		if i := slices.IndexFunc(c.Changes, func(change proto.MemberChange) bool { return change.Kind >= proto.ChangeVacate }); i >= 0 {
			return fail(fmt.Errorf("%w: unknown kind of change %d", proto.ErrInvalidChange, c.Changes[i].Kind))
		}
		return m.change(membership.ChangeRequested{Expected: c.Expected, Changes: c.Changes})
	}}
}

func withRole(m proto.Member, role proto.MemberRole) proto.Member {
	m.Role = role
	return m
}

// transferLeadership is TransferLeadership on the leader.
type transferLeadership struct {
	to       proto.NodeID
	hasBegun bool
}

func (p *transferLeadership) Step(m *StepContext) Action {
	switch {
	case !p.hasBegun:
		p.hasBegun = true
		return transfer(leading.TransferRequested{To: p.to})
	case m.Result.Err != nil && errors.Is(m.Ended, proto.ErrNotAccepted): // this node stops, and may have asked its successor
		return fail(afterChange(m.Ended))
	case m.Result.Err != nil && m.Ended != nil:
		return fail(m.Ended) // the transfer continues
	default:
		return fail(m.Result.Err)
	}
}

// memberCallOnLeader makes a call about members on this node or, if it may be forwarded, on the leader.
type memberCallOnLeader struct {
	kind       proto.ForwardKind
	call       proto.MemberCall
	deadline   time.Duration // of the caller; 0: it has none
	mayForward bool          // without Config.ForwardAll too
	chosen     Procedure
	began      proto.Index // the configuration at the first step
}

// NewLeaderCall returns the procedure of a call about members. A deadline of 0 means none.
func NewLeaderCall(kind proto.ForwardKind, c proto.MemberCall, deadline time.Duration) Procedure {
	return &memberCallOnLeader{kind: kind, call: c, deadline: deadline}
}

func (p *memberCallOnLeader) Step(m *StepContext) Action {
	if p.chosen == nil {
		p.chosen, p.began = p.choose(m), m.Configuration.Index
	}
	next := p.chosen.Step(m)
	m.countIfConfirmed(next, p.began, subjectsOf(p.kind, p.call))
	return next
}

func (p *memberCallOnLeader) choose(m *StepContext) Procedure {
	if !p.mayForward && !m.ForwardsAll || m.Role == proto.Leader || m.Leader == "" {
		return ForMemberCall(p.kind, p.call)
	}
	if p.deadline > 0 {
		p.call.Timeout = max(1, p.deadline-m.Now)
	}
	return &forwardCall{leader: m.Leader, kind: p.kind, payload: p.call.Marshal()}
}

// forwardedMemberCall makes a call about members for another member.
type forwardedMemberCall struct {
	request *proto.ForwardRequest
	chosen  Procedure
}

func (p *forwardedMemberCall) Step(m *StepContext) Action {
	if p.chosen != nil {
		return p.chosen.Step(m)
	}
	c, err := proto.DecodeMemberCall(p.request)
	caller := m.Configuration.Slot(p.request.From)
	switch {
	case err != nil:
		return fail(err)
	case !caller.IsMember() || p.request.Incarnation > 0 && proto.IncarnationsDiffer(caller.Incarnation, p.request.Incarnation):
		return fail(fmt.Errorf("%w: %s, which asks for a change", proto.ErrUnknownMember, p.request.From))
	case m.Role != proto.Leader: // the call is never forwarded again
		return fail(&proto.NotLeaderError{Leader: m.Leader, Address: m.LeaderAddress})
	case c.Timeout > 0:
		m.Deadline = m.Now + min(c.Timeout, maxCallTime)
	}
	if refusal := m.refuseIfStale(p.request, subjectsOf(p.request.Kind, c)...); refusal != nil {
		return refusal
	}
	p.chosen = &memberCallOnLeader{kind: p.request.Kind, call: c}
	return p.chosen.Step(m)
}

// confirmRead waits until this node has applied all that was committed before the wait began.
type confirmRead struct{ isReading bool }

func (p *confirmRead) Step(m *StepContext) Action {
	switch {
	case p.isReading && m.Result.Err == nil:
		return Finish{}
	case m.Ended != nil:
		return fail(m.Refusal())
	case p.isReading:
		p.isReading = false
		return m.pause(m.HeartbeatInterval)
	default:
		p.isReading = true
		return awaitRead(&reading.Wait{Options: proto.ReadOptions{Level: proto.ReadConfirmed}, OfLog: true})
	}
}

// ensureOnAnyMember is EnsureMember or ReplaceMember on any member. It calls each leader in turn, until one decides.
type ensureOnAnyMember struct {
	kind     proto.ForwardKind
	call     proto.MemberCall
	deadline time.Duration

	confirmation confirmRead
	confirmed    proto.Index // the committed configuration before the first attempt; 0 until that is known
	hadSlot      bool
	attempt      Procedure // nil between two
	hasChanged   bool      // an attempt may have changed something
	lastError    error
}

// NewEnsureMember returns the procedure of EnsureMember. A deadline of 0 means none.
func NewEnsureMember(member proto.Member, deadline time.Duration) Procedure {
	return &ensureOnAnyMember{kind: proto.ForwardEnsureMember, call: proto.NewMemberCall(member), deadline: deadline}
}

// NewReplaceMember returns the procedure of ReplaceMember. A deadline of 0 means none.
func NewReplaceMember(old proto.NodeID, member proto.Member, deadline time.Duration) Procedure {
	return &ensureOnAnyMember{kind: proto.ForwardReplaceMember, call: proto.NewReplacementCall(old, member), deadline: deadline}
}

func (p *ensureOnAnyMember) Step(m *StepContext) Action {
	if p.confirmed == 0 {
		if next := p.confirmation.Step(m); !isSuccess(next) {
			return next
		}
		p.confirmed, p.hadSlot = max(m.Committed.Index, core.BootstrapIndex), m.Committed.Slot(p.call.Changes[0].Member.ID).ID != ""
	}
	if p.attempt == nil {
		if m.Ended != nil {
			return p.giveUp(m)
		}
		call := p.call
		if p.hadSlot || p.hasChanged {
			call.Expected = p.confirmed
		}
		p.attempt = &memberCallOnLeader{kind: p.kind, call: call, deadline: p.deadline, mayForward: true}
	}
	next := p.attempt.Step(m)
	end, isOver := next.(Finish)
	if !isOver {
		return next
	}
	p.attempt, p.lastError, p.hasChanged = nil, end.Err, p.hasChanged || errors.Is(end.Err, proto.ErrOutcomeUnknown)
	switch {
	case proto.IsRetryable(end.Err):
		return m.pause(m.HeartbeatInterval)
	case p.hasChanged:
		return fail(afterChange(end.Err))
	default:
		return next
	}
}

func (p *ensureOnAnyMember) giveUp(m *StepContext) Action {
	switch {
	case !p.hasChanged:
		return fail(m.Refusal())
	case errors.Is(p.lastError, m.Ended):
		return fail(afterChange(p.lastError))
	default:
		return fail(afterChange(fmt.Errorf("%w; before that: %v", m.Ended, p.lastError)))
	}
}

func isSuccess(a Action) bool {
	end, isOver := a.(Finish)
	return isOver && end.Err == nil
}

// changeMembers is ChangeMembers or RemoveMember. A leader that is removed may stop before its answer leaves, so a
// member that has forwarded the call then checks the log.
type changeMembers struct {
	call         memberCallOnLeader
	unknown      error // the outcome of the call, while the log is being confirmed
	confirmation confirmRead
}

// NewChangeMembers returns the procedure of ChangeMembers. A deadline of 0 means none.
func NewChangeMembers(c proto.MemberCall, deadline time.Duration) Procedure {
	return &changeMembers{call: memberCallOnLeader{kind: proto.ForwardChangeMembers, call: c, deadline: deadline}}
}

// NewRemoveMember returns the procedure of RemoveMember. A deadline of 0 means none.
func NewRemoveMember(id proto.NodeID, deadline time.Duration) Procedure {
	return NewChangeMembers(proto.MemberCall{Changes: []proto.MemberChange{{Kind: proto.ChangeRemove, Member: proto.Member{ID: id}}}}, deadline)
}

func (p *changeMembers) Step(m *StepContext) Action {
	if p.unknown == nil {
		next := p.call.Step(m)
		end, _ := next.(Finish)
		if f, _ := p.call.chosen.(*forwardCall); f == nil || !p.call.call.Removes(f.leader) || !errors.Is(end.Err, proto.ErrOutcomeUnknown) {
			return next
		}
		p.unknown, m.Deadline = end.Err, m.Now+10*m.ElectionTimeout
	}
	next := p.confirmation.Step(m)
	switch _, isOver := next.(Finish); {
	case !isOver:
		return next
	case isSuccess(next) && m.IsSettled && p.call.call.HoldsIn(m.Configuration):
		return Finish{Result: proto.Result{Index: m.Configuration.Index}}
	default:
		return fail(p.unknown)
	}
}
