// Package catchup is how a leader brings a follower up to date by a snapshot: which one goes first, when a transfer is given up,
// and which entries followers claim. docs/internals/catch-up.md has the rules.
package catchup

import (
	"slices"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Followers is what a leader has decided about the catch-up of each. The zero value is that of a new leader.
type Followers struct{ each part.Each[catchUp] }

type catchUp struct {
	hold     hold
	shortcut shortcut
}

// View is what the owner of the view says.
type View struct {
	CapturesFor proto.NodeID // the follower for which the state is being captured
	Hangs       bool         // the state machine does
}

// isStuck reports whether a transfer gets no further at present.
func isStuck(t *part.Turn, p *part.Follower) bool {
	return !t.IsInContact(p) || p.LastError() != "" && (p.Transfer().LastError() != "" || p.Transfer().Waited(t.Now) >= 2*t.ElectionTimeout())
}

// Yields reports whether the transfer to a follower is to end: because it is stalled, or because it gives way to the snapshots of other
// groups or to whatever claims the view. Ending that of a file loses nothing, because the follower keeps what has arrived. A
// stream begins again, so it gets more patience.
func Yields(t *part.Turn, p *part.Follower, isViewClaimed bool) (ends, givesWay bool) {
	sent := p.Transfer()
	isContested := t.IsHosted || sent.IsStreamed()
	givesWay = isContested && delaysOther(t, p) || sent.IsStreamed() && isViewClaimed
	isStalled := max(t.Now-p.Contact(), sent.Waited(t.Now)) >= t.StallTime()
	isFutile := p.HasOtherIncarnation() || p.IsRemoved() || sent.IsStreamed() && sent.Index() < t.Log().Compacted().Index
	losesNothing := !sent.IsBusy() && (!sent.IsStreamed() || sent.Next() == 0)
	return givesWay || isStalled || isContested && (isFutile || losesNothing && isStuck(t, p)), givesWay
}

// delaysOther reports whether a learner has the group's only transfer or its view, while a voter waits for that.
func delaysOther(t *part.Turn, p *part.Follower) bool {
	return !t.HoldsVote(p.ID()) && slices.ContainsFunc(t.Followers, func(q *part.Follower) bool {
		return q.Transfer() == nil && q.AwaitsTransfer() && (t.IsHosted || q.AwaitsView()) && isUrgent(t, q)
	})
}

// NextForView returns the first of the followers that wait for the view, or "".
func NextForView(t *part.Turn) proto.NodeID {
	var next *part.Follower
	for _, p := range t.Followers {
		if p.AwaitsView() && (next == nil || goesBefore(t, p, next)) {
			next = p
		}
	}
	if next == nil {
		return ""
	}
	return next.ID()
}

func goesBefore(t *part.Turn, p, q *part.Follower) bool {
	if is := isUrgent(t, p); is != isUrgent(t, q) {
		return is
	}
	return q.Attempts.HasFailed && !p.Attempts.HasFailed
}

// isUrgent reports whether a follower is a voter, and may well take a snapshot. One that never does must not starve a
// learner, unless nothing is committed without it.
func isUrgent(t *part.Turn, p *part.Follower) bool {
	takesEntries := func(q *part.Follower) bool { return t.IsHeard(q) && !t.LacksCompacted(q) }
	return t.HoldsVote(p.ID()) && (!p.Attempts.HasFailed || !t.Majority(true, takesEntries))
}

// Advance follows the catch-up of a follower, and reports whether it has given up its claim on the log.
func (c *Followers) Advance(t *part.Turn, p *part.Follower, log Log) (releasesLog bool) {
	u := c.each.Of(p)
	u.shortcut.advance(t, p)
	return u.hold.advance(t, p, log)
}

// Limit returns [core.Limit.SkipsTo], and whether the follower is to get a stream if the view can be had.
func (c *Followers) Limit(t *part.Turn, p *part.Follower) (skipsTo proto.Index, wantsStream bool) {
	skipsTo = c.each.Of(p).shortcut.to
	if !t.LacksCompacted(p) && p.Match() >= skipsTo {
		return skipsTo, false
	}
	at, _ := t.SnapshotLimit()
	return skipsTo, t.Now >= p.Attempts.RetryAt && at >= skipsTo && !p.Machine.IsLacking
}

// IsUnderWay reports whether another leader would have to begin a catch-up anew.
func (c *Followers) IsUnderWay(t *part.Turn) bool {
	return slices.ContainsFunc(t.Followers, func(p *part.Follower) bool {
		return (p.Transfer() != nil || c.each.Of(p).hold.after > 0) && t.IsHeard(p)
	})
}

// AddDemand adds what the transfers use of a host. If the state machine hangs, its stream goes on without one of the host's places.
// Ending it might rule out a view that is only slow to begin.
func AddDemand(t *part.Turn, v View, d *part.Demand) {
	for _, p := range t.Followers {
		sent, needsSlot := p.Transfer(), p.AwaitsTransfer()
		if sent != nil {
			needsSlot = !sent.IsStreamed() || sent.ReadTime(t.Now) < t.StallTime()
		} else if v.CapturesFor == p.ID() {
			needsSlot = !v.Hangs
		}
		if needsSlot {
			d.Sends, d.SendsToVoter = true, d.SendsToVoter || t.HoldsVote(p.ID())
		}
		d.IsFeeding = d.IsFeeding || sent != nil && d.Sends || p.IsReading() || p.IsPaced()
	}
}

// AddNeed keeps a leader awake while a follower catches up.
func (c *Followers) AddNeed(t *part.Turn, n *part.Need) {
	n.NeedsFollowers = n.NeedsFollowers || slices.ContainsFunc(t.Followers, func(p *part.Follower) bool {
		return p.IsReading() || c.each.Of(p).hold.after > 0 || t.IsGettingState(p)
	})
}

// WaitOf returns PeerStatus.WaitsFor.
func WaitOf(t *part.Turn, p *part.Follower, v View) string {
	switch sent := p.Transfer(); {
	case sent != nil && t.IsRateLimited(t.Now, p.Progress):
		return "rate_limit"
	case sent != nil && sent.ReadTime(t.Now) >= sent.Waited(t.Now) && p.LastError() == "" && t.IsInContact(p):
		return "state"
	case sent != nil:
		return "receiver"
	case p.Machine.IsLacking && t.IsInContact(p):
		return "restore"
	case p.Machine.IsLacking:
		return "receiver"
	case !t.NeedsSnapshot(p.Progress) || p.IsRemoved() || p.HasOtherIncarnation():
		return ""
	case !t.IsInContact(p) || p.LastError() != "" || t.Now < p.Attempts.RetryAt:
		return "receiver"
	case p.AwaitsTransfer() && v.CapturesFor != p.ID():
		return "turn"
	default:
		return "state"
	}
}
