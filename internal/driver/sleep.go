package driver

import (
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// An idle group on hosts sleeps. The leader and a follower agree that the pulses of a link stand for their heartbeats,
// until the link ends or one of them says that it is awake. Each says so as soon as a heartbeat or its answer would differ
// from the last one.
//
// Sleep replaces timers, never evidence. A pulse only moves the time of the last contact. It answers no round, so it
// neither confirms a read nor renews a lease.

// sleep is what a driver knows about the sleep of its group.
type sleep struct {
	leading   leaderSleep
	following proto.RoutedNotice // the offer that this follower has agreed to; zero: none
	offers    uint64

	isAsleep  bool
	alarm     time.Duration // replaces the deadline of the core meanwhile
	rollCalls []rollCall
}

// NoticeReceived carries the notice of a peer.
type NoticeReceived proto.RoutedNotice

func (NoticeReceived) IsEvent() {}

// catchUpWithPulses begins a batch of steps. It does what the heartbeats since the last one would have done.
func (d *Driver) catchUpWithPulses(now time.Duration) {
	c, s := d.core, &d.sleep
	if s.following.Sleeps {
		if link := d.links().From(s.following.Link); link.ID != 0 {
			d.step(now, core.LeaderHeard{At: link.HeardAt})
		} else {
			d.step(now, core.LeaderHeard{At: now - c.ElectionTimeout()})
			d.wakeFollower()
		}
	}
	for i := range s.leading.peers {
		d.catchUpWithFollower(now, &s.leading.peers[i])
	}
	if isUnused := d.isUnused(); s.isAsleep || isUnused {
		d.survey.ledAt = now
		if isUnused {
			d.survey.dueAt = 0
		}
		d.updateBacklog(now)
		d.reads.delivery.update(now, c)
	}
}

// lastPulse returns when a sleeping follower has last heard its leader's host, or 0. Procedures ask before the driver has caught up.
func (d *Driver) lastPulse() time.Duration {
	return d.links().From(d.sleep.following.Link).HeardAt
}

func (d *Driver) handleNotice(now time.Duration, n proto.RoutedNotice) {
	if !n.IsOfLeader {
		d.handleFollowerNotice(now, n)
		return
	}
	if n.Link == d.sleep.following.Link {
		d.wakeFollower()
	}
	if !n.Sleeps {
		return
	}
	agrees := d.matchesOffer(n) && d.links().From(n.Link).ID != 0
	if agrees {
		d.wakeFollower()
		d.sleep.following = n
	}
	d.answerOffer(n, agrees)
}

// matchesOffer reports whether this node follows the sender of an offer, and has nothing to learn from it or to tell it.
func (d *Driver) matchesOffer(n proto.RoutedNotice) bool {
	c := d.core
	follows := c.Role() == proto.Follower && c.Term() == n.Term && c.Leader() == n.Peer && c.LeaderDisk() == n.LeaderDisk && !c.IsLeaderGone()
	isInformed := d.leaderCommit.isConfirmed && d.reconfiguration.announced == c.Configuration().Index
	return follows && isInformed && c.Settings().Incarnation == n.FollowerDisk && c.Log().Last() == n.Last && d.isAtRest()
}

// isAtRest reports whether the whole log is committed and applied, and this node has no trouble that heartbeats report.
func (d *Driver) isAtRest() bool {
	c, last := d.core, d.core.Log().Last()
	isDone := d.applied == last && c.Commit() == last && c.Log().Durable() == last && c.IsConfigurationFinal() && !c.Configuration().Restore.IsUnderWay()
	return isDone && d.penalty == noPenalty && !d.room.isFull && len(d.diverged) == 0 && c.Ending() == nil &&
		len(d.survey.foreign) == 0 && !d.survey.leaderSeesOther
}

func (d *Driver) answerOffer(n proto.RoutedNotice, sleeps bool) {
	answer := proto.SleepNotice{Group: n.Group, Term: n.Term, Offer: n.Offer, Sleeps: sleeps}
	d.work.Notices = append(d.work.Notices, proto.RoutedNotice{Peer: n.Peer, Link: n.Link, SleepNotice: answer})
}

func (d *Driver) wakeFollower() {
	if s := &d.sleep; s.following.Sleeps {
		d.answerOffer(s.following, false)
		s.following = proto.RoutedNotice{}
	}
}

// advanceSleep ends the agreements that the steps have outdated, and makes the offers that are due.
func (d *Driver) advanceSleep(now time.Duration) {
	s := &d.sleep
	if d.host.Links == nil {
		return
	}
	if s.following.Sleeps && !d.matchesOffer(s.following) {
		d.wakeFollower()
	}
	s.isAsleep = d.advanceLeaderSleep(now) || s.following.Sleeps
	d.finishRollCalls(now)
}

// endSleep tells the peers of a node that stops.
func (d *Driver) endSleep(err error) {
	d.wakeFollower()
	d.wakeLeader()
	for _, call := range d.sleep.rollCalls {
		d.endWait(call.Done, 0, err)
	}
	d.sleep.rollCalls = nil
}

// setSleepAlarm ends a batch of steps. It finds the next thing that a sleeper has to do by itself.
func (d *Driver) setSleepAlarm(now time.Duration) {
	c, s := d.core, &d.sleep
	if !s.isAsleep {
		return
	}
	s.alarm = core.Never
	consider := func(isNeeded bool, at time.Duration) {
		if isNeeded && at > now {
			s.alarm = min(s.alarm, at)
		}
	}
	consider(d.hasOwnWork(), now+c.HeartbeatInterval())
	consider(true, d.compaction.retryAt)
	consider(true, d.comparison.waitUntil)
	if c.Role() != proto.Leader {
		return
	}
	consider(d.addresses.moved, now+c.HeartbeatInterval())
	handoverAt, isOverdue := d.nextHandover(now)
	consider(true, handoverAt)
	consider(d.owesComparison(), max(d.nextComparison(), now+c.ElectionTimeout()))
	for _, r := range s.leading.peers {
		isPreferred := r.state == agreed && c.Configuration().IsVoter(r.id) && d.comparePreferences(r.id, c.ID()) < 0
		consider(isPreferred && isOverdue, now+c.ElectionTimeout()) // a late pulse has made it seem silent
		consider(d.settings.RemoveDeadAfter > 0 && r.state == leftOut, d.deadAt(d.follower(r.id)))
	}
}

// isUnused reports whether this replica only waits to be added or founded. It needs no timer either, and thousands
// may wait for their turn.
func (d *Driver) isUnused() bool {
	c := d.core
	return c.Term() == 0 && d.isHosted && c.IsNew() && !c.IsRemoved() && !d.holdsCalls && !d.hasOwnWork() && len(d.reads.batches) == 0
}

// hasOwnWork reports whether something is under way that the peers need not know of.
func (d *Driver) hasOwnWork() bool {
	c := d.core
	return c.IsWriting() || d.applying || d.compaction.writing || c.Incoming() != nil || d.reconfiguration.handover != nil ||
		c.HoldsVotes() || len(d.resolutions)+len(d.sleep.rollCalls) > 0
}

// noLinks is what a node without a host knows.
var noLinks proto.Links

func (d *Driver) links() *proto.Links {
	if d.host.Links == nil {
		return &noLinks
	}
	return d.host.Links
}
