package procedure

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/raft/raft/internal/driver/membership"
	proto "github.com/raft/raft/internal/proto"
)

// What a [changeMember] refuses if it does not insist, and how it ends.

// conflict returns an error if the call would have to change more of a slot than its fallback can undo.
func (p *changeMember) conflict(c proto.Configuration, s proto.Slot) error {
	id := p.member.ID
	switch {
	case p.insists(), p.isAddition() && !s.IsMember():
		return nil
	case p.replaced != nil && p.replaced.ID == id:
		return fmt.Errorf("%w: %s cannot replace itself: EnsureMember replaces the data of a member", proto.ErrInvalidChange, id)
	case s.ID != "" && s.Address != p.member.Address, p.member.Role == proto.Learner && s.HoldsVote():
		return fmt.Errorf("%w: %s, at %s", proto.ErrMemberExists, id, s.Address)
	case p.replaced == nil || p.hasBegunToReplace(c, s):
		return nil
	case c.Slot(p.replaced.ID).ID == "":
		return fmt.Errorf("%w: %q", proto.ErrUnknownMember, p.replaced.ID)
	case s.HoldsVote():
		return fmt.Errorf("%w: %s is a voter, and can take no other role: remove %s instead", proto.ErrMemberExists, id, p.replaced.ID)
	}
	for _, other := range proto.SortedKeys(c.Intents) {
		if old := c.Intents[other].Replaces; old != "" && (other == p.replaced.ID || other == id || old == p.replaced.ID || old == id) {
			return fmt.Errorf("%w: %s is replacing %s", proto.ErrChangeInProgress, other, old)
		}
	}
	return nil
}

// hasBegunToReplace reports whether the log has the replacement already, or its result.
func (p *changeMember) hasBegunToReplace(c proto.Configuration, s proto.Slot) bool {
	return p.replaced != nil && s.ID != "" && (c.Slot(p.replaced.ID).ID == "" || s.Intent.Replaces == p.replaced.ID)
}

// continueOrUndo takes the result of an action. Once the intent may be in the log, only the reconciler's verdict is a certain outcome.
func (p *changeMember) continueOrUndo(m *StepContext) Action {
	err := m.Result.Err
	isProposing := p.state == changeAdding || p.state == changeUpdating
	isUndecided := p.state == changeAwaitingRole && (errors.Is(err, proto.ErrNotAccepted) || errors.Is(err, proto.ErrChangeInProgress))
	switch {
	case p.state == changeWithdrawing && m.Result.IsDue:
		return fail(afterChange(fmt.Errorf("%w; %s is still a learner", m.Ended, p.member.ID)))
	case p.state == changeWithdrawing && errors.Is(err, proto.ErrNotAccepted): // leadership was lost
		return fail(afterChange(fmt.Errorf("%w; %s may still become a voter: %v", m.Ended, p.member.ID, err)))
	case p.statedAfter != nil && (isProposing && m.Result.IsAbandoned || isUndecided && m.Ended != nil):
		p.state, m.IsLasting, m.Alarm = changeWithdrawing, true, m.Now+10*m.ElectionTimeout
		return awaitIntent(membership.IntentAwaited{ID: p.member.ID, Role: proto.Voter, Withdrawal: m.Ended, StatedAfter: *p.statedAfter})
	case isUndecided:
		return fail(afterChange(cmp.Or(m.Ended, err)))
	case isProposing && isMismatch(err):
		return p.plan(m)
	case !isProposing || p.member.Role == proto.Learner: // that is all there is to do
		return fail(err)
	case errors.Is(err, proto.ErrOutcomeUnknown):
		return fail(afterChange(err))
	case err != nil:
		return fail(err)
	default:
		return p.await(m)
	}
}
