package raft

import (
	"fmt"
	"time"
)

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
		return to, c.checkSuccessor(to)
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
