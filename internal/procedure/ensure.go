package procedure

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/membership"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// ensureMember is EnsureMember on the leader. It compares the wanted member with the configuration. It appends at
// most one entry for the member's fields and one for its incarnation, and waits for the reconciler.
//
// For a member that was wiped, it waits until the old incarnation is silent, asks the node for its new one, and turns
// the member into a vacancy for that incarnation. The reconciler then adds the node as a learner, and promotes it once it
// has caught up.
type ensureMember struct {
	member proto.Member
	state  ensureState

	// overruledAfter is the entry after which a removal or a demotion by another call prevails; 0: none does.
	overruledAfter proto.Index
	consent        *consent // nil unless the node has asked for this itself

	original       proto.Slot  // when the call began
	known          *proto.Slot // the slot with the changes of this call; nil until the first step
	isAtAddress    bool        // no known incarnation answers elsewhere than at the wanted address
	hasUpdated     bool        // a field other than the address
	hasChanged     bool
	newIncarnation uint64
}

// consent is Admit's agreement to a node with an incarnation. It holds for one generation of the slot.
type consent struct {
	generation  proto.Index
	incarnation uint64
}

type ensureState uint8

const (
	ensureStart                  ensureState = iota
	ensureLocating                           // whether the host reaches a newcomer at the wanted address
	ensureAdding                             // a new member, or the new incarnation of a vacancy
	ensureWatchingOldAddress                 // waits for the known incarnation to be silent at the old address
	ensureAskingNewAddress                   // which incarnation is at the new address
	ensureUpdating                           // the fields and the intent
	ensureCheckingIncarnation                // whether the member counts
	ensureRevertingAddress                   // because another node is at the new address
	ensureWatchingOldIncarnation             // waits for the known incarnation to be silent
	ensureAskingNewIncarnation               // which incarnation is to replace it
	ensureVacating                           // the slot, for that incarnation
	ensureAwaitingRole                       // until the reconciler has given the member its role
)

func (p *ensureMember) Step(m *StepContext) Action {
	next := p.next(m)
	if end, isOver := next.(Finish); isOver && p.hasChanged {
		return fail(afterChange(end.Err))
	}
	return next
}

func (p *ensureMember) next(m *StepContext) Action {
	id, err := p.member.ID, m.Result.Err
	if elsewhere := p.checkSharedAddress(m); elsewhere != nil {
		return fail(elsewhere)
	}
	switch state := p.state; {
	case state == ensureStart, state == ensureAdding && (isMismatch(err) || errors.Is(err, proto.ErrMemberExists)):
		return p.plan(m)
	case state == ensureUpdating && isMismatch(err), state == ensureWatchingOldAddress && errors.Is(err, proto.ErrMemberExists):
		return p.update(m)
	case state == ensureVacating && isMismatch(err):
		return p.vacate(m)
	case (state == ensureCheckingIncarnation || state == ensureAwaitingRole && p.newIncarnation == 0) && errors.Is(err, proto.ErrOtherDisk):
		return p.afterOtherIncarnation(m)
	case err != nil:
		return fail(err)
	}
	if isOwn := p.state == ensureUpdating || p.state == ensureAdding; isOwn && m.Configuration.Index == m.Result.Index {
		*p.known = m.Configuration.Slot(id)
	}
	switch p.state {
	case ensureLocating:
		return p.plan(m)
	case ensureWatchingOldAddress:
		p.isAtAddress = true
		return p.askForIncarnation(ensureAskingNewAddress, membership.ForFirstAnswer)
	case ensureWatchingOldIncarnation:
		return p.askForIncarnation(ensureAskingNewIncarnation, membership.ForIncarnation)
	case ensureAskingNewAddress, ensureAskingNewIncarnation:
		return p.afterIncarnation(m)
	case ensureUpdating:
		p.hasChanged = true
		if p.member.Address != "" && p.member.Address != p.original.Address { // it may have stored the entry at its old address
			return p.check(m, 0)
		}
		return p.check(m, m.Result.Index)
	case ensureRevertingAddress:
		p.hasChanged = p.hasUpdated
		return fail(fmt.Errorf("%w: %s still answers at %s, and another node at %s", proto.ErrOtherDisk, id, p.original.Address, p.member.Address))
	case ensureAdding:
		p.original, p.isAtAddress, p.hasChanged = m.Configuration.Slot(id), true, true
		return p.await(m)
	case ensureVacating:
		p.hasChanged = true
		return p.await(m)
	case ensureCheckingIncarnation:
		s := m.Committed.Slot(id)
		isVoter := m.IsSettled && s.IsMember() && proto.Votes(s.Role) // it may lead by now
		if !isVoter && (proto.Votes(p.member.Role) || p.member.Role == 0 && !p.hasChanged) {
			return p.await(m)
		}
	}
	return Finish{}
}

