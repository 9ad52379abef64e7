package driver

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// Which follower gets a snapshot first, and when a leader gives a transfer up. Ending the transfer of a file loses nothing,
// because the follower keeps what has arrived. A stream begins again, so it gets more patience.

// attempts is what a leader remembers of the snapshots that it has sent to a follower since that last had all it needed.
type attempts struct {
	present *core.Transfer // as of the last batch of steps
	since   time.Duration  // when that began

	hasFailed bool          // the last one has ended without success, and not for the sake of another follower
	took      time.Duration // until that failure
	retryAt   time.Duration // no stream before
}

// stallTime returns for how long a follower may take nothing before it counts as stalled. That covers ten attempts to send a chunk.
func (d *Driver) stallTime() time.Duration {
	return 10 * (2*d.core.ElectionTimeout() + core.SlowLinkTime(d.core.Settings().ChunkBytes))
}

// isStuck reports whether a transfer gets no further at present.
func (d *Driver) isStuck(now time.Duration, p *follower) bool {
	timeout := d.core.ElectionTimeout()
	return now >= p.Contact()+timeout || p.LastError() != "" && (p.Transfer().LastError() != "" || p.Transfer().Waited(now) >= 2*timeout)
}

// isStalled reports whether a transfer has got no further for long, through the fault of the follower or its link.
func (d *Driver) isStalled(now time.Duration, p *follower) bool {
	return max(now-p.Contact(), p.Transfer().Waited(now)) >= d.stallTime()
}

// needsSendSlot reports whether a follower takes one of the host's places for transfers. If the state machine
// hangs, its stream goes on without one. Ending it might rule out a view that is only slow to begin.
func (d *Driver) needsSendSlot(now time.Duration, p *follower) bool {
	switch t := p.Transfer(); {
	case t != nil:
		return !t.IsStreamed() || t.ReadTime(now) < d.stallTime()
	case d.isCapturingFor(p):
		return !d.applierHangs(now)
	default:
		return p.AwaitsTransfer()
	}
}

// advanceTransfer decides about the catch-up of a follower, after a batch of steps.
func (d *Driver) advanceTransfer(now time.Duration, p *follower) {
	d.followTransfer(now, p)
	d.yieldTransfer(now, p)
	d.advanceHold(now, p)
	d.advanceShortcut(now, p)
}

// yieldTransfer ends a transfer that is stalled, or that holds up the snapshots of other groups or whatever needs the view.
func (d *Driver) yieldTransfer(now time.Duration, p *follower) {
	t := p.Transfer()
	if t == nil {
		return
	}
	isContested := d.isHosted || t.IsStreamed()
	givesWay := isContested && d.delaysOther(now, p) || t.IsStreamed() && d.isViewClaimed(now)
	isFutile := p.HasOtherIncarnation() || p.IsRemoved() || t.IsStreamed() && t.Index() < d.core.Log().Compacted().Index
	losesNothing := !t.IsBusy() && (!t.IsStreamed() || t.Next() == 0)
	if givesWay || d.isStalled(now, p) || isContested && (isFutile || losesNothing && d.isStuck(now, p)) {
		d.step(now, core.TransferAbandoned{To: p.ID(), RetryAt: now + d.core.ElectionTimeout()})
	}
	if givesWay {
		p.attempts.present = nil
	}
}

// delaysOther reports whether a learner has the group's only transfer or its view, while a voter waits for that.
func (d *Driver) delaysOther(now time.Duration, p *follower) bool {
	return !d.holdsVote(p) && slices.ContainsFunc(d.followers, func(q *follower) bool {
		return q.Transfer() == nil && q.AwaitsTransfer() && (d.isHosted || q.AwaitsView()) && d.isUrgent(now, q)
	})
}

// goesBefore reports whether one follower gets its snapshot before another.
func (d *Driver) goesBefore(now time.Duration, p, q *follower) bool {
	if isUrgent := d.isUrgent(now, p); isUrgent != d.isUrgent(now, q) {
		return isUrgent
	}
	return q.attempts.hasFailed && !p.attempts.hasFailed
}

// isUrgent reports whether a follower is a voter, and may well take a snapshot. One that never does must not starve a
// learner, unless nothing is committed without it.
func (d *Driver) isUrgent(now time.Duration, p *follower) bool {
	takesEntries := func(q *follower) uint64 { return proto.BoolToUint(d.isHeard(now, q) && !d.lacksCompacted(q)) }
	return d.holdsVote(p) && (!p.attempts.hasFailed || d.quorumValue(1, takesEntries) == 0)
}

func (d *Driver) addTransferNeed(n *need) {
	n.needsFollowers = n.needsFollowers || slices.ContainsFunc(d.followers, func(p *follower) bool {
		return p.hold.after > 0 || d.isGettingState(n.now, p)
	})
}

func (d *Driver) holdsVote(p *follower) bool { return d.core.Configuration().Slot(p.ID()).HoldsVote() }

// followTransfer follows the beginning and the end of a transfer. After two failures in a row a stream waits as long as the
// last one took, because the follower may never have the space for it.
func (d *Driver) followTransfer(now time.Duration, p *follower) {
	switch a := &p.attempts; {
	case a.present == p.Transfer():
	case a.present == nil:
		a.present, a.since = p.Transfer(), now
	case p.Match() >= a.present.Index():
		*a = attempts{}
		d.noteSnapshotArrived(p)
	default:
		pause := d.core.ElectionTimeout()
		if a.hasFailed {
			pause = max(pause, now-a.since)
		}
		*a = attempts{hasFailed: a.present.IsStreamed(), took: now - a.since, retryAt: now + pause}
	}
}

// limitSnapshots sets how a follower may get a snapshot.
func (d *Driver) limitSnapshots(now time.Duration, p *follower, limit *core.Limit) {
	limit.SkipsTo = p.shortcut.to
	if d.lacksCompacted(p) || p.Match() < p.shortcut.to {
		at, _ := d.snapshotLimit()
		limit.MayStream = now >= p.attempts.retryAt && at >= p.shortcut.to && !p.state.isLacking && d.mayStream(now)
	}
}
