package driver

import (
	"errors"
	"maps"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/addresses"
	proto "github.com/raft/raft/internal/proto"
)

// What a driver tells its address book, and what it does about members that have moved.

// AddressInUse reports that the host reaches a node at another address than this replica has chosen. The
// replica's calls succeed, so it would never try that address, and its log would keep the old one.
type AddressInUse struct {
	ID      proto.NodeID
	Address string
}

func (AddressInUse) IsEvent() {}

// recordReportedLeader records the leader that a voter follows. This node has not heard from that leader, so
// one of them has moved. If the log does not know the leader as a voter, it gets no pre-vote request. This node then pings it,
// so that the leader learns where this node listens, or dismisses it.
func (d *Driver) recordReportedLeader(from proto.NodeID, r *proto.VoteResponse) {
	a, c := &d.addresses, d.core
	if r.Leader == "" || r.LeaderAddress == "" || c.Leader() != "" {
		return
	}
	if _, known := c.Configuration().Member(r.Leader); known {
		a.RecordAdvertised(r.Leader, r.LeaderAddress)
	} else {
		a.RecordNewLeader(r.Leader, r.LeaderAddress)
	}
	d.reportedLeader = r.Leader
	if r.Leader != from && !c.Configuration().Votes(r.Leader) {
		d.pingLeader(r.Leader, 0)
	}
}

// recordLeaderOfHeartbeat records a leader that addresses an empty node by its lost incarnation. The node asks that leader to add
// it, because Config.Peers may name no other member. A node without peers heeds only a heartbeat that lists it, and has its cluster name.
func (d *Driver) recordLeaderOfHeartbeat(h proto.Header, address string, isInvitation bool) {
	a, c := &d.addresses, d.core
	mayAsk := len(d.settings.Peers) > 0 || isInvitation
	if mayAsk && c.Configuration().Index == 0 && (c.IsNew() || h.Fingerprint == c.Settings().Fingerprint) {
		a.RecordNewLeader(h.From, address)
		a.RecordAdvertised(h.From, address) // in case it is in Peers with another address
	}
}

// JoinAsked reports the end of a join request. Err is set if the peer did not answer or belongs to another
// cluster.
type JoinAsked struct {
	Peer proto.NodeID
	Err  error
}

// JoinChanged reports that this node begins to ask for its role, or that it asks for no other than it has.
type JoinChanged struct{ IsOver bool }

// handleJoinAsked lets a node without a log try another address. Other nodes learn that from their vote requests.
func (d *Driver) handleJoinAsked(e JoinAsked) {
	if d.core.Configuration().Index == 0 {
		d.addresses.RecordResult(e.Peer, e.Err, 1)
	}
}

// findLeader tests the address of a leader that may have moved, because forwarded calls and reads
// need it. A failure selects the next address, which the next heartbeat tests.
func (d *Driver) findLeader(beat *proto.Heartbeat) {
	if d.addresses.TryLeader(beat.From, beat.Term) {
		d.pingLeader(beat.From, beat.Incarnation)
	}
}

// pingLeader tests the address of a leader with a pre-vote request. No member grants it, because it describes an empty
// log.
func (d *Driver) pingLeader(id proto.NodeID, incarnation uint64) {
	c := d.core
	question := &proto.VoteRequest{Header: c.Header(id, incarnation), Term: c.Term() + 1, PreVote: true, Address: c.Settings().Address}
	if question.Fingerprint == [16]byte{} { // it was invited, and has heard no more
		question.Fingerprint = c.Learned().AskedBy
	}
	d.work.Requests = append(d.work.Requests, core.Request{To: id, Message: question, Term: c.Term()})
}

// UpdateAddresses returns the addresses that the transport is to use, or nil if it has them
// already. They are those of members, of nodes that were removed not long ago, and of nodes that
// are to be added.
func (d *Driver) UpdateAddresses() map[proto.NodeID]string {
	c := d.core
	if !d.addresses.IsOutdated(c.Reconfigured()) {
		return nil
	}
	v := addresses.View{Reconfigured: c.Reconfigured(), Surveyed: d.survey.asking, MayAskToJoin: c.Settings().Join, Ticket: d.settings.TicketAddresses}
	for one := range c.KnownConfigurations {
		v.Configurations = append(v.Configurations, one)
	}
	for _, p := range d.followers {
		v.Followers = append(v.Followers, p.ID())
	}
	v.Newcomers = d.newcomers()
	book := d.addresses.Update(v)
	if book != nil && c.Configuration().Index > 0 {
		maps.DeleteFunc(d.rejected, func(id proto.NodeID, _ string) bool { return book[id] == "" })
		maps.DeleteFunc(d.loggedAt, func(id proto.NodeID, _ time.Duration) bool { return book[id] == "" })
	}
	return book
}

// newcomers returns the nodes that this leader asks for their incarnations, in order to add them.
func (d *Driver) newcomers() (members []proto.Member) {
	for _, q := range d.reconfiguration.incarnationQueries {
		for _, change := range q.Changes {
			if change.Kind == proto.ChangeAdd {
				members = append(members, change.Member)
			}
		}
	}
	return members
}

// proposeMovedAddresses makes a leader append the new addresses of members that have moved, if no other change is under way.
// They are only needed to find the members after the next start. All moves are one change, because two members may
// have exchanged their addresses. A leader leaves its own address to the next leader, which knows whether it
// works, unless there can be no next leader.
func (d *Driver) proposeMovedAddresses(now time.Duration) {
	a, c := &d.addresses, d.core
	if c.Role() != proto.Leader {
		return
	}
	statesOwn := a.OwesOwnAddress() && len(c.Configuration().Incoming) == 1 && c.SoleVoter()
	if !a.SuspectsMoves() && !statesOwn {
		return
	}
	if moves := a.Moves(c.Configuration(), proto.Member{ID: c.ID(), Address: c.Settings().Address}, statesOwn); len(moves) > 0 {
		next, err := c.PlannedChange(0, moves, nil)
		if err == nil {
			d.step(now, core.ConfigurationProposed{Next: next})
		}
		if !errors.Is(err, proto.ErrInvalidChange) { // otherwise another member has such an address
			return
		}
	}
	a.EndMoves(statesOwn)
}

// InitialMembersNamed has the transport learn where the nodes listen that a call of Node.Found asks.
type InitialMembersNamed struct{ Members []proto.Member }

func (InitialMembersNamed) IsEvent() {}
