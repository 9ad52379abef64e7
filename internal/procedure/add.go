package procedure

import (
	"errors"
	"fmt"

	"github.com/raft/raft/internal/driver/membership"
	proto "github.com/raft/raft/internal/proto"
)

// addMember is AddVoter or AddLearner on the leader. AddVoter records the intent that a learner is to vote, with a
// fallback that undoes the call, and waits for the reconciler.
type addMember struct {
	member proto.Member // with the role that it is to have
	state  addState

	proposedAfter proto.Index // the configuration before this call's change
	ownsIntent    bool        // the intent in the log may be that of this call
	withdrawal    error       // why the caller has stopped waiting
}

type addState uint8

const (
	addStart               addState = iota
	addProposing                    // a new member
	addUpdatingIntent               // of an existing learner
	addCheckingIncarnation          // waits to learn whether an existing member counts
	addAwaitingPromotion
	addWithdrawing // the intent, because the caller has stopped waiting
)

func (p *addMember) Step(m *StepContext) Action {
	err := m.Result.Err
	switch p.state {
	case addStart:
		return p.plan(m)
	case addProposing, addUpdatingIntent:
		return p.afterChange(m)
	case addAwaitingPromotion:
		return p.afterWait(m)
	case addWithdrawing:
		if m.Result.IsDue {
			err = &proto.OutcomeUnknownError{Cause: fmt.Errorf("%w; %s is still a learner", p.withdrawal, p.member.ID)}
		}
		if errors.Is(err, proto.ErrNotAccepted) { // leadership was lost
			err = &proto.OutcomeUnknownError{Cause: fmt.Errorf("%w; %s may still become a voter: %v", p.withdrawal, p.member.ID, err)}
		}
	}
	return fail(err)
}

func (p *addMember) plan(m *StepContext) Action {
	id := p.member.ID
	s, _ := m.committedSlot(id) // otherwise the addition waits, or is refused
	p.proposedAfter = m.Configuration.Index
	switch {
	case !s.IsMember():
		p.state = addProposing
		e := membership.ChangeRequested{
			Changes:             []proto.MemberChange{{Kind: proto.ChangeAdd, Member: proto.MergeMember(p.member, proto.Member{Role: proto.Learner})}},
			MayAwaitIncarnation: p.member.Role == proto.Learner,
		}
		if proto.Votes(p.member.Role) {
			e.Intents = map[proto.NodeID]proto.Intent{id: {Role: proto.Voter, Fallback: proto.FallbackRemove}}
		}
		return m.change(e)
	case s.Address != p.member.Address, p.member.Role == proto.Learner && s.HoldsVote():
		return fail(fmt.Errorf("%w: %s, at %s", proto.ErrMemberExists, id, s.Address))
	case s.Role == p.member.Role && s.Intent.Fallback == proto.FallbackRemove:
		return p.proposeUpdate(m, s.Member, s.Intent.WithoutRemoval())
	case s.Role == p.member.Role:
		p.state = addCheckingIncarnation
		return observe(id, membership.IncarnationKnown)
	}
	updated, next := proto.MergeMember(proto.MergeMember(s.Member, p.member), proto.Member{Role: proto.Learner}), s.Intent
	if p.ownsIntent = !proto.Votes(s.Intent.Role); p.ownsIntent {
		next = s.Intent.WithRole(proto.Voter, proto.FallbackStay)
	} else if proto.EqualMembers(updated, s.Member) {
		return p.await()
	}
	return p.proposeUpdate(m, updated, next)
}

func (p *addMember) proposeUpdate(m *StepContext, member proto.Member, next proto.Intent) Action {
	e := membership.UpdateChange(member, next)
	p.state, e.Expected = addUpdatingIntent, m.Configuration.Index
	return m.change(e)
}

func (p *addMember) afterChange(m *StepContext) Action {
	err := m.Result.Err
	p.ownsIntent = proto.Votes(p.member.Role) && (p.ownsIntent || p.state == addProposing)
	switch {
	case m.Result.IsAbandoned && p.ownsIntent:
		return p.withdraw(m)
	case isMismatch(err), errors.Is(err, proto.ErrMemberExists) && m.Configuration.Slot(p.member.ID).IsMember():
		p.ownsIntent = false
		return p.plan(m)
	case proto.Votes(p.member.Role) && errors.Is(err, proto.ErrOutcomeUnknown):
		return fail(afterChange(err))
	case err != nil || p.member.Role == proto.Learner:
		return fail(err)
	default:
		return p.await()
	}
}

func (p *addMember) await() Action {
	p.state = addAwaitingPromotion
	return awaitIntent(membership.IntentAwaited{ID: p.member.ID, Role: proto.Voter})
}

// afterWait never returns ErrNotAccepted, because the intent is in the log.
func (p *addMember) afterWait(m *StepContext) Action {
	switch err := m.Result.Err; {
	case !errors.Is(err, proto.ErrNotAccepted) && !errors.Is(err, proto.ErrChangeInProgress): // the reconciler has decided
		return fail(err)
	case m.Ended != nil && p.ownsIntent:
		return p.withdraw(m)
	case m.Ended != nil:
		return fail(afterChange(m.Ended))
	default:
		return fail(afterChange(err))
	}
}

func (p *addMember) withdraw(m *StepContext) Action {
	p.state, p.withdrawal = addWithdrawing, m.Ended
	m.IsLasting, m.Alarm = true, m.Now+10*m.ElectionTimeout
	return awaitIntent(membership.IntentAwaited{ID: p.member.ID, Role: proto.Voter, Withdrawal: m.Ended, StatedAfter: p.proposedAfter})
}
