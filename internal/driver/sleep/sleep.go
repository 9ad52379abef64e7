// Package sleep lets an idle group on hosts sleep. The leader and a follower agree that the pulses of a link stand for their heartbeats,
// until the link ends or one of them says that it is awake. Each says so as soon as a heartbeat or its answer would differ
// from the last one.
//
// A pulse only moves the time of the last contact. It answers no round of heartbeats, so it neither confirms a read nor
// renews a lease. A mistake here can therefore delay an election, but cannot cause a stale read.
package sleep

import (
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Group is what a replica knows about the sleep of its group. The zero value is awake.
type Group struct {
	leading   leading
	following proto.RoutedNotice // the offer that this follower has agreed to; zero: none
	offers    uint64
	notices   []proto.RoutedNotice
	rollCalls []rollCall
}

// TakeNotices returns what is to be sent to the peers, in order.
func (g *Group) TakeNotices() (notices []proto.RoutedNotice) {
	notices, g.notices = g.notices, nil
	return notices
}

// Agreement returns the offer that this follower has agreed to. Its Sleeps is false if there is none.
func (g *Group) Agreement() proto.RoutedNotice { return g.following }

// HandleOffer handles a leader's notice. isTrue says that this node follows it, and has nothing to learn or to tell.
func (g *Group) HandleOffer(n proto.RoutedNotice, isTrue bool, links *proto.Links) {
	if n.Link == g.following.Link {
		g.WakeFollower()
	}
	if !n.Sleeps {
		return
	}
	agrees := isTrue && links.From(n.Link).ID != 0
	if agrees {
		g.WakeFollower()
		g.following = n
	}
	g.answer(n, agrees)
}

// WakeFollower ends this follower's agreement, if there is one.
func (g *Group) WakeFollower() {
	if g.following.Sleeps {
		g.answer(g.following, false)
		g.following = proto.RoutedNotice{}
	}
}

func (g *Group) answer(n proto.RoutedNotice, sleeps bool) {
	answer := proto.SleepNotice{Group: n.Group, Term: n.Term, Offer: n.Offer, Sleeps: sleeps}
	g.notices = append(g.notices, proto.RoutedNotice{Peer: n.Peer, Link: n.Link, SleepNotice: answer})
}

// NoticeReceived carries the notice of a peer.
type NoticeReceived proto.RoutedNotice

func (NoticeReceived) IsEvent() {}

// IsOfLeader reports whether this node follows the sender of an offer, and has the same log.
func IsOfLeader(t *part.Turn, n proto.RoutedNotice) bool {
	follows := t.Role() == proto.Follower && t.Term() == n.Term && t.Leader() == n.Peer && t.LeaderIncarnation() == n.LeaderIncarnation && !t.IsLeaderGone()
	return follows && t.Settings().Incarnation == n.FollowerIncarnation && t.Log().Last() == n.Last
}

// LastPulse returns when a sleeping follower has last heard its leader's host, or 0.
func (g *Group) LastPulse(t *part.Turn) time.Duration {
	return t.Links().From(g.following.Link).HeardAt
}

// LeaderHeard returns what the pulses have shown a sleeping follower in place of heartbeats. One whose link has ended wakes.
func (g *Group) LeaderHeard(t *part.Turn) core.LeaderHeard {
	if link := t.Links().From(g.following.Link); link.ID != 0 {
		return core.LeaderHeard{At: link.HeardAt}
	}
	g.WakeFollower()
	return core.LeaderHeard{At: t.Now - t.ElectionTimeout()}
}

// Stop ends all agreements and waits.
func (g *Group) Stop(t *part.Turn, err error) {
	g.WakeFollower()
	g.WakeLeader()
	for _, call := range g.rollCalls {
		t.End(call.Done, 0, err)
	}
	g.rollCalls = nil
}
