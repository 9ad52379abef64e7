package procedure

import (
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// joinPace decides when a founder on a host asks the others. A host may found thousands of groups at once, and their
// questions must leave time for the elections that follow.
//
// So a founder asks only with one of the host's few places. It collects the first answers at once, and the second ones
// when it may begin. If its group calls meanwhile, another founder has begun, and it fetches its invitation without a place.
type joinPace struct {
	isOn      bool
	mayAsk    bool // until its next pause
	wasCalled bool
	hurried   int // answers that it still wants because of that call
}

func (p *joinCluster) noteCall(m *StepContext) {
	if m.Result.IsCalled {
		p.pace.mayAsk, p.pace.wasCalled, p.pace.hurried = true, true, len(p.founders.others)
	}
}

// awaitsCall reports whether a call would be news. Only the first is, so a leader cannot drive the questions.
func (p *joinCluster) awaitsCall(m *StepContext) bool {
	return p.pace.isOn && !p.pace.wasCalled && m.Header.Fingerprint == [16]byte{}
}

// askNext asks the next node, or first waits for a place.
func (p *joinCluster) askNext(m *StepContext, contacts []proto.NodeID) Action {
	if p.pace.isOn && !p.pace.mayAsk {
		p.pace.mayAsk = true
		return Await{Place: true, Call: p.awaitsCall(m)}
	}
	if p.pace.isOn {
		m.Alarm = m.Now + 2*m.HeartbeatInterval // it gives the place up then, so that a silent host cannot keep it
	}
	return p.ask(m, p.founders.next(contacts))
}

// rest pauses after an answer.
func (p *joinCluster) rest(m *StepContext, d time.Duration) Action {
	p.pace.mayAsk, p.pace.hurried = false, 0
	if p.awaitsCall(m) {
		m.Alarm = m.Now + d
		return Await{Call: true}
	}
	return m.pause(d)
}

// goOnFounding follows the answer of a peer, while the founders seem to know no cluster.
func (p *joinCluster) goOnFounding(m *StepContext, peer proto.NodeID) Action {
	f := &p.founders
	p.pace.hurried--
	switch {
	case !p.pace.isOn || !slices.Contains(f.others, peer):
		return p.rest(m, m.HeartbeatInterval)
	case m.Header.Fingerprint != [16]byte{}: // it has begun, and waits for an election
		return p.rest(m, m.ElectionTimeout)
	case f.isInvited || p.pace.hurried > 0 || len(f.disks) < len(f.others) || m.KnowsNone && m.Now >= p.notBefore:
		return p.decide(m)
	}
	f.agreed = 0 // the second answers must be fresh, because a member may still call one of the others
	if m.Now < p.notBefore {
		return p.rest(m, min(p.notBefore-m.Now, foundingTimeouts*m.ElectionTimeout))
	}
	return p.rest(m, m.ElectionTimeout)
}
