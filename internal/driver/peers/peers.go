// Package peers is what a node knows about reaching others: where they listen, whether their links work, and which of them do not fit.
//
//   - peers.go: addresses. inquiry.go: how a node finds a leader that does not call it.
//   - probes.go: which members it can call. refusals.go, timeouts.go, survey.go: peers that do not fit.
package peers

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/peers/addresses"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/reach"
)

// Peers is that knowledge.
type Peers struct {
	settings Settings
	book     addresses.Book
	probes   probes
	survey   survey
	refusals refusals
	timeouts map[proto.NodeID]timeouts // as each peer last stated them, if they differ from this node's

	inquireAt      time.Duration // see [Peers.inquire]; 0: there is no need
	reportedLeader proto.NodeID  // the last one that a voter has named, see [Peers.NoteVoteFailed]
}

// Settings are the parts of Config that concern peers.
type Settings struct {
	Peers           map[proto.NodeID]string
	TicketAddresses map[proto.NodeID]string // the addresses in the ticket of a repair
	StatesAddress   bool                    // its own address is one that others can use
	SkipsProbes     bool                    // for tests that name each message
}

// InitialMembersNamed has the transport learn where the nodes listen that a call of Node.Found asks.
type InitialMembersNamed struct{ Members []proto.Member }

func (InitialMembersNamed) IsEvent() {}

// New returns what a node knows at its start.
func New(t *part.Turn, s Settings) Peers {
	p := Peers{settings: s, book: addresses.New(s.Peers, s.StatesAddress)}
	p.probes.Prober = reach.New(reach.Settings{HeartbeatInterval: t.HeartbeatInterval(), ElectionTimeout: t.ElectionTimeout()})
	return p
}

// Advance does what is due by time. holders are the other hosts that serve this group, while no leader is known.
func (p *Peers) Advance(t *part.Turn, holders []proto.NodeID) {
	p.advanceSurvey(t)
	p.advanceProbes(t)
	p.inquire(t, strangersAmong(t, holders))
}

// AddNeed adds what that waits for.
func (p *Peers) AddNeed(t *part.Turn, n *part.Need) {
	n.WakeAt(p.probes.Alarm())
	n.WakeAt(p.inquireAt)
	n.HasWork = n.HasWork || t.Leads() && p.book.SuspectsMoves()
	n.IsUnsettled = n.IsUnsettled || len(p.survey.foreign) > 0 || p.survey.leaderSeesOther
}

// NoteInitialMembers records an InitialMembersNamed.
func (p *Peers) NoteInitialMembers(members []proto.Member) { p.book.RecordInitialMembers(members) }

// NoteRequest learns from a request that this node has accepted.
func (p *Peers) NoteRequest(t *part.Turn, request proto.PeerRequest) {
	h, address := proto.HeaderOf(request), ""
	part.Drop(&p.refusals.reasons, h.From)
	switch r := request.(type) {
	case *proto.VoteRequest:
		address = r.Address
	case *proto.Heartbeat:
		address = r.LeaderAddress
	}
	if p.book.IsNews(h.From, address) {
		if _, member := t.Configuration().Member(h.From); member && t.CheckAnswer(h.From, h.Incarnation) == nil {
			p.book.RecordStated(h.From, address)
		}
	}
}

// NoteResponse learns from a response, and from what the core has made of it.
func (p *Peers) NoteResponse(t *part.Turn, e *core.ResponseReceived, receipt core.Receipt) {
	switch {
	case receipt.Refusal != nil:
		p.Reject(t, e.From, receipt.Refusal)
	case receipt.IsOfMember:
		_, _, address := proto.ResponderOf(e.Response)
		if e.Address != "" { // before it states that address: this call may have left before the log got a newer one
			p.book.RecordAnswer(e.From, e.Address)
		}
		part.Drop(&p.refusals.reasons, e.From)
		p.book.RecordStated(e.From, address)
	}
	switch r := e.Response.(type) {
	case *proto.HeartbeatResponse:
		if receipt.IsOfMember && r.Timeout > 0 {
			p.checkTimeouts(t, e.From, r.Interval, r.Timeout)
		}
	case *proto.VoteResponse:
		if receipt.IsOfMember || e.From == t.Inviter().ID && r.Leader != e.From {
			p.noteReportedLeader(t, e.From, r)
		}
	}
}

// NoteHeartbeat reads one that this node has accepted in a term. It tests the address of a leader that may have moved, because
// forwarded calls and reads need it. After a failure the next heartbeat tests again.
func (p *Peers) NoteHeartbeat(t *part.Turn, beat *proto.Heartbeat, term proto.Term) {
	p.checkTimeouts(t, beat.From, beat.Interval, beat.Timeout)
	if beat.Term == term && p.book.TryLeader(beat.From, beat.Term) {
		identify(t, beat.From, beat.Incarnation)
	}
}

// NewLeader returns a leader that the log does not know yet, or "".
func (p *Peers) NewLeader() proto.NodeID { return p.book.NewLeader() }

// IsOutdated reports whether Addresses is due. revision grows when the newcomers change.
func (p *Peers) IsOutdated(t *part.Turn, revision uint64) bool {
	return p.book.IsOutdated(t.Reconfigured() + revision)
}

// Addresses returns the candidates, or nil if they have not changed. They are those of members, of nodes that were
// removed not long ago, and of nodes that are to be added.
func (p *Peers) Addresses(t *part.Turn, revision uint64, newcomers []proto.Member) map[proto.NodeID]proto.Candidates {
	v := addresses.View{
		Configurations: slices.Collect(t.KnownConfigurations), Reconfigured: t.Reconfigured() + revision, Surveyed: p.survey.asking,
		Newcomers: newcomers, MayAskToJoin: t.Settings().Begins.Joins(), Ticket: p.settings.TicketAddresses, IsHosted: t.IsHosted,
	}
	for _, f := range t.Followers {
		v.Followers = append(v.Followers, f.ID())
	}
	book := p.book.Update(v)
	if book != nil && t.Configuration().Index > 0 {
		maps.DeleteFunc(p.refusals.reasons, func(id proto.NodeID, _ string) bool { return book[id].First == "" })
		maps.DeleteFunc(p.refusals.loggedAt, func(id proto.NodeID, _ time.Duration) bool { return book[id].First == "" })
	}
	return book
}

// SuspectMoves has a leader look for moved members once more.
func (p *Peers) SuspectMoves() { p.book.SuspectMoves() }

// Moves returns the event by which a leader appends the new addresses of members that have moved, or nil while another change is under way.
// They are only needed to find the members after the next start. All moves are one change, because two members may
// have exchanged their addresses. A leader leaves its own address to the next leader, which knows whether it
// works, unless there can be no next leader.
func (p *Peers) Moves(t *part.Turn) core.Event {
	statesOwn := t.Leads() && p.book.OwesOwnAddress() && len(t.Configuration().Incoming) == 1 && t.SoleVoter()
	if !t.Leads() || !p.book.SuspectsMoves() && !statesOwn {
		return nil
	}
	if moves := p.book.Moves(t.Configuration(), proto.Member{ID: t.ID(), Address: t.Settings().Address}, statesOwn); len(moves) > 0 {
		next, err := t.PlannedChange(0, moves, nil)
		if err == nil {
			return core.ConfigurationProposed{Next: next}
		}
		if !errors.Is(err, proto.ErrInvalidChange) { // otherwise another member has such an address
			return nil
		}
	}
	p.book.EndMoves(statesOwn)
	return nil
}
