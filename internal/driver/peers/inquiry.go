package peers

import (
	"errors"
	"slices"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// How a node finds a leader that does not call it: because one of them has moved, or because this node was removed while it was away.

// identify asks a node who it is. That tests its address, and tells it this node's. A leader answers a stranger with a dismissal.
func identify(t *part.Turn, id proto.NodeID, incarnation uint64) {
	question := proto.NewIdentify(t.Header(id, incarnation), t.Term(), t.Settings().Address)
	if question.Fingerprint == [16]byte{} { // it was invited, and has heard no more
		question.Fingerprint = t.Learned().AskedBy
	}
	t.Ask(id, question, 0)
}

// noteReportedLeader records the leader that a voter follows. If the log does not know the leader as a voter, it gets no pre-vote request.
// This node then asks it who it is, so that the leader learns where this node listens, or dismisses it.
func (p *Peers) noteReportedLeader(t *part.Turn, from proto.NodeID, r *proto.VoteResponse) {
	if r.Leader == "" || r.LeaderAddress == "" || t.Leader() != "" {
		return
	}
	if _, known := t.Configuration().Member(r.Leader); known {
		p.book.RecordStated(r.Leader, r.LeaderAddress)
	} else {
		p.book.RecordNewLeader(r.Leader, r.LeaderAddress)
	}
	p.reportedLeader = r.Leader
	if r.Leader != from && !t.Configuration().Votes(r.Leader) {
		identify(t, r.Leader, 0)
	}
}

// NoteVoteFailed records a failed vote request. A leader that has refused the request, because the log of this node names its earlier
// incarnation, is asked who it is. It would otherwise never get to answer with a dismissal.
func (p *Peers) NoteVoteFailed(t *part.Turn, e *core.ResponseReceived) {
	p.book.RetryLeader()
	if e.From == p.reportedLeader && t.Leader() == "" && errors.Is(e.Err, proto.ErrOtherDisk) {
		p.reportedLeader = ""
		identify(t, e.From, 0)
	}
}

// NoteLeaderOfLostDisk records a leader that addresses an empty node by its lost incarnation. The node asks that leader to add
// it, because Config.Peers may name no other member. A node without peers heeds only a request that lists it, and has its cluster name.
func (p *Peers) NoteLeaderOfLostDisk(t *part.Turn, h proto.Header, address string, isInvitation bool) {
	mayAsk := len(p.settings.Peers) > 0 || isInvitation
	if mayAsk && t.Configuration().Index == 0 && (t.IsNew() || h.Fingerprint == t.Settings().Fingerprint) {
		p.book.RecordNewLeader(h.From, address)
		p.book.RecordStated(h.From, address) // in case it is in Peers with another address
	}
}

// inquiryTimeouts is how many election timeouts pass between two inquiries.
const inquiryTimeouts = 2

// inquire asks for a dismissal in place of a node that asks for no pre-votes, because its log does not name it. It also
// asks the hosts that serve its group and are no voters in its log, because all members that it knows may have left.
func (p *Peers) inquire(t *part.Turn, strangers []proto.NodeID) {
	if t.Leader() != "" || !t.MayBeUnwanted() && len(strangers) == 0 {
		p.inquireAt = 0
		return
	}
	if p.inquireAt > 0 && t.Now < p.inquireAt {
		return
	}
	if p.inquireAt > 0 || t.HasLeaderContact() { // otherwise the inviter is about to send its first heartbeat
		asked := slices.Concat(strangers, part.Without(t.Configuration().Incoming, t.ID()))
		if inviter := t.Inviter(); inviter.ID != "" {
			p.book.RecordNewLeader(inviter.ID, inviter.Address)
			asked = append(part.Without(asked, inviter.ID), inviter.ID)
		}
		for _, id := range asked {
			identify(t, id, 0)
		}
	}
	p.inquireAt = t.Now + inquiryTimeouts*t.ElectionTimeout()
}

// strangersAmong returns those hosts, if this node has been offered a place in a cluster.
func strangersAmong(t *part.Turn, holders []proto.NodeID) []proto.NodeID {
	if len(holders) == 0 || t.Configuration().Index == 0 && t.Inviter().ID == "" {
		return nil
	}
	return slices.DeleteFunc(holders, t.Configuration().Votes)
}
