package leading

import (
	"cmp"
	"fmt"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Callers that want another leader (thesis §3.10). The core hands over, see [core.Handover].

// TransferRequested asks for another leader.
type TransferRequested struct {
	To     proto.NodeID // empty: the best successor
	Leaves bool         // this node is about to stop, so any successor is better than none, and it tries the next if one is gone
	part.Done
}

func (TransferRequested) IsEvent() {}

// transfer is such a caller. Until its successor can serve, the leader takes commands.
type transfer struct {
	TransferRequested
	until time.Duration
}

// waiter is one whose handover has begun.
type waiter struct {
	transfer
	successor proto.NodeID
	term      proto.Term // in which it began
	deadline  time.Duration
	fence     proto.Index // an entry that a successor lacks if it campaigns unheard; 0: none was needed
	end       string      // why the handover has ended then
}

// postponeTimeouts is for how many election timeouts a transfer waits for its successor. With the
// handover it fits into the time of a forwarded call.
const postponeTimeouts = 8

// Request takes the place of a caller whose handover has not begun. Resume must follow.
func (l *Leadership) Request(t *part.Turn, e TransferRequested) {
	because := "a later transfer has replaced it"
	if e.Leaves {
		because = fmt.Sprintf("%s is stopping", t.ID())
	}
	l.endPostponed(t, fmt.Errorf("%w: %s", proto.ErrTransferFailed, because))
	l.postponed = &transfer{e, t.Now + postponeTimeouts*t.ElectionTimeout()}
}

// Resume hands over once the successor can serve, or is no worse than this node. What a restarted successor reports may
// arrive only during the handover, which is then taken back. Resume returns an event for the core, and is then called again, or nil.
func (l *Leadership) Resume(t *part.Turn) core.Event {
	h, w, next := t.Handover(), l.waiter, l.postponed
	isUnsent := h != nil && !h.IsSent()
	switch {
	case isUnsent && next != nil && next.Leaves:
		return core.HandoverCancelled{Because: fmt.Sprintf("%s is stopping, and chooses its successor again", t.ID())}
	case isUnsent && next == nil && w != nil && !w.Leaves && w.fence == 0 && h.To() == w.successor && t.IsWorse(w.successor):
		l.waiter, l.postponed = nil, &w.transfer
		return core.HandoverCancelled{Because: fmt.Sprintf("%s is not ready to serve", w.successor)}
	case next == nil:
		return nil
	case !t.Serves() && !(t.HoldsCalls && t.SoleVoter()): // the only voter knows the answer before it leads
		l.endPostponed(t, t.NotLeader())
		return nil
	}
	if e := l.Settle(t); e != nil { // the previous one may have failed just now
		return e
	}
	switch to, err := l.successorFor(t, next.To); {
	case err != nil || to == t.ID():
		l.endPostponed(t, err)
	case next.Leaves || !t.IsWorse(to):
		return l.begin(t, to)
	case t.Now >= next.until || t.KnownPenalty(t.Follower(to)) == fitness.Diverged:
		l.endPostponed(t, fmt.Errorf("%w: %s is not ready to serve, and its status says why", proto.ErrTransferFailed, to))
	}
	return nil
}

// endPostponed ends the wait of a transfer that has not begun, if there is one.
func (l *Leadership) endPostponed(t *part.Turn, err error) {
	if w := l.postponed; w != nil {
		l.postponed = nil
		t.End(w.Done, 0, err)
	}
}

// successorFor returns the voter to hand over to: the named one, which may be this node, or else the best.
func (l *Leadership) successorFor(t *part.Turn, named proto.NodeID) (proto.NodeID, error) {
	switch to := cmp.Or(named, l.bestSuccessor(t)); to {
	case t.ID():
		return to, nil
	case "":
		return "", fmt.Errorf("%w: %s has heard from no other voter that can lead", proto.ErrTransferFailed, t.ID())
	default:
		return to, t.CheckSuccessor(to, named != "")
	}
}

func (l *Leadership) begin(t *part.Turn, to proto.NodeID) core.Event {
	if l.waiter != nil {
		l.endWait(t, l.waiter.inDoubt("a later transfer has begun"))
	}
	l.offered = offer{} // its reason has no bearing on this handover
	l.waiter, l.postponed = &waiter{transfer: *l.postponed, successor: to, term: t.Term(), deadline: t.Now + 2*t.ElectionTimeout()}, nil
	return core.HandoverRequested{To: to, IsNamed: l.waiter.To != ""}
}

// Settle ends the wait for another leader once there is one, or once this node is known to continue to lead. It returns an event for
// the core, or nil.
//
// A successor that was asked and has not answered may be campaigning, or may lead already. So this node appends an entry.
// Once that is committed, the successor cannot win (§3.6.1).
func (l *Leadership) Settle(t *part.Turn) core.Event {
	w := l.waiter
	if w == nil {
		return nil
	}
	leader, end := t.ServingLeader(), t.HandoverEnd() // a witness hands over again
	switch isOver := t.Leads() && t.Handover() == nil && w.fence == 0; {
	case leader == w.successor, w.To == "" && !t.Leads() && leader != "":
		l.endWait(t, nil)
	case isOver && w.Leaves && l.hasNextSuccessor(t, w):
		w.successor = l.bestSuccessor(t)
		return core.HandoverRequested{To: w.successor}
	case isOver && end.MayCampaign && (w.Leaves || t.Restore().IsUnderWay()): // it appends nothing
		l.endWait(t, w.inDoubt(end.Reason))
	case isOver && end.MayCampaign:
		w.fence, w.end = t.Log().Last()+1, end.Reason
		return core.CommandsProposed{Count: 1, Body: proto.AppendEntry(nil, proto.EntryNoop, nil)}
	case isOver:
		l.endWait(t, fmt.Errorf("%w: %s", proto.ErrTransferFailed, end.Reason))
	case t.Leads() && w.fence > 0 && t.Commit() >= w.fence:
		l.endWait(t, fmt.Errorf("%w: %s", proto.ErrTransferFailed, w.end))
	case !t.Leads() && leader != "":
		l.endWait(t, fmt.Errorf("%w: %s leads now, in term %d", proto.ErrTransferFailed, leader, t.Term()))
	case t.Now >= w.deadline, w.Leaves && !t.Leads() && t.Term() == w.term: // it has lost its majority, and nobody asks for its vote
		l.endWait(t, w.inDoubt("no majority has shown who leads"))
	}
	return nil
}

// hasNextSuccessor reports whether another voter is left, and time to hand over to it.
func (l *Leadership) hasNextSuccessor(t *part.Turn, w *waiter) bool {
	next := t.Follower(l.bestSuccessor(t))
	return t.Now < w.deadline && next != nil && next.ID() != w.successor && penaltyOf(t, next) < fitness.Silent
}

func (w *waiter) inDoubt(because string) error {
	return &proto.OutcomeUnknownError{Cause: fmt.Errorf("%s may have taken over: %s", w.successor, because)}
}

func (l *Leadership) endWait(t *part.Turn, err error) {
	t.End(l.waiter.Done, 0, err)
	l.waiter = nil
}
