package raft

import (
	"fmt"
	"time"
)

// Leadership transfer (thesis §3.10), the core's part. The leader takes no proposals during a
// handover. Once its successor has the whole log, the leader asks it to campaign at once.

// handover is a transfer of leadership under way.
type handover struct {
	handoverWanted
	deadline time.Duration // when the leader gives up and stays
	sent     bool          // the successor was asked to campaign
}

// handoverWanted: the leader is to hand over to another voter.
type handoverWanted struct {
	to      NodeID
	isNamed bool // a caller has named it; otherwise it is the best successor
}

// checkSuccessor returns an error if leadership cannot be handed over to a member. The best successor may be
// losing its vote, and a named one may not.
func (c *core) checkSuccessor(to NodeID, isNamed bool) error {
	m, known := c.configuration.member(to)
	switch {
	case c.handover != nil:
		return fmt.Errorf("%w: leadership is being handed over to %s", ErrTransferFailed, c.handover.to)
	case !isNamed:
		return nil
	case !known:
		return fmt.Errorf("%w: %q", ErrUnknownMember, to)
	case m.Role != Voter:
		return fmt.Errorf("%w: %s is a %s", ErrTransferFailed, to, m.Role)
	case to != c.settings.id && c.peer(to).otherDisk:
		return fmt.Errorf("%w: %s came back with another disk, and does not count", ErrTransferFailed, to)
	default:
		return nil
	}
}

func (c *core) startHandover(now time.Duration, e handoverWanted) {
	c.handover = &handover{handoverWanted: e, deadline: now + c.settings.electionTimeout}
	c.note("hand over leadership", e.to, "it is to lead")
}

// advanceHandover asks the successor to campaign once it has the whole log. It gives up after an
// election timeout.
func (c *core) advanceHandover(now time.Duration) {
	h := c.handover
	if h == nil {
		return
	}
	p := c.peer(h.to)
	switch {
	case p == nil || !h.sent && !c.maySucceed(h.to):
		c.endHandover(fmt.Sprintf("%s is not a voter any more", h.to))
	case now >= h.deadline:
		c.endHandover(fmt.Sprintf("%s did not take over within %v: it has the log up to %d of %d", h.to, c.settings.electionTimeout, p.match, c.log.last()))
	case h.isNamed && p.mayHaveRestarted: // its next answer says whether it can serve
	case !h.sent && p.match == c.log.last():
		h.sent, c.lease.void = true, true
		c.send(h.to, &TimeoutNow{Header: c.header(h.to, p.disk), Term: c.currentTerm, Named: h.isNamed}, promise{})
	}
}

// hasAskedSuccessor reports whether a successor may be campaigning. The leader then appends nothing,
// because voters with a longer log would refuse it.
func (c *core) hasAskedSuccessor() bool { return c.handover != nil && c.handover.sent }

// endHandover gives up a handover, so that this node stays leader.
func (c *core) endHandover(reason string) {
	c.note("keep leadership", c.handover.to, "%s", reason)
	c.handover, c.handoverEnd = nil, reason
}

// handleTimeoutNow campaigns because the leader asks for it (§3.10). There is no pre-vote, because
// the voters are still in contact with the leader. The vote requests are sent once the whole log is
// durable, as always.
func (c *core) handleTimeoutNow(now time.Duration, r *TimeoutNow, respond responder) {
	starts := r.Term == c.currentTerm && c.role == Follower && r.From == c.leader && c.isFitToLead(now)
	if c.leaderCommit.isUntold && c.handicap >= handicapUnready {
		starts = false // a leader of an earlier release has chosen without knowing that
	}
	if c.isDiverged() {
		starts = false // the leader may have chosen before it knew that
	}
	if starts {
		c.note("start election", r.From, "it hands leadership over")
		c.becomeCandidate(now)
		if r.Named {
			c.namedIn = c.currentTerm
		}
		c.askForVotes(VoteRequest{Term: c.currentTerm, Transfer: true}, promise{c.candidacy, c.log.last()})
		if c.soleVoter() {
			c.countVotes(now)
		}
	}
	c.reply(respond, &TimeoutNowResponse{Term: c.currentTerm, Started: starts, Incarnation: c.settings.incarnation}, c.promised(0))
}

// handleTimeoutNowResponse gives up the handover if the successor does not campaign.
func (c *core) handleTimeoutNowResponse(now time.Duration, e answered) {
	response, _ := e.response.(*TimeoutNowResponse)
	if response != nil && c.stepsDownFor(now, e.from, response.Term) {
		return
	}
	if h := c.handover; h == nil || h.to != e.from || e.term != c.currentTerm {
		return
	}
	switch {
	case response == nil:
		if p := c.peer(e.from); p != nil {
			p.lastError = wordsOf(e.err)
		}
		c.endHandover(fmt.Sprintf("%s could not be asked: %s", e.from, wordsOf(e.err)))
	case !response.Started:
		c.endHandover(fmt.Sprintf("%s does not campaign", e.from))
	}
}

// Callers that want another leader (thesis §3.10). The core hands over, see [handover].

// transferWanted: a caller wants another leader.
type transferWanted struct {
	to NodeID // empty: the best successor
	done
}

