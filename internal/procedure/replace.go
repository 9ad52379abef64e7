package procedure

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/membership"
	proto "github.com/raft/raft/internal/proto"
)

// replaceMember is ReplaceMember on the leader. It makes the new member a learner with the intent to replace the old one, and
// waits for the reconciler. The fallback undoes the call.
type replaceMember struct {
	member proto.Member
	old    proto.NodeID
	state  replaceMemberState

	overruledAfter proto.Index // see ensureMember
}

type replaceMemberState uint8

const (
	swapStart replaceMemberState = iota
	swapProposing
	swapAwaiting
)

func (p *replaceMember) Step(m *StepContext) Action {
	switch err := m.Result.Err; {
	case p.state == swapStart, p.state == swapProposing && isMismatch(err):
		return p.plan(m)
	case p.state == swapProposing && err == nil:
		return p.await()
	case p.state == swapAwaiting && (errors.Is(err, proto.ErrNotAccepted) || errors.Is(err, proto.ErrChangeInProgress)):
		return fail(afterChange(cmp.Or(m.Ended, err))) // the intent is in the log
	default:
		return fail(err)
	}
}

func (p *replaceMember) plan(m *StepContext) Action {
	id := p.member.ID
	s, err := m.committedSlot(id)
	old := m.Configuration.Slot(p.old)
	isLater := p.overruledAfter > 0 && s.Generation > p.overruledAfter
	switch {
	case err != nil:
	case id == p.old:
		err = fmt.Errorf("%w: %s cannot replace itself: EnsureMember replaces the data of a member", proto.ErrInvalidChange, id)
	case s.ID == "" && isLater && m.Removals.MayHaveRemoved(id, p.overruledAfter):
		err = membership.RemovedError(id)
	case s.ID != "" && s.Address != p.member.Address:
		err = fmt.Errorf("%w: %s, at %s", proto.ErrMemberExists, id, s.Address)
	case s.ID != "" && (old.ID == "" || s.Intent.Replaces == p.old):
		return p.await()
	case old.ID == "":
		err = fmt.Errorf("%w: %q", proto.ErrUnknownMember, p.old)
	case s.HoldsVote():
		err = fmt.Errorf("%w: %s is a voter, and can take no other role: remove %s instead", proto.ErrMemberExists, id, p.old)
	default:
		err = cmp.Or(core.CheckMember(p.member), p.checkNoOther(m.Configuration))
	}
	if err != nil {
		return fail(err)
	}
	change := proto.MemberChange{Kind: proto.ChangeAdd, Member: p.member}
	next := proto.Intent{Role: old.Intended().Role, Fallback: proto.FallbackRemove}
	if s.IsMember() {
		change = proto.MemberChange{Kind: proto.ChangeUpdate, Member: proto.MergeMember(s.Member, p.member)}
		next = s.Intent.WithRole(next.Role, proto.FallbackStay)
	}
	change.Member.Role, next.Replaces, p.state = proto.Learner, p.old, swapProposing
	return m.change(membership.ChangeRequested{
		Expected: m.Configuration.Index, Changes: []proto.MemberChange{change}, Intents: map[proto.NodeID]proto.Intent{id: next},
	})
}

// checkNoOther returns an error while one of the two members is part of another replacement.
func (p *replaceMember) checkNoOther(c proto.Configuration) error {
	for _, id := range proto.SortedKeys(c.Intents) {
		if old := c.Intents[id].Replaces; old != "" && (id == p.old || id == p.member.ID || old == p.old || old == p.member.ID) {
			return fmt.Errorf("%w: %s is replacing %s", proto.ErrChangeInProgress, id, old)
		}
	}
	return nil
}

func (p *replaceMember) await() Action {
	p.state = swapAwaiting
	return awaitIntent(membership.IntentAwaited{ID: p.member.ID, Replaces: p.old})
}
