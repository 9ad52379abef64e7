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

// changeMember is each call about one member, on the leader. It compares the wanted member with the configuration, appends
// the difference together with an intent, and waits for the reconciler. The calls differ in their fallback:
//
//   - EnsureMember insists. Its intent stays, and it replaces any address and incarnation, see change_incarnation.go.
//   - AddVoter, AddLearner and ReplaceMember leave those alone, and the reconciler undoes what it cannot complete. See change_undo.go.
type changeMember struct {
	member   proto.Member   // zero fields keep their values
	replaced *proto.Member  // whose role it is to take, or nil
	fallback proto.Fallback // of a member that the call adds; one that was there stays
	state    changeState

	// overruledAfter is the entry after which a removal or a demotion by another call prevails; 0: none does.
	overruledAfter proto.Index
	consent        *consent // nil unless the node has asked for this itself

	original       proto.Slot  // when the call began
	known          *proto.Slot // the slot with the changes of this call; nil until the first step
	isAtAddress    bool        // no known incarnation answers elsewhere than at the wanted address
	hasUpdated     bool        // a field other than the address
	hasChanged     bool
	newIncarnation uint64

	statedAfter *proto.Index // the configuration before the promotion that this call may withdraw; nil: there is none
}

// consent is Admit's agreement to a node with an incarnation. It holds for one generation of the slot.
type consent struct {
	generation  proto.Index
	incarnation uint64
}

type changeState uint8

const (
	changeStart                  changeState = iota
	changeLocating                           // whether the host leaves the old address, where the member still answers
	changeAdding                             // a new member, or the new incarnation of a vacancy
	changeWatchingOldAddress                 // waits for the known incarnation to be silent at the old address
	changeAskingNewAddress                   // which incarnation is at the new address
	changeUpdating                           // the fields and the intent
	changeCheckingIncarnation                // whether the member counts
	changeRevertingAddress                   // because another node is at the new address
	changeWatchingOldIncarnation             // waits for the known incarnation to be silent
	changeAskingNewIncarnation               // which incarnation is to replace it
	changeVacating                           // the slot, for that incarnation
	changeAwaitingRole                       // until the reconciler has given the member its role
	changeWithdrawing                        // the intent, because the caller has stopped waiting
)

func (p *changeMember) insists() bool { return p.fallback == proto.FallbackRetry }

// isAddition reports whether the call is AddVoter or AddLearner. Nothing repeats those, so they wait behind other changes.
func (p *changeMember) isAddition() bool { return !p.insists() && p.replaced == nil }

func (p *changeMember) Step(m *StepContext) Action {
	next := p.next(m)
	if end, isOver := next.(Finish); isOver && p.hasChanged {
		return fail(afterChange(end.Err))
	}
	return next
}

func (p *changeMember) next(m *StepContext) Action {
	id, err := p.member.ID, m.Result.Err
	switch state := p.state; {
	case state == changeStart, state == changeAdding && (isMismatch(err) || errors.Is(err, proto.ErrMemberExists)):
		return p.plan(m)
	case !p.insists():
		return p.continueOrUndo(m)
	case state == changeWatchingOldAddress && errors.Is(err, proto.ErrMemberExists) && p.needsAddress(m):
		return p.askForIncarnation(m, changeLocating, membership.ForFirstAnswer)
	case state == changeUpdating && isMismatch(err), state == changeWatchingOldAddress && errors.Is(err, proto.ErrMemberExists):
		return p.update(m)
	case state == changeVacating && isMismatch(err):
		return p.vacate(m)
	case (state == changeCheckingIncarnation || state == changeAwaitingRole && p.newIncarnation == 0) && errors.Is(err, proto.ErrOtherDisk):
		return p.afterOtherIncarnation(m)
	case err != nil:
		return fail(err)
	}
	if isOwn := p.state == changeUpdating || p.state == changeAdding; isOwn && m.Configuration.Index == m.Result.Index {
		*p.known = m.Configuration.Slot(id)
	}
	switch p.state {
	case changeLocating:
		return p.update(m)
	case changeWatchingOldAddress:
		p.isAtAddress = true
		return p.askForIncarnation(m, changeAskingNewAddress, membership.ForFirstAnswer)
	case changeWatchingOldIncarnation:
		return p.askForIncarnation(m, changeAskingNewIncarnation, membership.ForIncarnation)
	case changeAskingNewAddress, changeAskingNewIncarnation:
		return p.afterIncarnation(m)
	case changeUpdating:
		p.hasChanged = true
		if p.member.Address != "" && p.member.Address != p.original.Address { // it may have stored the entry at its old address
			return p.check(m, 0)
		}
		return p.check(m, m.Result.Index)
	case changeRevertingAddress:
		p.hasChanged = p.hasUpdated
		return fail(fmt.Errorf("%w: %s still answers at %s, and another node at %s", proto.ErrOtherDisk, id, p.original.Address, p.member.Address))
	case changeAdding:
		p.original, p.isAtAddress, p.hasChanged = m.Configuration.Slot(id), true, true
		return p.await(m)
	case changeVacating:
		p.hasChanged = true
		return p.await(m)
	case changeCheckingIncarnation:
		s := m.Committed.Slot(id)
		isVoter := m.IsSettled && s.IsMember() && proto.Votes(s.Role) // it may lead by now
		if !isVoter && (proto.Votes(p.member.Role) || p.member.Role == 0 && !p.hasChanged) {
			return p.await(m)
		}
	}
	return Finish{}
}

