package procedure

import (
	"errors"
	"fmt"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// grantRepair decides on the leader whether a member may give its disk up. The application must take it
// back, a majority without it must have the log, and the leader's own copy must be good. The consent is an
// entry that takes the member's vote away, and the ticket is given once that is committed. So no leader
// counts on the disk any more. The error matches ErrOverloaded while the leader reads its copy.
type grantRepair struct {
	request *proto.ForwardRequest
	state   excusingStep

	generation proto.Index // that Admit has decided about
	basis      proto.Index // the configuration in which the member is dispensable
}

type excusingStep uint8

const (
	excusingBegins   excusingStep = iota
	excusingConsults              // Config.Admit
	excusingGuesses               // whether the member is dispensable, before all files are read for nothing
	excusingReads                 // the leader's files
	excusingObserves              // whether it is dispensable now
	excusingEnters                // the consent
)

func (p *grantRepair) Step(m *StepContext) Action {
	id, err := p.request.From, m.Result.Err
	switch {
	case p.state == excusingReads && (m.Result.IsDue || m.Ended != nil):
		return fail(fmt.Errorf("%w: %s is still checking its own files", proto.ErrOverloaded, m.Self.ID))
	case p.state == excusingReads && err != nil:
		return fail(fmt.Errorf("%w: the leader's own copy is not known to be good: %s", proto.ErrNotAccepted, proto.ErrorText(err)))
	case p.state == excusingEnters && isMismatch(err):
		p.state, err = excusingReads, nil
	}
	if err != nil {
		return fail(err)
	}
	if p.state == excusingEnters {
		return p.grant(m)
	}
	s, err := p.seat(m)
	if err != nil {
		return fail(err)
	}
	switch p.state++; p.state {
	case excusingConsults:
		if p.generation = s.Generation; s.Intent.Stage != proto.StageMayRepair {
			member := s.Intended()
			return AskAdmit{proto.JoinRequest{Member: member, Current: &member, NewDisk: true}}
		}
		return p.Step(m)
	case excusingGuesses, excusingObserves:
		if p.basis = m.Configuration.Index; s.IsVacant {
			return p.Step(m)
		}
		return observe(id, core.QuorumWithout)
	case excusingReads:
		m.Alarm = m.Now + 4*m.ElectionTimeout
		return CheckFiles{10 * m.ElectionTimeout}
	default:
		return p.enter(m, s)
	}
}

// grant returns the ticket. It has the committed configuration, because a later one may be lost with this leader.
func (p *grantRepair) grant(m *StepContext) Action {
	s := m.Committed.Slot(p.request.From)
	if s.ID == "" {
		return fail(core.RemovedError(p.request.From))
	}
	return Finish{Result: proto.Result{Response: proto.NewTicket(m.Header.Fingerprint, m.Committed, s.Intended()).Marshal()}}
}

func (p *grantRepair) seat(m *StepContext) (proto.Slot, error) {
	id := p.request.From
	s, err := m.settledSeat(id)
	switch {
	case len(p.request.Payload) > 0:
		err = fmt.Errorf("%w: a call of kind %d has a payload", proto.ErrInvalidMessage, p.request.Kind)
	case errors.Is(err, proto.ErrChangeInProgress) && p.state != excusingBegins:
		s, err = m.Configuration.Slot(id), nil // the change of the consent waits for it, or is refused
	}
	switch {
	case err != nil:
	case s.ID == "" || s.Role == proto.Leaving || s.ID == m.Self.ID:
		err = fmt.Errorf("%w: %q", proto.ErrUnknownMember, id)
	case p.request.Incarnation > 0 && proto.DisksDiffer(s.Disk, p.request.Incarnation):
		err = fmt.Errorf("%w: the cluster knows %s with another disk than the one that asks", proto.ErrOtherDisk, id)
	case m.WithholdsState:
		m.tell(core.ConsentWithheld{})
		err = fmt.Errorf("%w: the leader's own state may differ from the majority's", proto.ErrNotAccepted)
	case p.state != excusingBegins && s.Generation != p.generation:
		err = fmt.Errorf("%w: %s was changed since it was admitted", proto.ErrChangeInProgress, id)
	}
	return s, err
}

// enter writes a new entry even if the member is excused already. A promotion needs an answer of the old
// disk after that entry, so none can rest on what the member said before it asked.
func (p *grantRepair) enter(m *StepContext, s proto.Slot) Action {
	e := core.ConsentToRepair(s)
	e.Expected = p.basis
	return m.change(e)
}
