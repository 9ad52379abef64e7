package driver

import (
	"fmt"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	proto "github.com/raft/raft/internal/proto"
)

// Callers that want another leader (thesis §3.10). The core hands over, see [core.Handover].

// TransferRequested asks for another leader.
type TransferRequested struct {
	To          proto.NodeID // empty: the best successor
	IsForDamage bool         // so it is withdrawn if the damage ends first
	Done
}

// LeaveRequested reports that this node is about to stop, so any successor is better than none.
type LeaveRequested struct{ Done }

// handoverWaiter is a caller that waits for another leader.
type handoverWaiter struct {
	core.HandoverRequested
	until time.Duration
	Done
	leaves bool               // this node is about to stop, so it tries the next successor if one is gone
	wanted *postponedTransfer // to wait again if the successor turns out not to be ready; nil if this node leaves
	fence  proto.Index        // an entry that a successor lacks if it campaigns unheard; 0: none was needed
	end    string             // why the handover has ended then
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
	d.reconfiguration.postponed = &postponedTransfer{e, now + PostponeTimeouts*d.core.ElectionTimeout()}
	d.resumeTransfer(now)
}

func (d *Driver) handleLeaveRequested(now time.Duration, e LeaveRequested) {
	d.endPostponed(fmt.Errorf("%w: %s is stopping", proto.ErrTransferFailed, d.core.ID()))
	if c := d.core; c.Handover() != nil && !c.Handover().IsSent() {
		d.step(now, core.HandoverCancelled{Because: fmt.Sprintf("%s is stopping, and chooses its successor again", c.ID())})
	}
	if to, err := d.successorFor(now, ""); err != nil {
		d.endWait(e.Done, 0, err)
	} else {
		d.beginTransfer(now, core.HandoverRequested{To: to}, e.Done)
		d.reconfiguration.handover.leaves = true
	}
}

// resumeTransfer hands over once the successor can serve, or is no worse than this node. What a restarted
// successor reports may arrive only during the handover, which is then taken back.
func (d *Driver) resumeTransfer(now time.Duration) {
	c, r := d.core, &d.reconfiguration
	if w := d.unsentTransfer(); w != nil && d.isWorse(w.To) {
		d.step(now, core.HandoverCancelled{Because: fmt.Sprintf("%s is not ready to serve", w.To)})
		r.handover, r.postponed = nil, w.wanted
	}
	w := r.postponed
	if w == nil {
		return
	}
	switch to, err := d.successorFor(now, w.To); {
	case err != nil || to == c.ID():
		d.endPostponed(err)
	case !d.isWorse(to):
		d.beginTransfer(now, core.HandoverRequested{To: to, IsNamed: w.To != ""}, w.Done)
		r.handover.wanted, r.postponed = w, nil
	case now >= w.until || d.knownPenalty(d.follower(to)) == fitness.Diverged:
		d.endPostponed(fmt.Errorf("%w: %s is not ready to serve, and its status says why", proto.ErrTransferFailed, to))
	}
}

// unsentTransfer returns the caller whose handover has begun and can still be taken back, or nil.
func (d *Driver) unsentTransfer() *handoverWaiter {
	if w, h := d.reconfiguration.handover, d.core.Handover(); w != nil && w.wanted != nil && w.fence == 0 && h != nil && h.To() == w.To && !h.IsSent() {
		return w
	}
	return nil
}

// withdrawTransferForDamage keeps the leadership, unless the successor has been told to campaign already.
func (d *Driver) withdrawTransferForDamage(now time.Duration) {
	const because = "damaged data has been replaced"
	if w := d.unsentTransfer(); w != nil && w.wanted.IsForDamage {
		d.step(now, core.HandoverCancelled{Because: because})
	}
	if w := d.reconfiguration.postponed; w != nil && w.IsForDamage {
		d.endPostponed(fmt.Errorf("%w: %s", proto.ErrTransferFailed, because))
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
	if !d.serves() && !(d.holdsCalls && c.SoleVoter()) { // the only voter knows the answer before it leads
		return "", d.notLeader()
	}
	d.finishHandover(now) // the previous one may have failed just now
	to := named
	if to == "" {
		to = d.bestSuccessor(now)
	}
	switch to {
	case c.ID():
		return to, nil
	case "":
		return "", fmt.Errorf("%w: %s has heard from no other voter that can lead", proto.ErrTransferFailed, c.ID())
	default:
		return to, c.CheckSuccessor(to, named != "")
	}
}

func (d *Driver) beginTransfer(now time.Duration, e core.HandoverRequested, done Done) {
	if w := d.reconfiguration.handover; w != nil {
		d.endHandoverWait(w.inDoubt("a later transfer has begun"))
	}
	d.step(now, e)
	d.reconfiguration.handover = &handoverWaiter{HandoverRequested: e, until: now + 2*d.core.ElectionTimeout(), Done: done}
}

// finishHandover ends the wait for another leader once there is one, or once this node is known to continue to lead.
//
// A successor that was asked and has not answered may be campaigning, or may lead already. So this node appends an entry.
// Once that is committed, the successor cannot win (§3.6.1).
func (d *Driver) finishHandover(now time.Duration) {
	c, w := d.core, d.reconfiguration.handover
	if w == nil {
		return
	}
	leader, leads := d.servingLeader(), c.Role() == proto.Leader // a witness hands over again
	switch isOver := leads && c.Handover() == nil && w.fence == 0; {
	case leader == w.To, !w.IsNamed && !leads && leader != "":
		d.endHandoverWait(nil)
	case isOver && w.leaves && d.tryNextSuccessor(now, w):
	case isOver && c.HandoverEnd().MayCampaign && (w.leaves || c.Configuration().Restore.IsUnderWay()): // it appends nothing
		d.endHandoverWait(w.inDoubt(c.HandoverEnd().Reason))
	case isOver && c.HandoverEnd().MayCampaign:
		fence := proto.AppendEntry(nil, proto.EntryNoop, nil)
		d.append(now, len(fence), core.CommandsProposed{Count: 1, Body: fence})
		w.fence, w.end = c.Log().Last(), c.HandoverEnd().Reason
	case isOver:
		d.endHandoverWait(fmt.Errorf("%w: %s", proto.ErrTransferFailed, c.HandoverEnd().Reason))
	case leads && w.fence > 0 && c.Commit() >= w.fence:
		d.endHandoverWait(fmt.Errorf("%w: %s", proto.ErrTransferFailed, w.end))
	case !leads && leader != "":
		d.endHandoverWait(fmt.Errorf("%w: %s leads now, in term %d", proto.ErrTransferFailed, leader, c.Term()))
	case now >= w.until:
		d.endHandoverWait(w.inDoubt("no majority has shown who leads"))
	}
}

// tryNextSuccessor hands over to another voter if there is one and time is left, and reports whether it does.
func (d *Driver) tryNextSuccessor(now time.Duration, w *handoverWaiter) bool {
	next := d.follower(d.bestSuccessor(now))
	if now >= w.until || next == nil || next.ID() == w.To || d.penaltyOf(now, next) >= fitness.Silent {
		return false
	}
	w.To = next.ID()
	d.step(now, core.HandoverRequested{To: w.To})
	return true
}

func (w *handoverWaiter) inDoubt(because string) error {
	return &proto.OutcomeUnknownError{Cause: fmt.Errorf("%s may have taken over: %s", w.To, because)}
}

func (d *Driver) endHandoverWait(err error) {
	done := d.reconfiguration.handover.Done
	d.reconfiguration.handover = nil
	d.endWait(done, 0, err)
}
