package core

import (
	"errors"
	"fmt"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Leadership transfer (thesis §3.10), the core's part. The leader takes no proposals during a
// handover. Once its successor has the whole log, the leader asks it to campaign at once.

// Handover is a transfer of leadership under way.
type Handover struct {
	to        proto.NodeID
	isNamed   bool
	hasFailed bool
	isUrgent  bool
	since     time.Duration
	deadline  time.Duration // when the leader gives up and stays
	sent      bool          // the successor was asked to campaign
}

// HandoverRequested makes the leader hand over to another voter.
type HandoverRequested struct {
	To      proto.NodeID
	IsNamed bool // a caller has named it; otherwise it is the best successor

	HasFailed bool // this leader serves badly, which the successor is told

	// IsUrgent says that this leader may be unable to send the rest of its log, so it waits only a heartbeat interval for that.
	// The successor wins if no majority has a longer log, and this node lets the others try first if it does not.
	IsUrgent bool
}

// HandoverCancelled makes the leader give up the handover under way.
type HandoverCancelled struct{ Because string }

// MaySucceed is [State.MayLead] for another member. A change may depend on a voter that leaves, because
// that can send what this leader withholds or cannot read.
func (c *State) MaySucceed(id proto.NodeID) bool {
	return c.configuration.MayLead(id) || c.ConfigurationAt(c.commitIndex).MayLead(id)
}

// CheckSuccessor returns an error if leadership cannot be handed over to a member. The best successor may be
// losing its vote, and a named one may not.
func (c *State) CheckSuccessor(to proto.NodeID, isNamed bool) error {
	m, known := c.configuration.Member(to)
	switch {
	case c.handover != nil:
		return fmt.Errorf("%w: leadership is being handed over to %s", proto.ErrTransferFailed, c.handover.to)
	case !isNamed:
		return nil
	case !known:
		return fmt.Errorf("%w: %q", proto.ErrUnknownMember, to)
	case m.Witness:
		return fmt.Errorf("%w: %s takes no leadership", proto.ErrWitness, to)
	case !proto.Votes(m.Role) || !c.configuration.MayLead(to):
		return fmt.Errorf("%w: %s is a %s", proto.ErrTransferFailed, to, m.Role)
	case to != c.settings.ID && c.Peer(to).otherIncarnation:
		return fmt.Errorf("%w: %s has lost its data, and does not count as a voter", proto.ErrTransferFailed, to)
	default:
		return nil
	}
}

func (c *Core) startHandover(now time.Duration, e HandoverRequested) {
	c.handover = &Handover{to: e.To, isNamed: e.IsNamed, hasFailed: e.HasFailed, isUrgent: e.IsUrgent, since: now, deadline: now + c.settings.ElectionTimeout}
	c.handoverEnd = HandoverEnd{Reason: "this node was elected again"}
	c.Info("hand over leadership", e.To, "it is the chosen successor")
}

// advanceHandover asks the successor to campaign once it has the whole log. It gives up after an
// election timeout.
func (c *Core) advanceHandover(now time.Duration) {
	h := c.handover
	if h == nil {
		return
	}
	p := c.Peer(h.to)
	switch {
	case p == nil || !h.sent && !c.MaySucceed(h.to):
		c.endHandover(fmt.Sprintf("%s is not a voter any more", h.to))
	case now >= h.deadline:
		c.endHandover(fmt.Sprintf("%s did not take over within %v: it has the log up to %d of %d", h.to, c.settings.ElectionTimeout,
			p.match, c.log.Last()))
	case c.conditions.HoldsHandover:
	case !h.sent && (p.match == c.log.Last() || h.isUrgent && max(p.Waited(now), now-h.since) >= c.settings.HeartbeatInterval):
		h.sent, c.lease.void = true, true
		c.send(h.to, &proto.TimeoutNow{Header: c.Header(h.to, p.incarnation), Term: c.currentTerm, Named: h.isNamed, HasFailed: h.hasFailed,
			LeaderLast: c.log.Last()}, promise{})
	}
}

// HasAskedSuccessor reports whether a successor may be campaigning. The leader then appends nothing,
// because voters with a longer log would refuse it.
func (c *State) HasAskedSuccessor() bool { return c.handover != nil && c.handover.sent }

// WasNamed reports whether this node has campaigned in its term because a caller named it.
func (c *State) WasNamed() bool { return c.namedIn == c.currentTerm }

// HandoverEnd says how a handover has ended without another leader.
type HandoverEnd struct {
	Reason      string
	MayCampaign bool // the successor may have got the request, and has not declined
}

// endHandover gives up a handover, so that this node stays leader.
func (c *Core) endHandover(reason string) {
	c.Info("keep leadership", c.handover.to, "%s", reason)
	c.handover, c.handoverEnd = nil, HandoverEnd{reason, c.handover.sent}
}

// handleTimeoutNow campaigns because the leader asks for it (§3.10). There is no pre-vote, because
// the voters are still in contact with the leader. The vote requests are sent once the whole log is
// durable, as always. A leader appends again only once it has given up, so a later entry of its term makes the request void.
func (c *Core) handleTimeoutNow(now time.Duration, r *proto.TimeoutNow, respond proto.Responder) {
	isAsked := r.Term == c.currentTerm && c.role == proto.Follower && r.From == c.leader
	isVoid := r.LeaderLast > 0 && c.log.Last() > r.LeaderLast && c.log.LastTerm() == r.Term
	starts := isAsked && !isVoid && c.MayLead() && c.obstacle() == "" && !c.conditions.DeclinesHandover
	if starts {
		c.Info("start election", r.From, "it hands leadership over")
		c.becomeCandidate(now)
		if r.Named {
			c.namedIn = c.currentTerm
		}
		c.askForVotes(proto.VoteRequest{Term: c.currentTerm, Transfer: true}, promise{c.candidacy, c.log.Last()})
	}
	c.reply(respond, &proto.TimeoutNowResponse{Term: c.currentTerm, Started: starts, Incarnation: c.settings.Incarnation}, c.promised(0))
}

// handleTimeoutNowResponse gives up the handover if the successor does not campaign.
func (c *Core) handleTimeoutNowResponse(now time.Duration, e *ResponseReceived) {
	response, _ := e.Response.(*proto.TimeoutNowResponse)
	if response != nil && c.stepsDownFor(now, e.From, response.Term) {
		return
	}
	if h := c.handover; h == nil || h.to != e.From || e.Term != c.currentTerm {
		return
	}
	switch {
	case response == nil:
		if p := c.Peer(e.From); p != nil {
			p.lastError = proto.ErrorText(e.Err)
		}
		c.handover.sent = !errors.Is(e.Err, proto.ErrUnreachable)
		c.endHandover(fmt.Sprintf("%s could not be asked: %s", e.From, proto.ErrorText(e.Err)))
	case !response.Started:
		c.handover.sent = false
		c.endHandover(fmt.Sprintf("%s does not campaign", e.From))
	}
}

// ResignationRequested makes a leader step down without a successor.
type ResignationRequested struct {
	Because  string
	Abstains bool // it campaigns later than the others
}

func (c *Core) resign(now time.Duration, e ResignationRequested) {
	c.Info("step down", "", "%s", e.Because)
	c.becomeFollower(now, c.currentTerm, "")
	if e.Abstains {
		c.restartTimer(now, abstainingWait)
	}
}