// slot returns the member's slot, or an error if another call has changed it. Only the caller may retry then: its
// call may have completed through another attempt, and so precede the other call.
func (p *changeMember) slot(m *StepContext) (proto.Slot, error) {
	id := p.member.ID
	s, err := m.committedSlot(id)
	isLater := p.overruledAfter > 0 && s.Generation > p.overruledAfter
	switch {
	case p.isAddition():
		return s, nil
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

func (p *changeMember) plan(m *StepContext) Action {
	s, err := p.slot(m)
	wanted := proto.MergeMember(proto.MergeMember(proto.Member{ID: p.member.ID, Role: proto.Voter}, s.Intended()), p.member)
	err = cmp.Or(err, p.conflict(m.Configuration, s), core.CheckMember(wanted), core.CheckRole(wanted)) // before a vacancy or an intent keeps it
	if err != nil {
		return fail(err)
	}
	p.original, p.known, p.statedAfter = s, &s, nil
	p.isAtAddress = s.ID == m.Self.ID || wanted.Address == s.Address
	switch {
	case p.hasBegunToReplace(m.Configuration, s):
		return p.await(m)
	case !s.IsMember():
		return p.add(m, wanted)
	case p.consent != nil && proto.IncarnationsDiffer(s.Incarnation, p.consent.incarnation):
		return p.watch(changeWatchingOldIncarnation)
	case !p.isAtAddress && s.Incarnation != proto.AwaitedIncarnation:
		return p.watch(changeWatchingOldAddress)
	default:
		return p.update(m)
	}
}

func (p *changeMember) add(m *StepContext, wanted proto.Member) Action {
	e := membership.Addition(m.Configuration, wanted, m.Self.ID, m.Self.Address)
	if !p.insists() { // the leader keeps its address too
		e.Changes, e.Intents, e.MayAwaitIncarnation = e.Changes[:1], nil, p.member.Role == proto.Learner
		if !e.MayAwaitIncarnation {
			e.Intents = map[proto.NodeID]proto.Intent{wanted.ID: p.stateIntent(m, proto.Intent{}, p.fallback)}
		}
	}
	p.state, e.NeedsAddress = changeAdding, p.needsAddress(m)
	if !p.isAddition() {
		e.Expected = m.Configuration.Index
	}
	return m.change(e)
}

// stateIntent returns the intent that the call puts in the place of another.
func (p *changeMember) stateIntent(m *StepContext, was proto.Intent, fallback proto.Fallback) proto.Intent {
	if p.isAddition() {
		p.statedAfter = new(m.Configuration.Index)
	}
	if p.replaced == nil {
		return was.WithRole(p.member.Role, fallback)
	}
	next := was.WithRole(m.Configuration.Slot(p.replaced.ID).Intended().Role, fallback)
	next.Replaces = p.replaced.ID
	return next
}

func (p *changeMember) update(m *StepContext) Action {
	s, err := p.slot(m)
	if err != nil {
		return fail(err)
	}
	updated, next, role := proto.MergeMember(s.Member, p.member), s.Intent, p.member.Role
	if proto.Votes(updated.Role) {
		updated.Role = s.Role // a learner has to catch up first
	}
	switch {
	case p.isAddition() && role == s.Role: // the caller relies on it as it is
		updated, next = s.Member, next.WithoutRemoval()
	case p.replaced != nil, role != 0 && (role != s.Intended().Role || p.insists() && next.Fallback != p.fallback):
		next = p.stateIntent(m, next, min(p.fallback, proto.FallbackStay))
	}
	switch isSame := next == s.Intent && proto.EqualMembers(updated, s.Member); {
	case isSame && p.isAddition() && role != s.Role:
		return p.await(m)
	case isSame:
		return p.check(m, 0)
	case p.insists() && p.member.Address != "": // so the call would have added the member, if another had not
		next = next.WithoutRemoval()
	}
	p.hasUpdated = next != s.Intent || !proto.EqualMembers(proto.MergeMember(updated, proto.Member{Address: s.Address}), s.Member)
	return p.proposeUpdate(m, changeUpdating, updated, next)
}

func (p *changeMember) proposeUpdate(m *StepContext, state changeState, member proto.Member, next proto.Intent) Action {
	e := membership.ChangeRequested{Changes: []proto.MemberChange{{Kind: proto.ChangeUpdate, Member: member}}}
	if next != (proto.Intent{}) {
		e = membership.UpdateChange(member, next)
	}
	p.state, e.Expected = state, m.Configuration.Index
	return m.change(e)
}

// check finds out whether the member counts. entry is that of [membership.ObservationRequested].
func (p *changeMember) check(m *StepContext, entry proto.Index) Action {
	if p.member.ID == m.Self.ID && p.insists() {
		return Finish{}
	}
	p.state = changeCheckingIncarnation
	return AskDriver{Event: func(done part.Done) core.Event {
		return membership.ObservationRequested{ID: p.member.ID, Goal: membership.IncarnationKnown, Entry: entry, Done: done}
	}}
}

func (p *changeMember) await(m *StepContext) Action {
	p.state = changeAwaitingRole
	if p.replaced != nil {
		return awaitIntent(membership.IntentAwaited{ID: p.member.ID, Replaces: p.replaced.ID})
	}
	role := cmp.Or(p.member.Role, m.Configuration.Slot(p.member.ID).Intended().Role, proto.Voter)
	return awaitIntent(membership.IntentAwaited{ID: p.member.ID, Role: role})
}
