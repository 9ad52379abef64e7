package procedure

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/membership"
	proto "github.com/raft/raft/internal/proto"
)

// admitMember answers a node that asks to join, see [joinCluster]. A follower relays the request to the leader,
// unless it comes from another follower. The leader calls Config.Admit for anything that the log does not grant
// already. It then runs [changeMember], which adds the node, or replaces the disk of a wiped member.
type admitMember struct {
	request *proto.ForwardRequest
	state   admitState

	joiner   proto.JoinCall
	relay    proto.NodeID
	consent  consent
	delegate Procedure
}

type admitState uint8

const (
	admitStart admitState = iota
	admitRelaying
	admitAskingApplication // calls Config.Admit
	admitEnsuring
)

func (p *admitMember) Step(m *StepContext) Action {
	next := p.next(m)
	if end, isOver := next.(Finish); isOver && end.Result.Response == nil {
		if errors.Is(end.Err, proto.ErrUnknownMember) && p.state != admitRelaying {
			end.Err = p.removalError(m)
		}
		return Finish{proto.Result{Response: proto.JoinResponse{Members: m.Configuration.MemberIncarnations()}.Marshal()}, end.Err}
	}
	return next
}

// removalError returns the error for a node that was removed, whatever was changed before. The node stops when it
// gets that error, so the removal must be committed.
func (p *admitMember) removalError(m *StepContext) error {
	if s, err := m.committedSlot(p.joiner.Member.ID); err != nil || s.ID != "" {
		return cmp.Or(err, proto.ErrChangeInProgress)
	}
	return membership.RemovedError(p.joiner.Member.ID)
}

func (p *admitMember) next(m *StepContext) Action {
	switch p.state {
	case admitStart:
		return p.begin(m)
	case admitRelaying:
		_, err := m.answer(p.relay)
		if r := m.Result.Response; isStale(r) {
			return Finish{proto.Result{Term: r.Term, Response: r.Payload}, err}
		}
		return fail(err)
	case admitAskingApplication:
		if m.Result.Err != nil {
			return fail(m.Result.Err)
		}
		return p.ensure(m)
	default:
		return p.stepDelegate(m)
	}
}

func (p *admitMember) begin(m *StepContext) Action {
	var err error
	if p.joiner, err = proto.DecodeJoinCall(p.request.Payload); err != nil {
		return fail(err)
	}
	id := p.joiner.Member.ID
	switch {
	case m.KnowsNone:
		answer := proto.JoinResponse{Fingerprint: cmp.Or(m.Header.Fingerprint, m.OfPeers()), Incarnation: m.Header.Incarnation,
			HasListened: m.Now >= m.ListensUntil, IsWitness: m.Self.Witness, Term: m.Term, HasLost: m.HasCampaigned}
		return Finish{proto.Result{Response: answer.Marshal()}, &proto.NotLeaderError{}}
	case proto.NamesDiffer(p.joiner.Cluster, m.Cluster), (p.joiner.MayBeCopy || m.Configuration.CopiedAt > 0) && p.joiner.Cluster != m.Cluster:
		return fail(fmt.Errorf("%w: %s is configured for cluster %q, and %s belongs to cluster %q",
			proto.ErrWrongCluster, id, p.joiner.Cluster, m.Self.ID, m.Cluster))
	case p.joiner.OnlyLooks:
		return fail(fmt.Errorf("%w: a cluster exists, and %s has no Join", proto.ErrNotAccepted, id))
	case m.Role == proto.Leader:
		return p.decide(m)
	case m.Leader != "" && p.request.From == id:
		p.state, p.relay = admitRelaying, m.Leader
		header := m.headerTo(m.Leader)
		header.Disk = 0
		return AskPeer{Request: &proto.ForwardRequest{Header: header, Kind: proto.ForwardJoin, Payload: p.request.Payload, Stamp: p.request.Stamp},
			Timeout: 10 * m.ElectionTimeout, IsRelayed: true}
	default:
		m.emit(core.IncarnationClaimed{ID: id, Incarnation: p.joiner.Incarnation})
		return fail(&proto.NotLeaderError{})
	}
}

