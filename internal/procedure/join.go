package procedure

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/peers"
	"github.com/raft/raft/internal/driver/standing"
	proto "github.com/raft/raft/internal/proto"
)

// ForStartup returns the procedure by which a started node becomes the member that its Config or its ticket
// describes, or nil if there is nothing to do. returning is the ticket, or nil. A process publishes its priority
// and metadata only once, so that a repair keeps what callers have set since.
func ForStartup(s *Settings, returning *proto.Ticket, hasPublishedMetadata bool) Procedure {
	var steps []Procedure
	if returning != nil {
		steps = append(steps, newRejoin(s, returning))
	}
	if s.Begins == proto.ByAsking || s.isInitialMember() {
		steps = append(steps, newJoinCluster(s))
	}
	if !hasPublishedMetadata && (s.Self.Priority > 0 || len(s.Self.Metadata) > 0) {
		steps = append(steps, new(publishMetadata))
	}
	if len(steps) == 0 {
		return nil
	}
	return &sequence{steps}
}

// joinCluster runs on a node with Config.Peers, such as a new node or a wiped member. It asks the other nodes in turn to admit it,
// see [admitMember]. It ends when the node is the wanted member with its present incarnation. Only the configuration of a living
// leader proves that, because the node's log may be old. If no node knows a cluster, it bootstraps one, see [initialMembers].
// Without Config.Join it does only that.
type joinCluster struct {
	request        proto.JoinCall
	founding       uint64 // of the cluster that it returns to
	initialMembers initialMembers

	turns     int
	hasSlot   bool         // one of its host's, until its next pause
	isGranted bool         // the last answer says that the node is the wanted member
	asked     proto.NodeID // whose answer it waits for; empty: it pauses
	askedIn   [16]byte     // its fingerprint then; once it has another, a refusal is out of date
	silent    proto.NodeID // it has not answered the last question
	answered  proto.NodeID // the status shows its answer
	warnAt    time.Duration
}

func newJoinCluster(s *Settings) *joinCluster {
	return &joinCluster{
		request:        proto.JoinCall{Member: proto.MergeMember(s.Self, proto.Member{Role: proto.Voter}), Cluster: s.Cluster, KeepsRole: s.ReplacesLostDisk, OnlyLooks: !s.Begins.Joins()},
		initialMembers: newInitialMembers(s),
	}
}

func (p *joinCluster) Step(m *StepContext) Action {
	if p.warnAt == 0 {
		p.warnAt = m.Now + 10*m.ElectionTimeout // the others may start a little later
		m.emit(standing.JoinChanged{})
	}
	switch {
	case m.Ended != nil:
		return fail(m.Ended)
	case p.asked != "" && m.Result.IsDue: // so it returns its slot
		return KeepWaiting{}
	case p.asked != "" && p.initialMembers.attempt != nil:
		return p.continueAttempt(m)
	case p.asked != "":
		return p.handleResponse(m)
	}
	return p.decide(m)
}

// decide ends the procedure, bootstraps the cluster, asks a node, or waits.
func (p *joinCluster) decide(m *StepContext) Action {
	p.turns++
	isNew := m.Header.Fingerprint == [16]byte{}
	if isNew { // an election may have to wait for those of other groups, so the turns count from entry 1
		p.turns = 0
	}
	f, isJoined := &p.initialMembers, m.Counts && p.isContentWith(m.Configuration.Slot(m.Self.ID))
	switch {
	case isJoined && m.IsSettled && m.IsCurrent, p.request.OnlyLooks && !isNew:
		m.emit(standing.JoinChanged{IsOver: true})
		m.setBlockedReason("")
		return Finish{}
	case m.IsLeaving: // it stops with ErrRemoved, unless a later entry adds it again
	case isJoined && p.turns <= 10: // after a start it learns from the leader what is committed
		m.setBlockedReason("")
	case m.Group != 0 && m.isInitialMember() && !p.hasSlot:
		p.hasSlot = true
		return Await{Slot: true, First: m.Now >= m.ListensUntil && firstByRank(m.Settings, "") == m.Self.ID} // so the hosts begin with different groups
	case isNew && m.KnowsNone && f.areEmpty():
		return p.beginAttempt(m)
	default:
		if contacts := p.contacts(m); len(f.others)+len(contacts) > 0 {
			return p.ask(m, p.nextToAsk(m, contacts))
		}
	}
	return p.rest(m, m.ElectionTimeout)
}

// isContentWith reports whether a member with this slot has nothing more to ask for.
func (p *joinCluster) isContentWith(own proto.Slot) bool {
	switch {
	case proto.Votes(own.Role) || p.isGranted || p.request.KeepsRole:
		return true
	case own.Intent.Role == 0:
		return p.request.Member.Role == proto.Learner
	default: // a repair gives back only a vote that it has taken
		return own.Intent.Role == proto.Learner || p.request.IsReturning && !own.HoldsVote()
	}
}

