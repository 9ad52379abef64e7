package core

import (
	"fmt"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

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
		d.step(now, handoverCancelled{fmt.Sprintf("%s stops, and chooses its successor anew", c.settings.ID)})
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
	if w, h := r.handover, c.handover; w != nil && w.wanted != nil && h != nil && h.to == w.to && !h.sent && d.isWorse(w.to) {
		d.step(now, handoverCancelled{fmt.Sprintf("%s is not ready to serve", w.to)})
		r.handover, r.postponed = nil, w.wanted
	}
	w := r.postponed
	if w == nil {
		return
	}
	switch to, err := d.successorFor(now, w.To); {
	case err != nil || to == c.settings.ID:
		d.endPostponed(err)
	case !d.isWorse(to):
		d.beginTransfer(now, handoverRequested{to: to, isNamed: w.To != ""}, w.Done)
		r.handover.wanted, r.postponed = w, nil
	case now >= w.until || d.knownPenalty(d.follower(to)) == penaltyDiverged:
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
		to = d.bestSuccessor(now)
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
		next := d.follower(d.bestSuccessor(now))
		if w.leaves && now < w.until && next != nil && next.id != w.to && d.penaltyOf(now, next) < penaltySilent {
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
