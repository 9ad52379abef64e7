package sleep

import (
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// The leader's part in sleep. It stops sending heartbeats to each follower that agrees. Once those are a
// majority, it also leaves out the followers whose hosts are absent. It sleeps when it sends no heartbeats.

const (
	idleIntervals = 2 // heartbeat intervals without news before an offer

	// patientTimeouts is for how many election timeouts an idle leader awaits the answer to an offer, or sends heartbeats at
	// the usual rate to a follower that only refuses.
	patientTimeouts = 4
)

// news is what distinguishes the heartbeats of an idle leader.
type news struct {
	term      proto.Term
	last      proto.Index
	support   Support
	readRound uint64
}

// Support is what its heartbeats say about the members.
type Support struct {
	Kind, Version uint64
	IsKnown       bool // otherwise they do not say all that there is to say about the configuration
}

// isFit reports whether a follower has the whole log, and no trouble.
func isFit(t *part.Turn, p *part.Follower) bool {
	return p.Match() == t.Log().Last() && p.LastError() == "" && !p.HasOtherIncarnation() && p.Handicap == fitness.None && !p.IsFull && !p.MayHaveRestarted
}

// leading is zero unless this node leads and is idle.
type leading struct {
	news  news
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
func (g *Group) Lead(t *part.Turn, support Support) (isAsleep bool) {
	l := &g.leading
	if present := (news{t.Term(), t.Log().Last(), support, t.ReadRound()}); present != l.news {
		g.WakeLeader()
		*l = leading{news: present, group: t.Settings().Group, since: t.Now, round: t.Round()}
	}
	if t.Now < l.since+idleIntervals*t.HeartbeatInterval() || !support.IsKnown {
		return false
	}
	isFirst := l.rests == nil
	for _, p := range t.Followers {
		if isFirst && !p.IsRemoved() {
			l.rests = append(l.rests, rest{id: p.ID(), since: l.since, round: l.round})
		}
		if r := g.restOf(p.ID()); r != nil {
			g.advanceOffer(t, p, r)
		}
	}
	hasMajority := t.Configuration().QuorumValue(func(id proto.NodeID) uint64 {
		r := g.restOf(id)
		return proto.BoolToUint(r == nil || r.state == agreed) // the leader has none
	}) == 1
	isAsleep = true
	for _, p := range t.Followers {
		r := g.restOf(p.ID())
		if r != nil {
			g.advanceLeavingOut(t, p, r, hasMajority)
		}
		isAsleep = isAsleep && r != nil && r.until == core.Never
	}
	return isAsleep
}

// advanceOffer offers sleep to a follower that has the whole log, and has answered a heartbeat with the last news.
func (g *Group) advanceOffer(t *part.Turn, p *part.Follower, r *rest) {
	switch link := t.Links().To(r.id); {
	case r.state == awake && isFit(t, p) && p.Answered() > r.round && !p.AwaitsAck() && link.ID != 0:
		g.offers++
		r.state, r.since, r.link, r.offer = offered, t.Now, link.ID, g.offers
		g.notify(r, proto.SleepNotice{Sleeps: true, Last: t.Log().Last(), LeaderIncarnation: t.Settings().Incarnation, FollowerIncarnation: p.Incarnation()})
	case r.state == offered && t.Now >= r.since+patientTimeouts*t.ElectionTimeout(): // no replica was there to answer
		g.resumeHeartbeats(t.Now, t.Round(), r)
	case r.state == agreed && !isFit(t, p):
		g.resumeHeartbeats(t.Now, t.Round(), r)
	}
}

// advanceLeavingOut decides which followers get no heartbeats. One whose host answers for it with refusals has no timer
// to keep quiet, and gets one heartbeat per election timeout.
func (g *Group) advanceLeavingOut(t *part.Turn, p *part.Follower, r *rest, hasMajority bool) {
	link, isFailing := t.Links().To(r.id), p.LastError() != ""
	hasWaited := t.Now >= r.since+patientTimeouts*t.ElectionTimeout()
	isSilent := isFailing || t.Now >= p.Contact()+t.ElectionTimeout()/2
	mayRest := hasMajority && r.state == awake && isSilent && p.Transfer() == nil
	switch {
	case r.state == leftOut && !hasMajority:
		g.resumeHeartbeats(t.Now, t.Round(), r)
	case mayRest && link.IsAbsent:
		r.state = leftOut
	}
	switch {
	case r.state >= agreed:
		r.until = core.Never
	case mayRest && hasWaited && link.ID != 0 && isFailing && p.Contact() <= r.since:
		r.until = p.HeartbeatSentAt() + t.ElectionTimeout()
	default:
		r.until = 0
	}
}

// Pulses is what the link to a follower's host has shown in place of heartbeats.
type Pulses struct {
	HasAgreed  bool          // so the answers count as contact
	HeardAt    time.Duration // the last answer
	HasEnded   bool          // the link has; a restart does that sooner than silence
	WasUnasked bool          // the follower was left out although its host is there, so its silence proves nothing
}

// CatchUp follows the link to one follower.
func (g *Group) CatchUp(t *part.Turn, id proto.NodeID) Pulses {
	r := g.restOf(id)
	if r == nil {
		return Pulses{}
	}
	switch link := t.Links().To(id); {
	case r.state == offered && link.ID != r.link:
		g.resumeHeartbeats(t.Now, t.Round(), r)
	case r.state == agreed && link.ID == r.link:
		return Pulses{HasAgreed: true, HeardAt: link.HeardAt}
	case r.state == agreed:
		g.resumeHeartbeats(t.Now, t.Round(), r)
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
func (g *Group) HandleAnswer(t *part.Turn, n proto.RoutedNotice) (hasWoken bool) {
	switch r := g.restOf(n.Peer); {
	case r == nil || r.link != n.Link || r.offer != n.Offer || n.Term != g.leading.news.term:
	case n.Sleeps:
		r.state = agreed
	default:
		hasWoken = r.state == agreed
		g.resumeHeartbeats(t.Now, t.Round(), r)
	}
	return hasWoken
}

// Resume resumes the heartbeats to a follower that shows that it runs, or that it misses its leader.
func (g *Group) Resume(t *part.Turn, id proto.NodeID) {
	if r := g.restOf(id); r != nil {
		g.resumeHeartbeats(t.Now, t.Round(), r)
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
	n.Group, n.Term, n.Offer = g.leading.group, g.leading.news.term, r.offer
	g.notices = append(g.notices, proto.RoutedNotice{Peer: r.id, Link: r.link, IsOfLeader: true, SleepNotice: n})
}

// WakeLeader withdraws all offers, because this node is not an idle leader any more.
func (g *Group) WakeLeader() {
	if g.leading.news.term == 0 {
		return
	}
	for i := range g.leading.rests {
		g.resumeHeartbeats(0, 0, &g.leading.rests[i])
	}
	g.leading = leading{}
}
