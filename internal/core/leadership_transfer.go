package core

import (
	"fmt"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Leadership transfer (thesis §3.10), the core's part. The leader takes no proposals during a
// handover. Once its successor has the whole log, the leader asks it to campaign at once.

// handover is a transfer of leadership under way.
type handover struct {
	handoverRequested
	deadline time.Duration // when the leader gives up and stays
	sent     bool          // the successor was asked to campaign
}

// handoverRequested makes the leader hand over to another voter.
type handoverRequested struct {
	to      proto.NodeID
	isNamed bool // a caller has named it; otherwise it is the best successor
}

// checkSuccessor returns an error if leadership cannot be handed over to a member. The best successor may be
// losing its vote, and a named one may not.
func (c *Core) checkSuccessor(to proto.NodeID, isNamed bool) error {
	m, known := c.configuration.Member(to)
	switch {
	case c.handover != nil:
		return fmt.Errorf("%w: leadership is being handed over to %s", proto.ErrTransferFailed, c.handover.to)
	case !isNamed:
		return nil
	case !known:
		return fmt.Errorf("%w: %q", proto.ErrUnknownMember, to)
	case m.Role != proto.Voter:
		return fmt.Errorf("%w: %s is a %s", proto.ErrTransferFailed, to, m.Role)
	case to != c.settings.ID && c.peer(to).otherDisk:
		return fmt.Errorf("%w: %s came back with another disk, and does not count", proto.ErrTransferFailed, to)
	default:
		return nil
	}
}

func (c *Core) startHandover(now time.Duration, e handoverRequested) {
	c.handover = &handover{handoverRequested: e, deadline: now + c.settings.ElectionTimeout}
	c.info("hand over leadership", e.to, "it is to lead")
}

// advanceHandover asks the successor to campaign once it has the whole log. It gives up after an
// election timeout.
func (c *Core) advanceHandover(now time.Duration) {
	h := c.handover
	if h == nil {
		return
	}
	p := c.peer(h.to)
	switch {
	case p == nil || !h.sent && !c.maySucceed(h.to):
		c.endHandover(fmt.Sprintf("%s is not a voter any more", h.to))
	case now >= h.deadline:
		c.endHandover(fmt.Sprintf("%s did not take over within %v: it has the log up to %d of %d", h.to, c.settings.ElectionTimeout,
			p.match, c.log.Last()))
	case h.isNamed && p.mayHaveRestarted: // its next answer says whether it can serve
	case !h.sent && p.match == c.log.Last():
		h.sent, c.lease.void = true, true
		c.send(h.to, &proto.TimeoutNow{Header: c.header(h.to, p.disk), Term: c.currentTerm, Named: h.isNamed}, promise{})
	}
}

// hasAskedSuccessor reports whether a successor may be campaigning. The leader then appends nothing,
// because voters with a longer log would refuse it.
func (c *Core) hasAskedSuccessor() bool { return c.handover != nil && c.handover.sent }

// endHandover gives up a handover, so that this node stays leader.
func (c *Core) endHandover(reason string) {
	c.info("keep leadership", c.handover.to, "%s", reason)
	c.handover, c.handoverEnd = nil, reason
}

// handleTimeoutNow campaigns because the leader asks for it (§3.10). There is no pre-vote, because
// the voters are still in contact with the leader. The vote requests are sent once the whole log is
// durable, as always.
func (c *Core) handleTimeoutNow(now time.Duration, r *proto.TimeoutNow, respond proto.Responder) {
	starts := r.Term == c.currentTerm && c.role == proto.Follower && r.From == c.leader && c.isFitToLead(now)
	if c.leaderCommit.isOmitted && c.penalty >= penaltyUnready {
		starts = false // a leader of an earlier release has chosen without knowing that
	}
	if c.IsDiverged() {
		starts = false // the leader may have chosen before it knew that
	}
	if starts {
		c.info("start election", r.From, "it hands leadership over")
		c.becomeCandidate(now)
		if r.Named {
			c.namedIn = c.currentTerm
		}
		c.askForVotes(proto.VoteRequest{Term: c.currentTerm, Transfer: true}, promise{c.candidacy, c.log.Last()})
		if c.soleVoter() {
			c.countVotes(now)
		}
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
		if p := c.peer(e.From); p != nil {
			p.lastError = proto.ErrorText(e.Err)
		}
		c.endHandover(fmt.Sprintf("%s could not be asked: %s", e.From, proto.ErrorText(e.Err)))
	case !response.Started:
		c.endHandover(fmt.Sprintf("%s does not campaign", e.From))
	}
}

// Callers that want another leader (thesis §3.10). The core hands over, see [handover].

// TransferRequested asks for another leader.
type TransferRequested struct {
	To proto.NodeID // empty: the best successor
	Done
}

// LeaveRequested reports that this node is about to stop, so any successor is better than none.
type LeaveRequested struct{ Done }

// handoverWaiter is a caller that waits for another leader.
type handoverWaiter struct {
	handoverRequested
	until time.Duration
	Done
	leaves bool               // this node is about to stop, so it tries the next successor if one is gone
	wanted *postponedTransfer // to wait again if the successor turns out not to be ready; nil if this node leaves
}

// postponedTransfer is a caller whose successor cannot serve yet. The leader takes commands meanwhile.
type postponedTransfer struct {
	TransferRequested
	until time.Duration
}

// PostponeTimeouts is for how many election timeouts a transfer waits for its successor. With the
// handover it fits into the time of a forwarded call.
const PostponeTimeouts = 8

func (d *Driver) handleTransferRequested(now time.Duration, e TransferRequested) {
	d.endPostponed(fmt.Errorf("%w: a later transfer has replaced it", proto.ErrTransferFailed))
	d.reconfiguration.postponed = &postponedTransfer{e, now + PostponeTimeouts*d.core.settings.ElectionTimeout}
	d.resumeTransfer(now)
}

func (d *Driver) handleLeaveRequested(now time.Duration, e LeaveRequested) {
	d.endPostponed(fmt.Errorf("%w: %s stops", proto.ErrTransferFailed, d.core.settings.ID))
	if c := d.core; c.handover != nil && !c.handover.sent {
		c.endHandover(fmt.Sprintf("%s stops, and chooses its successor anew", c.settings.ID))
	}
	if to, err := d.successorFor(now, ""); err != nil {
		d.endWait(e.Done, 0, err)
	} else {
		d.beginTransfer(now, handoverRequested{to: to}, e.Done)
		d.reconfiguration.handover.leaves = true
	}
}

// resumeTransfer hands over once the successor can serve, or is no worse than this node. What a restarted
// successor reports may arrive only during the handover, which is then taken back.
func (d *Driver) resumeTransfer(now time.Duration) {
	c, r := d.core, &d.reconfiguration
	if w, h := r.handover, c.handover; w != nil && w.wanted != nil && h != nil && h.to == w.to && !h.sent && c.isWorse(w.to) {
		c.endHandover(fmt.Sprintf("%s is not ready to serve", w.to))
		r.handover, r.postponed = nil, w.wanted
	}
	w := r.postponed
	if w == nil {
		return
	}
	switch to, err := d.successorFor(now, w.To); {
	case err != nil || to == c.settings.ID:
		d.endPostponed(err)
	case !c.isWorse(to):
		d.beginTransfer(now, handoverRequested{to: to, isNamed: w.To != ""}, w.Done)
		r.handover.wanted, r.postponed = w, nil
	case now >= w.until || c.knownPenalty(c.peer(to)) == penaltyDiverged:
		d.endPostponed(fmt.Errorf("%w: %s is not ready to serve, and its status says why", proto.ErrTransferFailed, to))
	}
}

// endPostponed ends the wait of a transfer that has not begun, if there is one.
func (d *Driver) endPostponed(err error) {
	if w := d.reconfiguration.postponed; w != nil {
		d.reconfiguration.postponed = nil
		d.endWait(w.Done, 0, err)
	}
}

// successorFor returns the voter to hand over to: the named one, which may be this node, or else the best.
func (d *Driver) successorFor(now time.Duration, named proto.NodeID) (proto.NodeID, error) {
	c := d.core
	if c.role != proto.Leader && !(d.holdsCalls && c.soleVoter()) { // the only voter knows the answer before it leads
		return "", d.notLeader()
	}
	d.finishHandover(now) // the previous one may have failed just now
	to := named
	if to == "" {
		to = c.bestSuccessor(now)
	}
	switch to {
	case c.settings.ID:
		return to, nil
	case "":
		return "", fmt.Errorf("%w: %s has heard no other voter", proto.ErrTransferFailed, c.settings.ID)
	default:
		return to, c.checkSuccessor(to, named != "")
	}
}

func (d *Driver) beginTransfer(now time.Duration, e handoverRequested, done Done) {
	d.step(now, e)
	d.reconfiguration.handover = &handoverWaiter{handoverRequested: e, until: now + 2*d.core.settings.ElectionTimeout, Done: done}
}

// finishHandover ends the wait for another leader once there is one, or once this node continues to
// lead.
func (d *Driver) finishHandover(now time.Duration) {
	c, w := d.core, d.reconfiguration.handover
	if w == nil {
		return
	}
	var err error
	switch {
	case c.leader == w.to, !w.isNamed && c.role != proto.Leader && c.leader != "":
	case c.role == proto.Leader && c.handover == nil:
		next := c.peer(c.bestSuccessor(now))
		if w.leaves && now < w.until && next != nil && next.id != w.to && c.penaltyOf(now, next) < penaltySilent {
			w.to = next.id
			d.step(now, handoverRequested{to: w.to})
			return
		}
		err = fmt.Errorf("%w: %s", proto.ErrTransferFailed, c.handoverEnd)
	case c.role != proto.Leader && c.leader != "":
		err = fmt.Errorf("%w: %s leads now, in term %d", proto.ErrTransferFailed, c.leader, c.currentTerm)
	case now >= w.until:
		err = fmt.Errorf("%w: no leader is known", proto.ErrTransferFailed)
	default:
		return
	}
	d.reconfiguration.handover = nil
	d.endWait(w.Done, 0, err)
}
