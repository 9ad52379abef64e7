package driver

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// The leader's part in sleep. It stops calling each follower that agrees. Once those are a majority, it also leaves out
// the followers whose hosts are absent. It sleeps when it calls nobody.

const (
	idleIntervals = 2 // heartbeat intervals without news before an offer

	// searchTimeouts is for how many election timeouts an idle leader tries the addresses of a follower, or calls one at
	// the usual rate that only refuses.
	searchTimeouts = 4
)

// leaderSleep is zero unless this node leads and is idle.
type leaderSleep struct {
	news  leaderNews
	since time.Duration
	round uint64         // the last one that had begun by then
	peers []followerRest // empty until idleIntervals have passed
}

// leaderNews is what distinguishes the heartbeats of an idle leader.
type leaderNews struct {
	term      proto.Term
	last      proto.Index
	supported supportReport
	readRound uint64
}

// followerRest is how an idle leader treats one follower.
type followerRest struct {
	id    proto.NodeID
	state restState
	since time.Duration // when it got that state
	round uint64        // it must answer a later one before an offer

	link, offer uint64 // while offered or agreed
}

type restState uint8

const (
	called  restState = iota
	offered           // and still called
	agreed
	leftOut // until its host returns, or it calls
)

// isIdleLeader reports whether this node leads, and nothing waits for its followers.
func (d *Driver) isIdleLeader() bool {
	c, r, k := d.core, &d.reconfiguration, &d.reconciler
	return c.Role() == proto.Leader && d.isAtRest() && c.Handover() == nil && c.Departure() == 0 && r.postponed == nil && d.restore == nil && !d.admission.isBlocked &&
		len(d.reads.batches)+len(r.queued)+len(r.diskQueries)+len(r.observations)+len(k.catchUps)+len(k.searches)+len(k.waits) == 0 &&
		!slices.ContainsFunc(d.followers, func(p *follower) bool { return p.IsReading() })
}

// advanceLeaderSleep reports whether this node sleeps as a leader.
func (d *Driver) advanceLeaderSleep(now time.Duration) (isAsleep bool) {
	c, s := d.core, &d.sleep.leading
	if !d.isIdleLeader() {
		d.wakeLeader()
		return false
	}
	if news := (leaderNews{c.Term(), c.Log().Last(), d.supported, c.ReadRound()}); news != s.news {
		d.wakeLeader()
		s.news, s.since, s.round, d.newsRound = news, now, c.Round(), c.Round()+1
	}
	if now < s.since+idleIntervals*c.HeartbeatInterval() || d.supported.configuration != c.Configuration().Index {
		return false
	}
	if s.peers == nil {
		for _, p := range d.followers {
			if !p.IsRemoved() {
				s.peers = append(s.peers, followerRest{id: p.ID(), since: s.since, round: s.round})
			}
		}
	}
	for i := range s.peers {
		d.advanceOffer(now, &s.peers[i])
	}
	hasMajority := d.quorumValue(1, func(p *follower) uint64 { return proto.BoolToUint(s.stateOf(p.ID()) == agreed) }) == 1
	for i := range s.peers {
		d.advanceLeavingOut(now, &s.peers[i], hasMajority)
	}
	return !slices.ContainsFunc(d.followers, func(p *follower) bool { return p.restsUntil != core.Never })
}

func (s *leaderSleep) restOf(id proto.NodeID) *followerRest {
	if i := slices.IndexFunc(s.peers, func(r followerRest) bool { return r.id == id }); i >= 0 {
		return &s.peers[i]
	}
	return nil
}

func (s *leaderSleep) stateOf(id proto.NodeID) restState {
	if r := s.restOf(id); r != nil {
		return r.state
	}
	return called
}

func (d *Driver) isFitToSleep(p *follower) bool {
	c := d.core
	return p.Match() == c.Log().Last() && p.LastError() == "" && !p.HasOtherDisk() && p.penalty == noPenalty && !p.isFull && !p.mayHaveRestarted
}

// nextRareCall returns until when an idle leader omits heartbeats, because a sleeping one would send no pulse either, or 0. It
// does if the follower has the last news, or its host has just stopped answering. Otherwise thousands of groups on their way to sleep
// take half of a busy host from those that have work.
func (d *Driver) nextRareCall(p *follower) time.Duration {
	c := d.core
	interval, links := c.HeartbeatInterval(), d.links()
	if d.newsRound == 0 || !d.allowance.IsBusy || c.Settings().Lease > 0 || links.Period <= interval || p.IsRemoved() || p.isHasty {
		return 0
	}
	link := links.To(p.ID())
	isInformed := d.isFitToSleep(p) && p.Answered() >= max(p.Asked(), d.newsRound)
	isDown := p.LastError() != "" && link.HeardAt < p.CalledAt()
	if link.ID == 0 || !isInformed && !isDown {
		return 0
	}
	return p.CalledAt() - p.CalledAt()%interval + links.Period
}

