package procedure

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// How a node becomes the member that its Config or its ticket describes.

// ForStartup returns what a node has to do for that after its start, or nil. returning is its ticket, or nil.
// It describes itself once in a process, so that a repair keeps what callers have set since.
func ForStartup(s *Settings, returning *proto.Ticket, isDescribed bool) Procedure {
	var steps []Procedure
	if returning != nil {
		steps = append(steps, newRejoin(s, returning))
	}
	if s.Join && len(s.Peers) > 0 && returning == nil {
		steps = append(steps, newJoinCluster(s))
	}
	if !isDescribed && (s.Self.Priority > 0 || len(s.Self.Metadata) > 0) {
		steps = append(steps, new(publishMetadata))
	}
	if len(steps) == 0 {
		return nil
	}
	return &sequence{steps}
}

// joinCluster asks other nodes in turn to take this node in, until it is the wanted member with its present
// disk. Only the configuration of a living leader proves that, because the node's log may be old. If no
// node knows a cluster, it founds one.
type joinCluster struct {
	request  proto.JoinCall
	founding uint64 // of the cluster that it returns to
	founders founders

	turns     int
	isGranted bool          // the last answer says that it is what it is meant to be
	asked     proto.NodeID  // whose answer it waits for; empty: it pauses
	notBefore time.Duration // the earliest time to found a cluster without an invitation
	warnAt    time.Duration
}

func newJoinCluster(s *Settings) *joinCluster {
	return &joinCluster{
		request:  proto.JoinCall{Member: proto.MergeMember(s.Self, proto.Member{Role: proto.Voter}), Cluster: s.Cluster},
		founders: newFounders(s.Self.ID, s.Cluster, s.Peers),
	}
}

func (p *joinCluster) Step(m *StepContext) Action {
	if p.turns == 0 {
		p.notBefore = m.Now + 3*m.ElectionTimeout // a cluster that misses this node elects a leader, which calls
		p.warnAt = m.Now + 10*m.ElectionTimeout   // the others may start a little later
	}
	switch {
	case m.Ended != nil:
		return fail(m.Ended)
	case p.asked != "":
		return p.hear(m)
	}
	p.turns++
	f, own := &p.founders, m.Configuration.Slot(m.Self.ID)
	isIn := m.Counts && (own.Role == proto.Voter || p.isGranted || own.Intent.Role == proto.Learner || own.Intent.Role == 0 && p.request.Member.Role == proto.Learner)
	contacts := p.contacts(m)
	switch {
	case isIn && m.IsSettled && m.IsCurrent:
		m.explain("")
		return Finish{}
	case m.IsLeaving: // it stops with ErrRemoved, unless a later entry adds it again
	case !isIn && (f.isInvited || m.KnowsNone && f.agree() && m.Now >= p.notBefore):
		if !m.WasKnown || len(m.Survivors) == 0 { // otherwise the inviter has founded a second cluster
			m.tell(core.FoundingRequested{First: f.first, Invited: f.disks})
		}
		f.isInvited = false
	case len(f.others)+len(contacts) > 0 && (!isIn || p.turns > 10): // after a start it learns from the leader what is committed
		return p.ask(m, f.next(contacts))
	}
	return m.pause(m.ElectionTimeout)
}

// contacts returns the other members, and a leader that the log does not name.
func (p *joinCluster) contacts(m *StepContext) (ids []proto.NodeID) {
	for _, member := range m.Configuration.Members {
		ids = append(ids, member.ID)
	}
	return core.Without(core.Without(append(ids, m.NewLeader), ""), m.Self.ID)
}

// ask asks a peer to take this node in. The leader goes on if the call times out.
func (p *joinCluster) ask(m *StepContext, peer proto.NodeID) Action {
	header := m.headerTo(peer)
	header.Disk, header.Founding = 0, cmp.Or(header.Founding, p.founding)
	p.asked, p.request.Disk, p.request.MayBeCopy = peer, header.Incarnation, m.MayBeCopy
	if !p.request.IsReturning { // a removal since then holds against its requests
		p.request.Generation = m.LedSince
	}
	return AskPeer{Request: &proto.ForwardRequest{Header: header, Kind: proto.ForwardJoin, Payload: p.request.Marshal()}, Timeout: 10 * m.ElectionTimeout}
}

func (p *joinCluster) hear(m *StepContext) Action {
	peer, f := p.asked, &p.founders
	p.asked = ""
	var said proto.JoinResponse
	_, err := m.answer(peer)
	if errors.Is(err, proto.ErrWrongCluster) {
		m.tell(core.JoinAsked{Peer: peer, Err: err})
	} else {
		m.tell(core.JoinAsked{Peer: peer, Err: m.Result.Err})
	}
	if r := m.Result.Response; r != nil {
		said = proto.DecodeJoinResponse(r.Payload)
		if said.Disk > 0 {
			err = nil
		} else if r.Code != proto.CodeWrongCluster {
			m.tell(core.ClusterMet{Peer: peer, Members: said.Members})
		}
		if said.Disk == 0 && !slices.Contains(f.others, peer) { // the cluster lives on without the founders
			p.notBefore = m.Now + 10*m.ElectionTimeout
		}
	}
	if errors.Is(err, proto.ErrUnknownMember) {
		if !p.request.IsReturning { // its log may be too short to tell it
			m.tell(core.NodeFailed{Err: fmt.Errorf("%w: %s", proto.ErrRemoved, proto.ErrorText(err))})
		}
		return fail(err)
	}
	p.isGranted = err == nil && said.Disk == 0
	m.explain("")
	self := proto.Contact{ID: m.Self.ID, Incarnation: m.Header.Incarnation}
	p.request.Declines = p.request.Declines || slices.Contains(said.Invited, self) && !f.wouldFound(said.Fingerprint)
	if err = cmp.Or(f.hear(self, peer, said), err); err != nil {
		m.explain(fmt.Sprintf("it asked %s to join: %s", peer, proto.ErrorText(err)))
	}
	if len(f.disks) > 0 {
		return m.pause(m.HeartbeatInterval)
	}
	if err != nil && !errors.Is(err, proto.ErrChangeInProgress) && m.Now >= p.warnAt {
		p.warnAt = m.Now + core.LogInterval
		m.warn("ask to join again", peer, proto.ErrorText(err))
	}
	return m.pause(m.ElectionTimeout)
}

// publishMetadata has the leader record this node's Priority and Metadata, once the node is a member.
type publishMetadata struct{ call Procedure }

func (p *publishMetadata) Step(m *StepContext) Action {
	wanted := proto.Member{ID: m.Self.ID, Priority: m.Self.Priority, Metadata: m.Self.Metadata}
	if own, _ := m.Configuration.Member(wanted.ID); p.call == nil {
		switch {
		case m.Ended != nil:
			return fail(m.Ended)
		case m.Counts && m.IsCurrent && proto.EqualMembers(own, proto.MergeMember(own, wanted)):
			return Finish{}
		case !m.Counts || !m.IsCurrent:
			return m.pause(m.ElectionTimeout)
		}
		p.call = &ensureOnAnyMember{member: wanted}
	}
	next := p.call.Step(m)
	if end, _ := next.(Finish); end.Err != nil && m.Ended == nil {
		m.warn("keep another priority or other metadata", "", proto.ErrorText(end.Err))
	}
	return next
}
