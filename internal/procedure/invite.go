package procedure

import (
	"fmt"
	"slices"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	proto "github.com/raft/raft/internal/proto"
)

// If the hosts of all initial members have listened for their group already, nothing is left to wait for. The first one that
// has all answers then sends the invitations that the others would have to fetch. The first by rank begins last, so it can
// campaign at once. An initial member that misses its invitation asks as usual.

func (m *StepContext) hasListened() bool { return m.HostHasListened != nil && m.HostHasListened() }

// isPrompt reports whether this node may invite, because its host and those of all initial members that have answered have
// listened. A sole initial member always waits, because no answer shows it that the network works.
func (p *joinCluster) isPrompt(m *StepContext) bool {
	return !p.hasInvited && len(p.initialMembers.others) > 0 && len(p.initialMembers.listening) == 0 && m.hasListened()
}

// inviteNext lets the next initial member begin, which may be this node. It gives up at any sign of a cluster.
func (p *joinCluster) inviteNext(m *StepContext) Action {
	f, last := &p.initialMembers, len(p.uninvited)-1
	if last < 0 || !m.KnowsNone || !m.hasListened() {
		p.uninvited, f.agreed = nil, 0
		return p.rest(m, m.ElectionTimeout)
	}
	id := p.uninvited[last]
	p.uninvited = p.uninvited[:last]
	if id == m.Self.ID {
		m.emit(core.BootstrapRequested{First: f.first, Invited: f.incarnations, HasListened: true, HasPreVotes: p.accepted == len(f.others)})
		return p.inviteNext(m)
	}
	call, header := p.request, m.headerTo(id)
	call.Incarnation, header.Disk, header.Fingerprint = header.Incarnation, 0, [16]byte{} // the receiver has no cluster yet
	call.Invitation = proto.JoinResponse{Fingerprint: f.first.HardState.Fingerprint, Incarnation: call.Incarnation, Invited: f.incarnations}.Marshal()
	p.asked = id
	p.pace.limitSlot(m)
	return AskPeer{Request: &proto.ForwardRequest{Header: header, Kind: proto.ForwardJoin, Payload: call.Marshal()}, Timeout: m.ElectionTimeout}
}

func (p *joinCluster) handleInvitationAnswer(m *StepContext) Action {
	if _, err := m.answer(p.asked); err == nil {
		p.accepted++
	} else if m.Result.Response != nil {
		p.uninvited = nil
	}
	p.asked = ""
	return p.inviteNext(m)
}

// acceptInvitation treats an invitation like the answer to a question of this node, if it still knows no cluster.
func acceptInvitation(m *StepContext, from proto.NodeID, invitation proto.JoinResponse) error {
	f, self := newInitialMembers(m.Settings), proto.Contact{ID: m.Self.ID, Incarnation: m.Header.Incarnation}
	if !m.Join || !m.KnowsNone || f.record(self, from, invitation) != nil || !f.isInvited {
		return fmt.Errorf("%w: %s knows a cluster, or the invitation of %s is for another incarnation or other Peers", proto.ErrNotAccepted, self.ID, from)
	}
	m.emit(core.BootstrapRequested{First: f.first, Invited: f.incarnations, HasListened: m.hasListened()})
	m.setBlockedReason("")
	return nil
}

// initialMembersByRank returns the Peers, with the one first that should lead.
func initialMembersByRank(s *Settings) []proto.NodeID {
	ids := proto.SortedKeys(s.Peers)
	slices.SortFunc(ids, func(a, b proto.NodeID) int { return fitness.CompareRanks(s.Group, a, b) })
	return ids
}