// leaveWanted: this node is about to stop, so any successor is better than none.
type leaveWanted struct{ done }

// handoverWaiter is a caller that waits for another leader.
type handoverWaiter struct {
	to    NodeID
	until time.Duration
	done
	leaves bool               // this node is about to stop, so it tries the next successor if one is gone
	wanted *postponedTransfer // to wait again if the successor turns out not to be ready; nil if this node leaves
}

// postponedTransfer is a caller whose successor cannot serve yet. The leader takes commands meanwhile.
type postponedTransfer struct {
	transferWanted
	until time.Duration
}

// postponeTimeouts is for how many election timeouts a transfer waits for its successor. With the
// handover it fits into the time of a forwarded call.
const postponeTimeouts = 8

func (d *driver) handleTransferWanted(now time.Duration, e transferWanted) {
	d.endPostponed(fmt.Errorf("%w: a later transfer has replaced it", ErrTransferFailed))
	d.reconfiguration.postponed = &postponedTransfer{e, now + postponeTimeouts*d.core.settings.electionTimeout}
	d.resumeTransfer(now)
}

func (d *driver) handleLeaveWanted(now time.Duration, e leaveWanted) {
	d.endPostponed(fmt.Errorf("%w: %s stops", ErrTransferFailed, d.core.settings.id))
	if c := d.core; c.handover != nil && !c.handover.sent {
		c.endHandover(fmt.Sprintf("%s stops, and chooses its successor anew", c.settings.id))
	}
	if to, err := d.successorFor(now, ""); err != nil {
		d.endWait(e.done, 0, err)
	} else {
		d.beginTransfer(now, handoverWanted{to: to}, e.done)
		d.reconfiguration.handover.leaves = true
	}
}

// resumeTransfer hands over once the successor can serve, or is no worse than this node. What a restarted
// successor reports may arrive only during the handover, which is then taken back.
func (d *driver) resumeTransfer(now time.Duration) {
	c, r := d.core, &d.reconfiguration
	if w, h := r.handover, c.handover; w != nil && w.wanted != nil && h != nil && h.to == w.to && !h.sent && c.isWorse(w.to) {
		c.endHandover(fmt.Sprintf("%s is not ready to serve", w.to))
		r.handover, r.postponed = nil, w.wanted
	}
	w := r.postponed
	if w == nil {
		return
	}
	switch to, err := d.successorFor(now, w.to); {
	case err != nil || to == c.settings.id:
		d.endPostponed(err)
	case !c.isWorse(to):
		d.beginTransfer(now, handoverWanted{to: to, isNamed: w.to != ""}, w.done)
		r.handover.wanted, r.postponed = w, nil
	case now >= w.until || c.knownHandicap(c.peer(to)) == handicapDiverged:
		d.endPostponed(fmt.Errorf("%w: %s is not ready to serve, and its status says why", ErrTransferFailed, to))
	}
}

// endPostponed ends the wait of a transfer that has not begun, if there is one.
func (d *driver) endPostponed(err error) {
	if w := d.reconfiguration.postponed; w != nil {
		d.reconfiguration.postponed = nil
		d.endWait(w.done, 0, err)
	}
}

// successorFor returns the voter to hand over to: the named one, which may be this node, or else the best.
func (d *driver) successorFor(now time.Duration, named NodeID) (NodeID, error) {
	c := d.core
	if c.role != Leader && !d.holdsCalls { // the only voter knows the answer before it leads
		return "", d.notLeader()
	}
	d.finishHandover(now) // the previous one may have failed just now
	to := named
	if to == "" {
		to = c.bestSuccessor(now)
	}
	switch to {
	case c.settings.id:
		return to, nil
	case "":
		return "", fmt.Errorf("%w: %s has heard no other voter", ErrTransferFailed, c.settings.id)
	default:
		return to, c.checkSuccessor(to, named != "")
	}
}

func (d *driver) beginTransfer(now time.Duration, e handoverWanted, done done) {
	d.step(now, e)
	d.reconfiguration.handover = &handoverWaiter{to: e.to, until: now + 2*d.core.settings.electionTimeout, done: done}
}

// finishHandover ends the wait for another leader once there is one, or once this node continues to
// lead.
func (d *driver) finishHandover(now time.Duration) {
	c, w := d.core, d.reconfiguration.handover
	if w == nil {
		return
	}
	var err error
	switch {
	case c.leader == w.to:
	case c.role == Leader && c.handover == nil:
		next := c.peer(c.bestSuccessor(now))
		if w.leaves && now < w.until && next != nil && next.id != w.to && c.handicapOf(now, next) < handicapSilent {
			w.to = next.id
			d.step(now, handoverWanted{to: w.to})
			return
		}
		err = fmt.Errorf("%w: %s", ErrTransferFailed, c.handoverEnd)
	case c.role != Leader && c.leader != "":
		err = fmt.Errorf("%w: %s leads now, in term %d", ErrTransferFailed, c.leader, c.currentTerm)
	case now >= w.until:
		err = fmt.Errorf("%w: no leader is known", ErrTransferFailed)
	default:
		return
	}
	d.reconfiguration.handover = nil
	d.endWait(w.done, 0, err)
}
