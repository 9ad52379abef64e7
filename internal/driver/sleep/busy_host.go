package sleep

import (
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
)

// A leader on a busy host omits heartbeats even before it sleeps, because each message there delays the others.

// AwaitsHost reports whether a busy host has not heard a follower's host since a heartbeat to it has failed. The
// pulses will show when it is back. Thousands of groups that each kept trying would leave no time for those that must elect.
func AwaitsHost(t *part.Turn, p *part.Follower) bool {
	if !t.Allowance.IsBusy || p.LastError() == "" {
		return false
	}
	link := t.Links().To(p.ID())
	return (link.ID != 0 || link.IsAbsent) && link.HeardAt < p.HeartbeatSentAt() && p.Contact() < p.HeartbeatSentAt()
}

// PulsesSufficeUntil returns until when a follower needs no heartbeat, because the pulses to its host show as much.
func (g *Group) PulsesSufficeUntil(t *part.Turn, p *part.Follower, awaitsHost bool) time.Duration {
	switch until := g.RestsUntil(p.ID()); {
	case awaitsHost:
		return max(until, p.HeartbeatSentAt()+t.ElectionTimeout())
	case t.Allowance.IsBusy && t.Settings().Lease == 0 && !p.IsHasty:
		return max(until, g.nextRareHeartbeat(t, p))
	default:
		return until
	}
}

// nextRareHeartbeat returns until when an idle leader omits heartbeats, because a sleeping one would send no pulse
// either, or 0. It does if the follower has the last news. Otherwise thousands of groups
// on their way to sleep take half of the host from those that have work.
func (g *Group) nextRareHeartbeat(t *part.Turn, p *part.Follower) time.Duration {
	links, interval := t.Links(), t.HeartbeatInterval()
	if g.leading.news.term == 0 || links.Period <= interval || p.IsRemoved() {
		return 0
	}
	if isInformed := isFit(t, p) && p.Answered() >= max(p.Asked(), g.leading.round+1); !isInformed || links.To(p.ID()).ID == 0 {
		return 0
	}
	return p.HeartbeatSentAt() - p.HeartbeatSentAt()%interval + links.Period
}

// AcksSufficeUntil returns for how long a follower's acknowledgements show what a heartbeat would. Heartbeats say more than
// that, and do not queue behind entries, so there are still several in each election timeout.
func AcksSufficeUntil(t *part.Turn, p *part.Follower) time.Duration {
	if !t.Allowance.IsBusy || t.Settings().Lease > 0 || p.Answered() < p.Asked() || p.LastError() != "" || p.IsRemoved() || p.HasOtherIncarnation() {
		return 0
	}
	return min(p.LastAck()+2*t.HeartbeatInterval(), p.HeartbeatSentAt()+t.ElectionTimeout()*9/20-t.HeartbeatInterval()+1)
}

// NextOffer returns when an idle leader makes its first offers, or core.Never if that has passed. It returns 0 if this node is
// no idle leader.
func (g *Group) NextOffer(t *part.Turn) time.Duration {
	switch l := &g.leading; {
	case l.news.term == 0:
		return 0
	case l.rests == nil:
		return l.since + idleIntervals*t.HeartbeatInterval()
	default:
		return core.Never
	}
}
