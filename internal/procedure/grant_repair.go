package procedure

import (
	"errors"
	"fmt"

	"github.com/raft/raft/internal/driver/membership"
	proto "github.com/raft/raft/internal/proto"
)

// grantRepair decides on the leader whether a member may give its disk up. The application must agree to readmit
// it, a majority without it must have the log, and the leader's own copy must be good.
//
// The consent is an entry that takes the member's vote away. The member gets its ticket once that entry is
// committed, so no leader counts on the old incarnation any more. The error matches ErrOverloaded while the leader
// reads its copy.
type grantRepair struct {
	request *proto.ForwardRequest
	state   grantState

	generation proto.Index // that Admit has decided about
	basis      proto.Index // the configuration in which the member is dispensable
}

type grantState uint8

const (
	grantStart             grantState = iota
	grantAskingApplication            // calls Config.Admit
	grantPrecheckingQuorum            // without the member, so that the files are not read in vain
	grantCheckingFiles                // of the leader
	grantCheckingQuorum               // again, because reading the files may take long
	grantProposing                    // the consent
)

func (p *grantRepair) Step(m *StepContext) Action {
	id, err := p.request.From, m.Result.Err
	switch {
	case p.state == grantCheckingFiles && (m.Result.IsDue || m.Ended != nil):
		return fail(fmt.Errorf("%w: %s is still checking its own files", proto.ErrOverloaded, m.Self.ID))
	case p.state == grantCheckingFiles && err != nil:
		return fail(fmt.Errorf("%w: the leader's own copy is not known to be good: %s", proto.ErrNotAccepted, proto.ErrorText(err)))
	case p.state == grantProposing && isMismatch(err):
		p.state, err = grantCheckingFiles, nil
	}
	if err != nil {
		return fail(err)
	}
	if p.state == grantProposing {
		return p.grant(m)
	}
	s, err := p.slot(m)
	if err != nil {
		return fail(err)
	}
	switch p.state++; p.state {
	case grantAskingApplication:
		if refusal := m.refuseIfStale(p.request, id); refusal != nil {
			return refusal
		}
		p.generation = s.Generation
		if s.Intent.Stage != proto.StageMayRepair {
			member := s.Intended()
			return AskAdmit{proto.JoinRequest{Member: member, Current: &member, NewDisk: true}}
		}
		return p.Step(m)
	case grantPrecheckingQuorum, grantCheckingQuorum:
		p.basis = m.Configuration.Index
		if s.IsVacant {
			return p.Step(m)
		}
		return observe(id, membership.QuorumWithout)
	case grantCheckingFiles:
		m.Alarm = m.Now + 4*m.ElectionTimeout
		return CheckFiles{10 * m.ElectionTimeout}
	default:
		return p.proposeConsent(m, s)
	}
}

// grant returns the ticket. It has the committed configuration, because a later one may be lost with this leader.
func (p *grantRepair) grant(m *StepContext) Action {
	s := m.Committed.Slot(p.request.From)
	if s.ID == "" {
		return fail(membership.RemovedError(p.request.From))
	}
	return Finish{Result: proto.Result{Response: proto.NewTicket(m.Header.Fingerprint, m.Committed, s.Intended()).Marshal()}}
}

func (p *grantRepair) slot(m *StepContext) (proto.Slot, error) {
	id := p.request.From
	s, err := m.committedSlot(id)
	isWitness := string(p.request.Payload) == fromWitness
	switch {
	case len(p.request.Payload) > 0 && !isWitness:
		err = fmt.Errorf("%w: a call of kind %d has a payload", proto.ErrInvalidMessage, p.request.Kind)
	case errors.Is(err, proto.ErrChangeInProgress) && p.state != grantStart:
		s, err = m.Configuration.Slot(id), nil // the change of the consent waits for it, or is refused
	}
	// The log records a member's kind together with its incarnation.
	isKindKnown := s.IsMember() && s.Incarnation != proto.AnyInitialMember && s.Incarnation != proto.AwaitedIncarnation
	switch {
	case err != nil:
	case s.ID == "" || s.Role == proto.Leaving || s.ID == m.Self.ID:
		err = fmt.Errorf("%w: %q", proto.ErrUnknownMember, id)
	case p.request.Incarnation > 0 && proto.IncarnationsDiffer(s.Incarnation, p.request.Incarnation):
		err = fmt.Errorf("%w: the cluster lists %s with another data directory than the one to be repaired", proto.ErrOtherDisk, id)
	case s.Witness && !isWitness:
		err = fmt.Errorf("%w: %s is a witness: start it with Config.Witness", proto.ErrInvalidChange, id)
	case isWitness && !s.Witness && isKindKnown: // the cluster would lose a copy of its state
		err = fmt.Errorf("%w: %s is a data member: start it without Config.Witness", proto.ErrInvalidChange, id)
	case m.WithholdsState:
		err = fmt.Errorf("%w: the leader's own state may differ from the majority's", proto.ErrNotAccepted)
	case p.state != grantStart && s.Generation != p.generation:
		err = fmt.Errorf("%w: %s was changed since it was admitted", proto.ErrChangeInProgress, id)
	}
	return s, err
}

// proposeConsent appends a new entry even if the member has the consent already. A promotion needs an answer of
// the old incarnation after that entry, so none can rest on what the member said before it asked.
func (p *grantRepair) proposeConsent(m *StepContext, s proto.Slot) Action {
	e := membership.ConsentToRepair(s)
	e.Expected = p.basis
	return m.change(e)
}
