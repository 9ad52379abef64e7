package procedure

import (
	"fmt"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/membership"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// How a [changeMember] that insists follows a member that has moved or was wiped. It waits until the old incarnation is silent, asks
// the node for its own, and turns the member into a vacancy if that is another. The reconciler then adds the node as a learner.

// needsAddress reports whether the member must not answer elsewhere than at its new address. A host stays at the old one while
// calls succeed there, so the member would not move. The call fails before any change then, because another attempt would find
// the new address in the log, and succeed. A node that has asked for the call is known by its incarnation instead.
func (p *changeMember) needsAddress(m *StepContext) bool {
	return m.IsHosted && p.insists() && p.consent == nil && p.member.Address != "" && p.member.Address != p.original.Address
}

func (p *changeMember) watch(state changeState) Action {
	p.state = state
	return observe(p.member.ID, membership.IncarnationSilent)
}

func (p *changeMember) askForIncarnation(m *StepContext, state changeState, purpose membership.QueryPurpose) Action {
	p.state = state
	e := membership.IncarnationRequested{Member: proto.MergeMember(p.original.Member, p.member), Purpose: purpose, NeedsAddress: p.needsAddress(m)}
	return AskDriver{Event: func(done part.Done) core.Event { e.Done = done; return e }}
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
