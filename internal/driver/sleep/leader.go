package sleep

import (
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// The leader's part in sleep. It stops sending heartbeats to each follower that agrees. Once those are a
// majority, it also leaves out the followers whose hosts are absent. It sleeps when it sends no heartbeats.

const (
	idleIntervals = 2 // heartbeat intervals without news before an offer

	// searchTimeouts is for how many election timeouts an idle leader tries the addresses of a follower, or sends heartbeats at
	// the usual rate to one that only refuses.
	searchTimeouts = 4
)

// View is what an idle leader knows.
type View struct {
	News
	Group         proto.GroupID
	Incarnation   uint64 // of the leader
	Round         uint64 // of heartbeats, the last that has begun
	IsNewsWhole   bool   // its heartbeats say all that there is to say about the configuration
	Configuration proto.Configuration
	Links         *proto.Links

	HeartbeatInterval, ElectionTimeout time.Duration
}

// News is what distinguishes the heartbeats of an idle leader.
type News struct {
	Term      proto.Term
	Last      proto.Index
	Reports   [3]uint64 // about the members
	ReadRound uint64
}

// Peer is a follower, as its leader sees it.
type Peer struct {
	ID          proto.NodeID
	Incarnation uint64
	IsRemoved   bool

	IsFit     bool // it has the whole log, and no trouble
	IsFailing bool // the last message to it has failed
	AwaitsAck bool
	IsFed     bool // it gets a snapshot

	Asked, Answered          uint64 // rounds of heartbeats
	HeartbeatSentAt, Contact time.Duration

	HasOneAddress, MayHaveMoved bool
}

// leading is zero unless this node leads and is idle.
type leading struct {
	news  News
	group proto.GroupID
	since time.Duration
	round uint64 // the last one that had begun by then
	rests []rest // empty until idleIntervals have passed
}

// rest is how an idle leader treats one follower.
type rest struct {
	id    proto.NodeID
	state restState
	since time.Duration // when it got that state
	round uint64        // it must answer a later one before an offer
	until time.Duration // nothing is sent to it before

	link, offer uint64 // while offered or agreed
}

type restState uint8

const (
	awake   restState = iota
	offered           // and still gets heartbeats
	agreed
	leftOut // until its host returns, or it sends a request
)

func (g *Group) restOf(id proto.NodeID) *rest {
	for i := range g.leading.rests {
		if r := &g.leading.rests[i]; r.id == id {
			return r
		}
	}
	return nil
}

func (g *Group) stateOf(id proto.NodeID) restState {
	if r := g.restOf(id); r != nil {
		return r.state
	}
	return awake
}

// HasAgreed reports whether a follower sleeps.
func (g *Group) HasAgreed(id proto.NodeID) bool { return g.stateOf(id) == agreed }

// IsLeftOut reports whether a follower gets no heartbeats, because its host is absent.
func (g *Group) IsLeftOut(id proto.NodeID) bool { return g.stateOf(id) == leftOut }

// RestsUntil returns until when nothing is sent to a follower, or 0.
func (g *Group) RestsUntil(id proto.NodeID) time.Duration {
	if r := g.restOf(id); r != nil {
		return r.until
	}
	return 0
}

// Lead makes the offers that are due, and reports whether the leader sleeps.
func (g *Group) Lead(now time.Duration, v *View, peers []Peer) (isAsleep bool) {
	l := &g.leading
	if v.News != l.news {
		g.WakeLeader()
		*l = leading{news: v.News, group: v.Group, since: now, round: v.Round}
	}
	if now < l.since+idleIntervals*v.HeartbeatInterval || !v.IsNewsWhole {
		return false
	}
	isFirst := l.rests == nil
	for i := range peers {
		p := &peers[i]
		if isFirst && !p.IsRemoved {
			l.rests = append(l.rests, rest{id: p.ID, since: l.since, round: l.round})
		}
		if r := g.restOf(p.ID); r != nil {
			g.advanceOffer(now, v, p, r)
		}
	}
	hasMajority := v.Configuration.QuorumValue(func(id proto.NodeID) uint64 {
		r := g.restOf(id)
		return proto.BoolToUint(r == nil || r.state == agreed) // the leader has none
	}) == 1
	isAsleep = true
	for i := range peers {
		r := g.restOf(peers[i].ID)
		if r != nil {
			g.advanceLeavingOut(now, v, &peers[i], r, hasMajority)
		}
		isAsleep = isAsleep && r != nil && r.until == core.Never
	}
	return isAsleep
}

// advanceOffer offers sleep to a follower that has the whole log, and has answered a heartbeat with the last news.
func (g *Group) advanceOffer(now time.Duration, v *View, p *Peer, r *rest) {
	switch link := v.Links.To(r.id); {
	case r.state == awake && p.IsFit && p.Answered > r.round && !p.AwaitsAck && link.ID != 0:
		g.offers++
		r.state, r.since, r.link, r.offer = offered, now, link.ID, g.offers
		g.notify(r, proto.SleepNotice{Sleeps: true, Last: v.Last, LeaderIncarnation: v.Incarnation, FollowerIncarnation: p.Incarnation})
	case r.state == offered && now >= r.since+searchTimeouts*v.ElectionTimeout: // no replica was there to answer
		g.resumeHeartbeats(now, v.Round, r)
	case r.state == agreed && !p.IsFit:
		g.resumeHeartbeats(now, v.Round, r)
	}
}

// advanceLeavingOut decides which followers get no heartbeats. One whose host answers for it with refusals has no timer
// to keep quiet, and gets one heartbeat per election timeout. So does an absent one that may be at either of two addresses.
func (g *Group) advanceLeavingOut(now time.Duration, v *View, p *Peer, r *rest, hasMajority bool) {
	link := v.Links.To(r.id)
	hasSearched := now >= r.since+searchTimeouts*v.ElectionTimeout
	isSilent := p.IsFailing || now >= p.Contact+v.ElectionTimeout/2
	mayRest := hasMajority && r.state == awake && isSilent && !p.IsFed
	switch {
	case r.state == leftOut && !hasMajority:
		g.resumeHeartbeats(now, v.Round, r)
	case mayRest && link.IsAbsent && (hasSearched && !p.MayHaveMoved || p.HasOneAddress):
		r.state = leftOut
	}
	switch {
	case r.state >= agreed:
		r.until = core.Never
	case mayRest && hasSearched && (link.ID != 0 || link.IsAbsent) && p.IsFailing && p.Contact <= r.since:
		r.until = p.HeartbeatSentAt + v.ElectionTimeout
	default:
		r.until = 0
	}
}

// NextRareHeartbeat returns until when an idle leader on a busy host omits heartbeats, because a sleeping one would send no pulse
// either, or 0. It does if the follower has the last news. Otherwise thousands of groups
// on their way to sleep take half of the host from those that have work.
func (g *Group) NextRareHeartbeat(p Peer, links *proto.Links, interval time.Duration) time.Duration {
	if g.leading.news.Term == 0 || links.Period <= interval || p.IsRemoved {
		return 0
	}
	isInformed := p.IsFit && p.Answered >= max(p.Asked, g.leading.round+1)
	if !isInformed || links.To(p.ID).ID == 0 {
		return 0
	}
	return p.HeartbeatSentAt - p.HeartbeatSentAt%interval + links.Period
}

// NextOffer returns when an idle leader makes its first offers, or core.Never if that has passed. It returns 0 if this node is
// no idle leader.
func (g *Group) NextOffer(interval time.Duration) time.Duration {
	switch l := &g.leading; {
	case l.news.Term == 0:
		return 0
	case l.rests == nil:
		return l.since + idleIntervals*interval
	default:
		return core.Never
	}
}

// Pulses is what the link to a follower's host has shown in place of heartbeats.
type Pulses struct {
	HasAgreed  bool          // so the answers count as contact
	HeardAt    time.Duration // the last answer
	HasEnded   bool          // the link has; a restart does that sooner than silence
	WasUnasked bool          // the follower was left out although its host is there, so its silence proves nothing
}

// CatchUp follows the link to one follower. round is that of View.
func (g *Group) CatchUp(now time.Duration, round uint64, id proto.NodeID, links *proto.Links) Pulses {
	r := g.restOf(id)
	if r == nil {
		return Pulses{}
	}
	switch link := links.To(id); {
	case r.state == offered && link.ID != r.link:
		g.resumeHeartbeats(now, round, r)
	case r.state == agreed && link.ID == r.link:
		return Pulses{HasAgreed: true, HeardAt: link.HeardAt}
	case r.state == agreed:
		g.resumeHeartbeats(now, round, r)
		if link.Peer != "" {
			r.state, r.until = leftOut, core.Never
		}
		return Pulses{HasAgreed: true, HeardAt: link.EndedHeardAt, HasEnded: true}
	case r.state == leftOut && !link.IsAbsent:
		return Pulses{WasUnasked: true}
	}
	return Pulses{}
}

// HandleAnswer handles a follower's notice, and reports whether that follower has woken.
func (g *Group) HandleAnswer(now time.Duration, round uint64, n proto.RoutedNotice) (hasWoken bool) {
	switch r := g.restOf(n.Peer); {
	case r == nil || r.link != n.Link || r.offer != n.Offer || n.Term != g.leading.news.Term:
	case n.Sleeps:
		r.state = agreed
	default:
		hasWoken = r.state == agreed
		g.resumeHeartbeats(now, round, r)
	}
	return hasWoken
}

// Resume resumes the heartbeats to a follower that shows that it runs, or that it misses its leader.
func (g *Group) Resume(now time.Duration, round uint64, id proto.NodeID) {
	if r := g.restOf(id); r != nil {
		g.resumeHeartbeats(now, round, r)
	}
}

// ResumeReturned resumes the heartbeats to a follower whose host has returned, unless it has got an offer since.
func (g *Group) ResumeReturned(now time.Duration, round uint64, id proto.NodeID) {
	if r := g.restOf(id); r != nil && r.link == 0 {
		g.resumeHeartbeats(now, round, r)
	}
}

// resumeHeartbeats withdraws the offer to a follower, which gets heartbeats again.
func (g *Group) resumeHeartbeats(now time.Duration, round uint64, r *rest) {
	if r.link != 0 {
		g.notify(r, proto.SleepNotice{})
	}
	*r = rest{id: r.id, since: now, round: round}
}

func (g *Group) notify(r *rest, n proto.SleepNotice) {
	n.Group, n.Term, n.Offer = g.leading.group, g.leading.news.Term, r.offer
	g.notices = append(g.notices, proto.RoutedNotice{Peer: r.id, Link: r.link, IsOfLeader: true, SleepNotice: n})
}

// WakeLeader withdraws all offers, because this node is not an idle leader any more.
func (g *Group) WakeLeader() {
	if g.leading.news.Term == 0 {
		return
	}
	for i := range g.leading.rests {
		g.resumeHeartbeats(0, 0, &g.leading.rests[i])
	}
	g.leading = leading{}
}