// otherAddress returns where the host calls the member instead of its new address, or "". The host stays there while
// calls succeed, so the member would not move. A node that has asked for this call has none, because the
// consent names its incarnation.
func (p *ensureMember) otherAddress(m *StepContext) (address string, hasAnswered bool) {
	if m.SharedAddress == nil || p.consent != nil || p.member.Address == "" || p.member.Address == p.original.Address {
		return "", false
	}
	if address, hasAnswered = m.SharedAddress(p.member.ID); address == p.member.Address {
		return "", false
	}
	return address, hasAnswered
}

// checkSharedAddress returns an error if the last action has reached the member at that other address. It comes before
// any change, because another attempt would find the new address in the log, and succeed.
func (p *ensureMember) checkSharedAddress(m *StepContext) error {
	address, hasAnswered := p.otherAddress(m)
	switch err := m.Result.Err; {
	case address == "":
	case p.state == ensureWatchingOldAddress && errors.Is(err, proto.ErrMemberExists),
		(p.state == ensureAskingNewAddress || p.state == ensureLocating) && err == nil && hasAnswered:
		return fmt.Errorf("%w: %s still answers at %s, and host %s has one address for it in all groups: stop it before it moves to %s",
			proto.ErrOtherDisk, p.member.ID, address, m.Self.ID, p.member.Address)
	}
	return nil
}

// slot returns the member's slot, or an error if another call has changed it. Only the caller may retry then: its
// call may have completed through another attempt, and so precede the other call.
func (p *ensureMember) slot(m *StepContext) (proto.Slot, error) {
	id := p.member.ID
	s, err := m.committedSlot(id)
	isLater := p.overruledAfter > 0 && s.Generation > p.overruledAfter
	switch {
	case err != nil:
	case s.ID == "" && (isLater && m.Removals.MayHaveRemoved(id, p.overruledAfter) || p.original.ID != ""):
		err = membership.RemovedError(id)
	case isLater && proto.Votes(p.member.Role) && s.Intent.Role == proto.Learner:
		err = membership.DemotedError(id)
	case p.known == nil && p.consent != nil && s.Generation != p.consent.generation:
		err = fmt.Errorf("%w: %s was changed since it was admitted", proto.ErrChangeInProgress, id)
	case p.known != nil && (s.Generation != p.known.Generation || !proto.EqualMembers(s.Member, p.known.Member)):
		err = fmt.Errorf("%w: %s was changed meanwhile", proto.ErrChangeInProgress, id)
	}
	return s, err
}

func (p *ensureMember) plan(m *StepContext) Action {
	s, err := p.slot(m)
	if err != nil {
		return fail(err)
	}
	p.original, p.known = s, &s
	wanted := proto.MergeMember(proto.MergeMember(proto.Member{ID: p.member.ID, Role: proto.Voter}, s.Intended()), p.member)
	if err := cmp.Or(core.CheckMember(wanted), core.CheckRole(wanted)); err != nil { // before a vacancy or an intent keeps it
		return fail(err)
	}
	p.isAtAddress = s.ID == m.Self.ID || wanted.Address == s.Address
	switch other, _ := p.otherAddress(m); {
	case !s.IsMember() && other != "" && p.state != ensureLocating:
		return p.askForIncarnation(ensureLocating, membership.ForIncarnation)
	case !s.IsMember():
		e := membership.Addition(m.Configuration, wanted, m.Self.ID, m.Self.Address)
		p.state, e.Expected = ensureAdding, m.Configuration.Index
		return m.change(e)
	case p.consent != nil && proto.IncarnationsDiffer(s.Incarnation, p.consent.incarnation):
		return p.watch(ensureWatchingOldIncarnation)
	case !p.isAtAddress && s.Incarnation != proto.AwaitedIncarnation:
		return p.watch(ensureWatchingOldAddress)
	default:
		return p.update(m)
	}
}

func (p *ensureMember) watch(state ensureState) Action {
	p.state = state
	return observe(p.member.ID, membership.IncarnationSilent)
}

func (p *ensureMember) askForIncarnation(state ensureState, purpose membership.QueryPurpose) Action {
	p.state = state
	member := proto.MergeMember(p.original.Member, p.member)
	member.ID = p.member.ID // a newcomer has no slot
	return AskDriver{Event: func(done part.Done) core.Event {
		return membership.IncarnationRequested{Member: member, Purpose: purpose, Done: done}
	}}
}