// advanceOffer offers sleep to a follower that has the whole log, and has answered a heartbeat with the last news.
func (d *Driver) advanceOffer(now time.Duration, r *followerRest) {
	c, p := d.core, d.follower(r.id)
	isFit := d.isFitToSleep(p)
	switch link := d.links().To(r.id); {
	case r.state == called && isFit && p.Answered() > r.round && !p.AwaitsAck() && link.ID != 0:
		d.sleep.offers++
		r.state, r.since, r.link, r.offer = offered, now, link.ID, d.sleep.offers
		d.notifyFollower(r, proto.SleepNotice{Sleeps: true, Last: p.Match(), LeaderDisk: c.Settings().Incarnation, FollowerDisk: p.Disk()})
	case r.state == offered && now >= r.since+searchTimeouts*c.ElectionTimeout(): // no replica was there to answer
		d.callAgain(now, r)
	case r.state == agreed && !isFit:
		d.callAgain(now, r)
	}
}

// advanceLeavingOut decides which followers are not called. One whose host answers for it with refusals has no timer
// to keep quiet, and is called once in an election timeout. So is an absent one that may be at either of two addresses.
func (d *Driver) advanceLeavingOut(now time.Duration, r *followerRest, hasMajority bool) {
	c, p, link := d.core, d.follower(r.id), d.links().To(r.id)
	hasSearched := now >= r.since+searchTimeouts*c.ElectionTimeout()
	isSilent := p.LastError() != "" || now >= p.Contact()+c.ElectionTimeout()/2
	mayRest := hasMajority && r.state == called && isSilent && p.Transfer() == nil
	switch {
	case r.state == leftOut && !hasMajority:
		d.callAgain(now, r)
	case mayRest && link.IsAbsent && (hasSearched && !d.addresses.mayHaveMoved(r.id) || d.addresses.isOnlyOneKnown(r.id)):
		r.state = leftOut
	}
	if r.state == leftOut {
		d.addresses.endSearch(r.id)
	}
	switch {
	case r.state >= agreed:
		p.restsUntil = core.Never
	case mayRest && hasSearched && (link.ID != 0 || link.IsAbsent) && p.LastError() != "" && p.Contact() <= r.since:
		p.restsUntil = p.CalledAt() + c.ElectionTimeout()
	default:
		p.restsUntil = 0
	}
}

// catchUpWithFollower counts the answers to pulses as contact with a follower that has agreed.
func (d *Driver) catchUpWithFollower(now time.Duration, r *followerRest) {
	c, p, link := d.core, d.follower(r.id), d.links().To(r.id)
	switch {
	case r.state == offered && link.ID != r.link:
		d.callAgain(now, r)
	case r.state == agreed && link.ID == r.link:
		d.step(now, core.FollowerHeard{ID: r.id, At: link.HeardAt})
		p.slack = d.links().Period
		if now >= link.HeardAt+c.ElectionTimeout() { // a link outlasts such silence only if this process was paused
			d.awakeSince = now
		}
	case r.state == agreed: // a restart ends a link sooner than silence does
		d.step(now, core.FollowerHeard{ID: r.id, At: max(link.EndedHeardAt, now-c.ElectionTimeout())})
		p.mayHaveRestarted = true
		if d.callAgain(now, r); link.Peer != "" {
			r.state, p.restsUntil = leftOut, core.Never
		}
	case r.state == leftOut && !link.IsAbsent: // its silence proves nothing, because it was not asked
		d.awakeSince = now
	}
}

func (d *Driver) handleFollowerNotice(now time.Duration, n proto.RoutedNotice) {
	s := &d.sleep.leading
	switch r := s.restOf(n.Peer); {
	case r == nil || r.link != n.Link || r.offer != n.Offer || n.Term != s.news.term:
	case n.Sleeps:
		r.state = agreed
	default:
		d.hasNewState = d.hasNewState || r.state == agreed
		d.callAgain(now, r)
	}
}

// noteCandidate has a follower called that shows by a request for votes that it runs, or that it misses its leader.
func (d *Driver) noteCandidate(now time.Duration, id proto.NodeID) {
	if r := d.sleep.leading.restOf(id); r != nil {
		d.callAgain(now, r)
	}
}

// callAgain withdraws the offer to a follower, which gets heartbeats again.
func (d *Driver) callAgain(now time.Duration, r *followerRest) {
	c := d.core
	if r.link != 0 {
		d.notifyFollower(r, proto.SleepNotice{})
	}
	if p := d.follower(r.id); p != nil {
		p.restsUntil = 0
	}
	*r = followerRest{id: r.id, since: now, round: c.Round()}
}

func (d *Driver) notifyFollower(r *followerRest, n proto.SleepNotice) {
	n.Group, n.Term, n.Offer = d.core.Settings().Group, d.sleep.leading.news.term, r.offer
	d.work.Notices = append(d.work.Notices, proto.RoutedNotice{Peer: r.id, Link: r.link, IsOfLeader: true, SleepNotice: n})
}

func (d *Driver) wakeLeader() {
	s := &d.sleep.leading
	for i := range s.peers {
		d.callAgain(0, &s.peers[i])
	}
	if s.news.term != 0 {
		*s, d.newsRound = leaderSleep{}, 0
	}
}
