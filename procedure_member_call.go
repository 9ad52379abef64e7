package raft

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// Calls about members: where they are made, and when they are repeated.

// procedureFor returns the procedure for a call on this node.
func procedureFor(kind ForwardKind, c memberCall) procedure {
	switch kind {
	case ForwardTransfer:
		return &transferring{to: c.changes[0].Member.ID}
	case ForwardAddVoter:
		return &adding{member: mergeMember(c.changes[0].Member, Member{Role: Voter})}
	case ForwardAddLearner:
		return &adding{member: mergeMember(c.changes[0].Member, Member{Role: Learner})}
	case ForwardEnsureMember:
		return &ensuring{member: c.changes[0].Member, overruledAfter: c.expected}
	}
	return &oneAction{begin: func(m *moment) action {
		if i := slices.IndexFunc(c.changes, func(change MemberChange) bool { return change.Kind >= changeVacate }); i >= 0 {
			return fail(fmt.Errorf("%w: unknown kind of change %d", ErrInvalidChange, c.changes[i].Kind))
		}
		return m.change(changeWanted{expected: c.expected, changes: c.changes})
	}}
}

// transferring is TransferLeadership on the leader.
type transferring struct {
	to       NodeID
	hasBegun bool
}

func (p *transferring) step(m *moment) action {
	switch {
	case !p.hasBegun:
		p.hasBegun = true
		return transferTo(p.to)
	case m.last.err != nil && m.ended != nil:
		return fail(m.ended) // the transfer goes on
	default:
		return fail(m.last.err)
	}
}

// calling makes a call about members on this node or, if it may be forwarded, on the leader.
type calling struct {
	kind       ForwardKind
	call       memberCall
	deadline   time.Duration // of the caller; 0: it has none
	mayForward bool          // without Config.ForwardAll too
	chosen     procedure
}

// newCalling returns the procedure of a call about members. A deadline of 0 means none.
func newCalling(kind ForwardKind, c memberCall, deadline time.Duration) procedure {
	return &calling{kind: kind, call: c, deadline: deadline}
}

func (p *calling) step(m *moment) action {
	if p.chosen != nil {
		return p.chosen.step(m)
	}
	p.chosen = procedureFor(p.kind, p.call)
	if (p.mayForward || m.forwardsAll) && m.role != Leader && m.leader != "" {
		if p.deadline > 0 {
			p.call.timeout = max(1, p.deadline-m.now)
		}
		p.chosen = &forwarding{leader: m.leader, kind: p.kind, payload: p.call.marshal()}
	}
	return p.chosen.step(m)
}

// servingCall makes a call about members for another member.
type servingCall struct {
	request *ForwardRequest
	chosen  procedure
}

func (p *servingCall) step(m *moment) action {
	if p.chosen != nil {
		return p.chosen.step(m)
	}
	c, err := decodeMemberCall(p.request)
	caller := m.configuration.seat(p.request.From)
	switch {
	case err != nil:
		return fail(err)
	case !caller.isMember() || p.request.Incarnation > 0 && disksDiffer(caller.disk, p.request.Incarnation):
		return fail(fmt.Errorf("%w: %s, which asks for a change", ErrUnknownMember, p.request.From))
	case c.basis > 0 && m.configuration.index > c.basis:
		return fail(fmt.Errorf("%w: entry %d has changed the members since the call was sent", ErrChangeInProgress, m.configuration.index))
	case c.timeout > 0:
		m.deadline = m.now + min(c.timeout, maxCallTime)
	}
	p.chosen = procedureFor(p.request.Kind, c)
	return p.chosen.step(m)
}

// confirming waits until this node has all that was committed before it began.
type confirming struct{ isReading bool }

func (p *confirming) step(m *moment) action {
	switch {
	case p.isReading && m.last.err == nil:
		return finish{}
	case m.ended != nil:
		return fail(m.refusal())
	case p.isReading:
		p.isReading = false
		return m.pause(m.heartbeatInterval)
	default:
		p.isReading = true
		return awaitRead(&readWait{options: ReadOptions{Level: ReadConfirmed}})
	}
}

// repeating is EnsureMember on any member. It calls each leader in turn, until one decides.
type repeating struct {
	member   Member
	deadline time.Duration

	confirmation confirming
	confirmed    Index // the committed configuration before the first attempt; 0 until that is known
	wasSeated    bool
	attempt      procedure // nil between two
	hasChanged   bool      // an attempt may have changed something
	lastError    error
}

// newRepeating returns the procedure of EnsureMember. A deadline of 0 means none.
func newRepeating(member Member, deadline time.Duration) procedure {
	return &repeating{member: member, deadline: deadline}
}

func (p *repeating) step(m *moment) action {
	if p.confirmed == 0 {
		if next := p.confirmation.step(m); !isSuccess(next) {
			return next
		}
		p.confirmed, p.wasSeated = max(m.committed.index, foundingIndex), m.committed.seat(p.member.ID).ID != ""
	}
	if p.attempt == nil {
		if m.ended != nil {
			return p.giveUp(m)
		}
		call := callAbout(p.member)
		if call.basis = m.commit; p.wasSeated || p.hasChanged {
			call.expected = p.confirmed
		}
		p.attempt = &calling{kind: ForwardEnsureMember, call: call, deadline: p.deadline, mayForward: true}
	}
	next := p.attempt.step(m)
	end, isOver := next.(finish)
	if !isOver {
		return next
	}
	p.attempt, p.lastError, p.hasChanged = nil, end.err, p.hasChanged || errors.Is(end.err, ErrOutcomeUnknown)
	switch {
	case mayRepeat(end.err):
		return m.pause(m.heartbeatInterval)
	case p.hasChanged:
		return fail(afterChange(end.err))
	default:
		return next
	}
}

func (p *repeating) giveUp(m *moment) action {
	switch {
	case !p.hasChanged:
		return fail(m.refusal())
	case errors.Is(p.lastError, m.ended):
		return fail(afterChange(p.lastError))
	default:
		return fail(afterChange(fmt.Errorf("%w; before that: %v", m.ended, p.lastError)))
	}
}

func isSuccess(a action) bool {
	end, isOver := a.(finish)
	return isOver && end.err == nil
}

// removing is RemoveMember. A leader that is removed may stop before its answer leaves, so a member that has
// forwarded the call looks at the log then.
type removing struct {
	call         calling
	unknown      error // the outcome of the call, while the log is being confirmed
	confirmation confirming
}

// newRemoving returns the procedure of RemoveMember. A deadline of 0 means none.
func newRemoving(id NodeID, deadline time.Duration) procedure {
	change := MemberChange{Kind: ChangeRemove, Member: Member{ID: id}}
	return &removing{call: calling{kind: ForwardChangeMembers, call: memberCall{changes: []MemberChange{change}}, deadline: deadline}}
}

func (p *removing) step(m *moment) action {
	id := p.call.call.changes[0].Member.ID
	if p.unknown == nil {
		next := p.call.step(m)
		end, _ := next.(finish)
		if f, _ := p.call.chosen.(*forwarding); f == nil || f.leader != id || !errors.Is(end.err, ErrOutcomeUnknown) {
			return next
		}
		p.unknown, m.deadline = end.err, m.now+10*m.electionTimeout
	}
	next := p.confirmation.step(m)
	if _, isOver := next.(finish); isOver && !(isSuccess(next) && m.isSettled && m.configuration.seat(id).ID == "") {
		return fail(p.unknown)
	}
	return next
}
