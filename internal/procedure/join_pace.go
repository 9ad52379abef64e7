package procedure

import (
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// joinPace decides when an initial member on a host asks the others. A host may bootstrap thousands of groups at once, and their
// questions must leave time for the elections that follow.
//
// So an initial member asks only with one of the host's few bootstrap slots. It collects the first answers at once, and the
// second ones when it may begin. If a heartbeat or a vote request arrives meanwhile, another initial member has begun, and
// this one fetches its invitation without a slot.
type joinPace struct {
	isOn      bool
	mayAsk    bool // until its next pause
	wasCalled bool
	hasBegun  bool
	hurried   int // answers that it still wants because of that heartbeat or vote request
}

func (p *joinCluster) noteCall(m *StepContext) {
	if m.Result.IsCalled {
		p.pace.mayAsk, p.pace.wasCalled, p.pace.hurried = true, true, len(p.initialMembers.others)
	}
}

// noteBeginning lets an initial member that has got entry 1 wait as after a start, because its election may have to wait for
// those of other groups.
func (p *joinCluster) noteBeginning(m *StepContext) {
	if p.pace.isOn && !p.pace.hasBegun && m.Counts {
		p.pace.hasBegun, p.turns = true, 1
	}
}

// limitSlot has the initial member give up its bootstrap slot if an answer is late, so that a silent host cannot keep it.
func (p *joinPace) limitSlot(m *StepContext) {
	if p.isOn {
		m.Alarm = m.Now + 2*m.HeartbeatInterval
	}
}

// awaitsCall reports whether a heartbeat or a vote request would be news. Only the first is, so a leader
// cannot drive the questions.
func (p *joinCluster) awaitsCall(m *StepContext) bool {
	return p.pace.isOn && !p.pace.wasCalled && m.Header.Fingerprint == [16]byte{}
}

// askNext asks the next node, or first waits for a bootstrap slot.
func (p *joinCluster) askNext(m *StepContext, contacts []proto.NodeID) Action {
	if p.pace.isOn && !p.pace.mayAsk {
		p.pace.mayAsk = true
		isFirst := m.hasListened() && initialMembersByRank(m.Settings)[0] == m.Self.ID // so the hosts begin with different groups
		return Await{Slot: true, First: isFirst, Call: p.awaitsCall(m)}
	}
	p.pace.limitSlot(m)
	return p.ask(m, p.nextToAsk(m, contacts))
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

// continueBootstrap follows the answer of a peer, while the initial members seem to know no cluster.
func (p *joinCluster) continueBootstrap(m *StepContext, peer proto.NodeID) Action {
	f := &p.initialMembers
	p.pace.hurried--
	switch {
	case !p.pace.isOn || !slices.Contains(f.others, peer):
		return p.rest(m, m.HeartbeatInterval)
	case m.Header.Fingerprint != [16]byte{}: // it has begun, and waits for an election
		return p.rest(m, m.ElectionTimeout)
	case f.isInvited || p.pace.hurried > 0 || len(f.incarnations) < len(f.others) || m.KnowsNone && p.hasWaited(m):
		return p.decide(m)
	}
	f.agreed = 0 // the second answers must be fresh, because a member may still contact one of the others
	if m.Now < p.notBefore {
		return p.rest(m, min(p.notBefore-m.Now, bootstrapTimeouts*m.ElectionTimeout))
	}
	return p.rest(m, m.ElectionTimeout)
}
