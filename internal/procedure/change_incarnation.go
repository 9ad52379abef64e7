package procedure

import (
	"errors"
	"fmt"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/membership"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// How a [changeMember] that insists follows a member that has moved or was wiped. It waits until the old incarnation is silent, asks
// the node for its own, and turns the member into a vacancy if that is another. The reconciler then adds the node as a learner.

// otherAddress returns where the host calls the member instead of its new address, or "". The host stays there while
// calls succeed, so the member would not move. A node that has asked for this call has none, because the
// consent names its incarnation.
func (p *changeMember) otherAddress(m *StepContext) (address string, hasAnswered bool) {
	if m.SharedAddress == nil || !p.insists() || p.consent != nil || p.member.Address == "" || p.member.Address == p.original.Address {
		return "", false
	}
	if address, hasAnswered = m.SharedAddress(p.member.ID); address == p.member.Address {
		return "", false
	}
	return address, hasAnswered
}

// checkSharedAddress returns an error if the last action has reached the member at that other address. It comes before
// any change, because another attempt would find the new address in the log, and succeed.
func (p *changeMember) checkSharedAddress(m *StepContext) error {
	address, hasAnswered := p.otherAddress(m)
	switch err := m.Result.Err; {
	case address == "":
	case p.state == changeWatchingOldAddress && errors.Is(err, proto.ErrMemberExists),
		(p.state == changeAskingNewAddress || p.state == changeLocating) && err == nil && hasAnswered:
		return fmt.Errorf("%w: %s still answers at %s, and host %s has one address for it in all groups: stop it before it moves to %s",
			proto.ErrOtherDisk, p.member.ID, address, m.Self.ID, p.member.Address)
	}
	return nil
}

func (p *changeMember) watch(state changeState) Action {
	p.state = state
	return observe(p.member.ID, membership.IncarnationSilent)
}

func (p *changeMember) askForIncarnation(state changeState, purpose membership.QueryPurpose) Action {
	p.state = state
	member := proto.MergeMember(p.original.Member, p.member)
	member.ID = p.member.ID // a newcomer has no slot
	return AskDriver{Event: func(done part.Done) core.Event {
		return membership.IncarnationRequested{Member: member, Purpose: purpose, Done: done}
	}}
}

// afterIncarnation replaces the incarnation only if a node has answered with another. No update comes first, because the
// log may have another lost member at that address.
func (p *changeMember) afterIncarnation(m *StepContext) Action {
	switch incarnation := uint64(m.Result.Index); {
	case p.consent != nil && incarnation != p.consent.incarnation && incarnation > 0:
		return fail(fmt.Errorf("%w: the node that answers as %s is not the one that was admitted", proto.ErrOtherDisk, p.member.ID))
	case p.state == changeAskingNewAddress && (incarnation == 0 || !proto.IncarnationsDiffer(p.original.Incarnation, incarnation)):
		return p.update(m)
	case incarnation == p.original.Incarnation:
		return fail(fmt.Errorf("%w: %s answers with its old data directory again", proto.ErrChangeInProgress, p.member.ID))
	default:
		p.newIncarnation = incarnation
		return p.vacate(m)
	}
}

func (p *changeMember) afterOtherIncarnation(m *StepContext) Action {
	if p.isAtAddress {
		return p.watch(changeWatchingOldIncarnation)
	}
	s, err := p.slot(m)
	if err != nil {
		return fail(err)
	}
	return p.proposeUpdate(m, changeRevertingAddress, proto.MergeMember(s.Member, proto.Member{Address: p.original.Address}), s.Intent)
}

// vacate removes the member, and records which incarnation may take its place.
func (p *changeMember) vacate(m *StepContext) Action {
	s, err := p.slot(m)
	if err != nil {
		return fail(err)
	}
	vacancy, next := proto.MergeMember(s.Intended(), p.member), proto.Intent{Incarnation: p.newIncarnation, Added: s.Added, LacksVote: !s.HoldsVote()}
	if vacancy.Role == proto.Learner && (proto.Votes(s.Intended().Role) || s.Intent.Role == proto.Learner) {
		next.Role = proto.Learner
	}
	p.state = changeVacating
	return m.change(membership.ChangeRequested{
		Expected: m.Configuration.Index, Changes: []proto.MemberChange{{Kind: proto.ChangeVacate, Member: vacancy}},
		Intents: map[proto.NodeID]proto.Intent{s.ID: next},
	})
}