// rest pauses, and so gives up the slot.
func (p *joinCluster) rest(m *StepContext, d time.Duration) Action {
	p.hasSlot = false
	return m.pause(d)
}

// call makes a call. An initial member on a host gives up its slot if the answer is late, so that a silent host cannot keep it.
func (p *joinCluster) call(m *StepContext, a AskPeer) Action {
	if p.asked = a.Request.To; p.hasSlot {
		m.Alarm = m.Now + 2*m.HeartbeatInterval
	}
	return a
}

// nextToAsk prefers a leader, because the initial members may be gone: that of a member, or after a silence one that has called.
func (p *joinCluster) nextToAsk(m *StepContext, contacts []proto.NodeID) proto.NodeID {
	if m.Counts && m.Leader != p.silent && slices.Contains(contacts, m.Leader) {
		return m.Leader
	}
	if p.silent != "" && m.NewLeader != p.silent && slices.Contains(contacts, m.NewLeader) {
		return m.NewLeader
	}
	return p.initialMembers.next(contacts)
}

// contacts returns the other members, and a leader that the log does not name. That one may have left, so a node that has lost
// its log also asks the hosts of its group. Only a cluster that lists it grants such a request.
func (p *joinCluster) contacts(m *StepContext) (ids []proto.NodeID) {
	if p.request.KeepsRole && m.Configuration.Index == 0 {
		ids = part.Without(m.Holders, m.NewLeader)
	}
	for _, member := range m.Configuration.Members {
		ids = append(ids, member.ID)
	}
	return part.Without(part.Without(append(ids, m.NewLeader), ""), m.Self.ID)
}

// ask asks a peer to admit this node. The leader continues even if the call times out.
func (p *joinCluster) ask(m *StepContext, peer proto.NodeID) Action {
	header := m.headerTo(peer)
	p.askedIn = m.Header.Fingerprint
	header.Disk, header.Founding = 0, cmp.Or(header.Founding, p.founding)
	p.request.Incarnation, p.request.MayBeCopy = header.Incarnation, m.MayBeCopy
	if !p.request.IsReturning { // the leader refuses the request if the node was removed since
		p.request.Generation = m.LedSince
	}
	return p.call(m, AskPeer{Request: &proto.ForwardRequest{Header: header, Kind: proto.ForwardJoin, Payload: p.request.Marshal()}, Timeout: 10 * m.ElectionTimeout})
}

func (p *joinCluster) handleResponse(m *StepContext) Action {
	peer, f := p.asked, &p.initialMembers
	p.asked, p.silent = "", ""
	if m.Result.Response == nil {
		p.silent = peer
	}
	var response proto.JoinResponse
	_, err := m.answer(peer)
	if r := m.Result.Response; r != nil {
		response = proto.DecodeJoinResponse(r.Payload)
		if response.Incarnation > 0 {
			err = nil
		} else if r.Code != proto.CodeWrongCluster {
			m.emit(core.ClusterSeen{Peer: peer, Members: response.Members})
		}
	}
	if errors.Is(err, proto.ErrUnknownMember) {
		if m.MayHaveLostDisk && m.Configuration.Index == 0 { // it goes on waiting to be added
			m.setBlockedReason("")
		} else if !p.request.IsReturning { // its log may lack the removal
			m.emit(driver.NodeFailed{Err: fmt.Errorf("%w: %s", proto.ErrRemoved, proto.ErrorText(err))})
		}
		return fail(err)
	}
	p.isGranted = err == nil && response.Incarnation == 0
	err = f.record(peer, response, err)
	if m.Header.Fingerprint == [16]byte{} && m.KnowsNone && f.mayBootstrap() {
		return p.awaitInitialMembers(m)
	}
	isTelling := m.Result.Response != nil && response.Incarnation == 0 // neither silence nor an empty node hides what a member has answered
	if p.answered == "" || p.answered == peer || isTelling {
		m.setBlockedReason("")
		if err != nil && p.askedIn == m.Header.Fingerprint {
			m.setBlockedReason(fmt.Sprintf("it asked %s to join: %s", peer, proto.ErrorText(err)))
		}
		if p.answered = peer; !isTelling {
			p.answered = ""
		}
	}
	if err != nil && !errors.Is(err, proto.ErrChangeInProgress) {
		p.warn(m, "ask to join again", peer, proto.ErrorText(err))
	}
	return p.rest(m, m.ElectionTimeout)
}

func (p *joinCluster) warn(m *StepContext, action string, peer proto.NodeID, fact string) {
	if m.Now >= p.warnAt {
		p.warnAt = m.Now + peers.LogInterval
		m.warn(action, peer, fact)
	}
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
		p.call = NewEnsureMember(wanted, 0)
	}
	next := p.call.Step(m)
	if end, _ := next.(Finish); end.Err != nil && m.Ended == nil {
		m.warn("keep another priority or other metadata", "", proto.ErrorText(end.Err))
	}
	return next
}
