package driver

import (
	"errors"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// A leader tells a removed member for a short while only. One that was away finds out by asking: a member without a leader asks
// for pre-votes anyway, and a leader answers a stranger with a dismissal. core/dismissal.go has what follows from that.

// addDismissal completes the answer of this node to a pre-vote.
func (d *Driver) addDismissal(r *proto.VoteRequest, answer *proto.VoteResponse) {
	c := d.core
	isNewcomer := func(m proto.Member) bool { return m.ID == r.From }
	isStranger := c.Configuration().Slot(r.From).ID == "" && !slices.ContainsFunc(d.newcomers(), isNewcomer)
	if r.PreVote && isStranger && c.Role() == proto.Leader && c.CommittedInTerm() && c.IsConfigurationFinal() {
		answer.Dismissal = c.Commit()
	}
}

// inquiryTimeouts is how many election timeouts pass between two such questions.
const inquiryTimeouts = 2

// advanceInquiry asks for a dismissal in place of a node that asks for no pre-votes, because its log does not name it.
func (d *Driver) advanceInquiry(now time.Duration) {
	c := d.core
	if c.Leader() != "" || !c.MayBeUnwanted() {
		d.inquireAt = 0
		return
	}
	if d.inquireAt > 0 && now < d.inquireAt {
		return
	}
	if d.inquireAt > 0 || c.HasLeaderContact() { // otherwise the inviter is about to send its first heartbeat
		asked := Without(c.Configuration().Incoming, c.ID())
		if inviter := c.Inviter(); inviter.ID != "" {
			d.addresses.RecordNewLeader(inviter.ID, inviter.Address)
			asked = append(Without(asked, inviter.ID), inviter.ID)
		}
		for _, id := range asked {
			d.pingLeader(id, 0)
		}
	}
	d.inquireAt = now + inquiryTimeouts*c.ElectionTimeout()
}

// askNewIncarnation pings a leader that has refused a request, because the log of this node names its earlier incarnation. It
// would otherwise never get to answer with a dismissal.
func (d *Driver) askNewIncarnation(e *core.ResponseReceived) {
	if e.From == d.reportedLeader && d.core.Leader() == "" && errors.Is(e.Err, proto.ErrOtherDisk) {
		d.reportedLeader = ""
		d.pingLeader(e.From, 0)
	}
}

// readDismissal passes a leader's dismissal to the core.
func (d *Driver) readDismissal(now time.Duration, from proto.NodeID, r *proto.VoteResponse) {
	if r.Dismissal > 0 && r.Term <= proto.MaxTerm {
		d.step(now, core.Dismissed{By: from, At: proto.EntryID{Index: r.Dismissal, Term: r.Term}})
	}
}