// decide runs on the leader. It chooses among waiting for a change that the log already grants, making the change,
// and asking Config.Admit first.
func (p *admitMember) decide(m *StepContext) Action {
	j := &p.joiner
	s, err := m.committedSlot(j.Member.ID)
	if err == nil && j.IsReturning {
		err = checkTicket(m, s, j)
	}
	mayBeRemoved := m.Configuration.LastRemoval > j.Generation
	if err == nil && s.ID == "" && (j.Generation > 0 && mayBeRemoved || j.KeepsRole) {
		err = membership.RemovedError(j.Member.ID)
	}
	if err != nil {
		return fail(err)
	}
	if j.IsReturning { // the log overrides the ticket
		j.Member = proto.MergeMember(s.Intended(), proto.Member{Address: j.Member.Address, Role: returningRole(j, s, mayBeRemoved)})
	}
	if j.KeepsRole || s.ID != "" && !m.HasAdmit { // only the application grants a vote
		j.Member.Role = s.Intended().Role
	}
	if s.Intent.Role == proto.Learner { // a demotion holds
		j.Member.Role = proto.Learner
	}
	p.consent = consent{s.Generation, j.Incarnation}
	isSameAddress, isNewIncarnation := s.Address == j.Member.Address, s.IsVacant || proto.IncarnationsDiffer(s.Incarnation, j.Incarnation)
	isGranted := isSameAddress && j.Member.Role >= s.Intended().Role
	switch refusal := m.refuseIfStale(p.request, j.Member.ID); {
	case isGranted && (s.IsMember() && (s.Incarnation == j.Incarnation || s.Incarnation == proto.AwaitedIncarnation) || s.IsVacant && s.Intent.Incarnation == j.Incarnation):
		p.state = admitEnsuring
		p.delegate = &OneAction{Begin: func(*StepContext) Action {
			return awaitIntent(membership.IntentAwaited{ID: s.ID, Role: s.Intended().Role})
		}}
		return p.stepDelegate(m)
	case refusal != nil:
		return refusal
	case isGranted && j.IsReturning && s.Intent.Stage == proto.StageMayRepair:
		return p.ensure(m)
	case isSameAddress && s.Incarnation == proto.AnyInitialMember: // no incarnation of that initial member has ever counted
		return p.ensure(m)
	}
	ask := proto.JoinRequest{Member: j.Member, NewDisk: isNewIncarnation}
	if s.ID != "" {
		ask.Current = &s.Member
		if isNewIncarnation {
			s.Member = s.Intended()
		}
	}
	p.state = admitAskingApplication
	return AskAdmit{ask}
}

// checkTicket returns an error unless the slot is still the one that a ticket was granted for.
func checkTicket(m *StepContext, s proto.Slot, j *proto.JoinCall) error {
	switch {
	case m.Configuration.Index < j.Generation || !m.HasCommittedInTerm:
		return fmt.Errorf("%w: the leader may not know yet what became of %s", proto.ErrChangeInProgress, j.Member.ID)
	case s.ID == "":
		return fmt.Errorf("%w: %s was removed during its repair", proto.ErrUnknownMember, j.Member.ID)
	case s.Added > j.Generation && s.Incarnation != j.Incarnation && s.Intent.Incarnation != j.Incarnation && s.Incarnation != proto.AwaitedIncarnation:
		return fmt.Errorf("%w: another node has replaced %s since its repair began", proto.ErrOtherDisk, s.ID)
	default:
		return nil
	}
}

func (p *admitMember) ensure(m *StepContext) Action {
	wanted := p.joiner.Member
	if p.joiner.IsReturning { // its other fields are whatever the log says by then
		wanted = proto.Member{ID: wanted.ID, Address: wanted.Address, Role: wanted.Role}
	}
	p.state, p.delegate = admitEnsuring, &changeMember{member: wanted, consent: &p.consent}
	m.Result = ActionResult{}
	return p.stepDelegate(m)
}

// stepDelegate steps the procedure that completes the admission. Until the consent is in the log, it continues
// even if the node's call has timed out. Otherwise a slow Admit would be asked again and again.
func (p *admitMember) stepDelegate(m *StepContext) Action {
	next := p.delegate.Step(m)
	if e, ok := p.delegate.(*changeMember); ok {
		m.IsLasting = e.state != changeAwaitingRole
	}
	return next
}