// afterIncarnation replaces the incarnation only if a node has answered with another. No update comes first, because the
// log may have another lost member at that address.
func (p *ensureMember) afterIncarnation(m *StepContext) Action {
	switch incarnation := uint64(m.Result.Index); {
	case p.consent != nil && incarnation != p.consent.incarnation && incarnation > 0:
		return fail(fmt.Errorf("%w: the node that answers as %s is not the one that was admitted", proto.ErrOtherDisk, p.member.ID))
	case p.state == ensureAskingNewAddress && (incarnation == 0 || !proto.IncarnationsDiffer(p.original.Incarnation, incarnation)):
		return p.update(m)
	case incarnation == p.original.Incarnation:
		return fail(fmt.Errorf("%w: %s answers with its old data directory again", proto.ErrChangeInProgress, p.member.ID))
	default:
		p.newIncarnation = incarnation
		return p.vacate(m)
	}
}

func (p *ensureMember) update(m *StepContext) Action {
	s, err := p.slot(m)
	if err != nil {
		return fail(err)
	}
	updated, next := proto.MergeMember(s.Member, p.member), s.Intent
	if proto.Votes(updated.Role) {
		updated.Role = s.Role // a learner has to catch up first
	}
	if role := p.member.Role; role != 0 && (role != s.Intended().Role || s.Intent.Fallback != proto.FallbackRetry) {
		next = s.Intent.WithRole(role, proto.FallbackRetry)
	}
	if next == s.Intent && proto.EqualMembers(updated, s.Member) {
		return p.check(m, 0)
	}
	if p.member.Address != "" { // so the call would have added the member, if another had not
		next = next.WithoutRemoval()
	}
	p.hasUpdated = next != s.Intent || !proto.EqualMembers(proto.MergeMember(updated, proto.Member{Address: s.Address}), s.Member)
	return p.proposeUpdate(m, ensureUpdating, updated, next)
}

func (p *ensureMember) proposeUpdate(m *StepContext, state ensureState, member proto.Member, next proto.Intent) Action {
	e := membership.ChangeRequested{Changes: []proto.MemberChange{{Kind: proto.ChangeUpdate, Member: member}}}
	if next != (proto.Intent{}) {
		e = membership.UpdateChange(member, next)
	}
	p.state, e.Expected = state, m.Configuration.Index
	return m.change(e)
}

// check finds out whether the member counts. entry is that of [membership.ObservationRequested].
func (p *ensureMember) check(m *StepContext, entry proto.Index) Action {
	if p.member.ID == m.Self.ID {
		return Finish{}
	}
	p.state = ensureCheckingIncarnation
	return AskDriver{Event: func(done part.Done) core.Event {
		return membership.ObservationRequested{ID: p.member.ID, Goal: membership.IncarnationKnown, Entry: entry, Done: done}
	}}
}

func (p *ensureMember) afterOtherIncarnation(m *StepContext) Action {
	if p.isAtAddress {
		return p.watch(ensureWatchingOldIncarnation)
	}
	s, err := p.slot(m)
	if err != nil {
		return fail(err)
	}
	return p.proposeUpdate(m, ensureRevertingAddress, proto.MergeMember(s.Member, proto.Member{Address: p.original.Address}), s.Intent)
}

// vacate removes the member, and records which incarnation may take its place.
func (p *ensureMember) vacate(m *StepContext) Action {
	s, err := p.slot(m)
	if err != nil {
		return fail(err)
	}
	vacancy, next := proto.MergeMember(s.Intended(), p.member), proto.Intent{Incarnation: p.newIncarnation, Added: s.Added, LacksVote: !s.HoldsVote()}
	if vacancy.Role == proto.Learner && (proto.Votes(s.Intended().Role) || s.Intent.Role == proto.Learner) {
		next.Role = proto.Learner
	}
	p.state = ensureVacating
	return m.change(membership.ChangeRequested{
		Expected: m.Configuration.Index, Changes: []proto.MemberChange{{Kind: proto.ChangeVacate, Member: vacancy}},
		Intents: map[proto.NodeID]proto.Intent{s.ID: next},
	})
}

func (p *ensureMember) await(m *StepContext) Action {
	p.state = ensureAwaitingRole
	role := cmp.Or(p.member.Role, m.Configuration.Slot(p.member.ID).Intended().Role, proto.Voter)
	return awaitIntent(membership.IntentAwaited{ID: p.member.ID, Role: role})
}
