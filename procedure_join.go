package raft

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

// How a node becomes the member that its Config or its ticket describes.

// enrollment returns what a node has to do for that after its start, or nil. returning is its ticket, or nil.
// It describes itself once in a process, so that a repair keeps what callers have set since.
func enrollment(s *procedureSettings, returning *ticket, isDescribed bool) procedure {
	var steps []procedure
	if returning != nil {
		steps = append(steps, newReturning(s, returning))
	}
	if s.join && len(s.peers) > 0 && returning == nil {
		steps = append(steps, newJoining(s))
	}
	if !isDescribed && (s.self.Priority > 0 || len(s.self.Metadata) > 0) {
		steps = append(steps, new(describing))
	}
	if len(steps) == 0 {
		return nil
	}
	return &sequence{steps}
}

// joining asks other nodes in turn to take this node in, until it is the wanted member with its present
// disk. Only the configuration of a living leader proves that, because the node's log may be old. If no
// node knows a cluster, it founds one.
type joining struct {
	request  joinRequest
	founding uint64 // of the cluster that it returns to
	founders founders

	turns     int
	isGranted bool          // the last answer says that it is what it is meant to be
	asked     NodeID        // whose answer it waits for; empty: it pauses
	notBefore time.Duration // the earliest time to found a cluster without an invitation
	warnAt    time.Duration
}

func newJoining(s *procedureSettings) *joining {
	return &joining{
		request:  joinRequest{member: mergeMember(s.self, Member{Role: Voter}), cluster: s.cluster},
		founders: newFounders(s.self.ID, s.cluster, s.peers),
	}
}

func (p *joining) step(m *moment) action {
	if p.turns == 0 {
		p.notBefore = m.now + 3*m.electionTimeout // a cluster that misses this node elects a leader, which calls
		p.warnAt = m.now + 10*m.electionTimeout   // the others may start a little later
	}
	switch {
	case m.ended != nil:
		return fail(m.ended)
	case p.asked != "":
		return p.hear(m)
	}
	p.turns++
	f, own := &p.founders, m.configuration.seat(m.self.ID)
	isIn := m.counts && (own.Role == Voter || p.isGranted || own.intent.role == Learner || own.intent.role == 0 && p.request.member.Role == Learner)
	contacts := p.contacts(m)
	switch {
	case isIn && m.isSettled && m.isCurrent:
		m.explain("")
		return finish{}
	case m.isLeaving: // it stops with ErrRemoved, unless a later entry adds it again
	case !isIn && (f.isInvited || m.knowsNone && f.agree() && m.now >= p.notBefore):
		if !m.wasKnown || len(m.survivors) == 0 { // otherwise the inviter has founded a second cluster
			m.tell(foundingWanted{f.first, f.disks})
		}
		f.isInvited = false
	case len(f.others)+len(contacts) > 0 && (!isIn || p.turns > 10): // after a start it learns from the leader what is committed
		return p.ask(m, f.next(contacts))
	}
	return m.pause(m.electionTimeout)
}

// contacts returns the other members, and a leader that the log does not name.
func (p *joining) contacts(m *moment) (ids []NodeID) {
	for _, member := range m.configuration.members {
		ids = append(ids, member.ID)
	}
	return without(without(append(ids, m.newLeader), ""), m.self.ID)
}

// ask asks a peer to take this node in. The leader goes on if the call times out.
func (p *joining) ask(m *moment, peer NodeID) action {
	header := m.headerTo(peer)
	header.Disk, header.Founding = 0, cmp.Or(header.Founding, p.founding)
	p.asked, p.request.disk, p.request.mayBeCopy = peer, header.Incarnation, m.mayBeCopy
	if !p.request.isReturning { // a removal since then holds against its requests
		p.request.generation = m.ledSince
	}
	return askPeer{request: &ForwardRequest{Header: header, Kind: ForwardJoin, Payload: p.request.marshal()}, timeout: 10 * m.electionTimeout}
}

func (p *joining) hear(m *moment) action {
	peer, f := p.asked, &p.founders
	p.asked = ""
	var said joinAnswer
	_, err := m.answer(peer)
	if errors.Is(err, ErrWrongCluster) {
		m.tell(joinAsked{peer, err})
	} else {
		m.tell(joinAsked{peer, m.last.err})
	}
	if r := m.last.response; r != nil {
		said = decodeJoinAnswer(r.Payload)
		if said.disk > 0 {
			err = nil
		} else if r.Code != CodeWrongCluster {
			m.tell(clusterMet{peer, said.members})
		}
		if said.disk == 0 && !slices.Contains(f.others, peer) { // the cluster lives on without the founders
			p.notBefore = m.now + 10*m.electionTimeout
		}
	}
	if errors.Is(err, ErrUnknownMember) {
		if !p.request.isReturning { // its log may be too short to tell it
			m.tell(failed{fmt.Errorf("%w: %s", ErrRemoved, wordsOf(err))})
		}
		return fail(err)
	}
	p.isGranted = err == nil && said.disk == 0
	m.explain("")
	self := Contact{m.self.ID, m.header.Incarnation}
	p.request.declines = p.request.declines || slices.Contains(said.invited, self) && !f.wouldFound(said.fingerprint)
	if err = cmp.Or(f.hear(self, peer, said), err); err != nil {
		m.explain(fmt.Sprintf("it asked %s to join: %s", peer, wordsOf(err)))
	}
	if len(f.disks) > 0 {
		return m.pause(m.heartbeatInterval)
	}
	if err != nil && !errors.Is(err, ErrChangeInProgress) && m.now >= p.warnAt {
		p.warnAt = m.now + logInterval
		m.warn("ask to join again", peer, wordsOf(err))
	}
	return m.pause(m.electionTimeout)
}

// describing has the leader record this node's Priority and Metadata, once the node is a member.
type describing struct{ call procedure }

func (p *describing) step(m *moment) action {
	wanted := Member{ID: m.self.ID, Priority: m.self.Priority, Metadata: m.self.Metadata}
	if own, _ := m.configuration.member(wanted.ID); p.call == nil {
		switch {
		case m.ended != nil:
			return fail(m.ended)
		case m.counts && m.isCurrent && equalMembers(own, mergeMember(own, wanted)):
			return finish{}
		case !m.counts || !m.isCurrent:
			return m.pause(m.electionTimeout)
		}
		p.call = &repeating{member: wanted}
	}
	next := p.call.step(m)
	if end, _ := next.(finish); end.err != nil && m.ended == nil {
		m.warn("keep another priority or other metadata", "", wordsOf(end.err))
	}
	return next
}
