// Package pulse keeps the links between hosts, over which their idle groups sleep. Like package core it is a function
// of state, time and events.
//
// A pulse is a host heartbeat. A host sends numbered pulses to each peer, one at a time, and repeats each until it is
// answered. Such a series is a link. Pulses carry the notices of the sender's leaders, and answers those of the receiver's
// followers. So two hosts have a link in each direction.
//
// A link promises one thing: the last notice of each group arrives, after the earlier ones that arrive, or else both
// ends learn that the link has ended. It ends after an election timeout of silence. The receiver numbers its links and never uses
// a number twice, so neither a restart nor a late message brings one back.
package pulse

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Exchange is one host's end of all its links.
type Exchange struct {
	settings Settings
	out      []outbound // sorted by peer
	in       []inbound  // sorted by ID
	lastLink uint64
	lastCall uint64

	isStalled  bool
	alarm      time.Duration // what the last tick has returned
	graceUntil time.Duration // silence ends no link before
	effects    Effects
}

// Settings are those of the host.
type Settings struct {
	HeartbeatInterval, ElectionTimeout time.Duration
	MaxGroups                          int
}

// Period is the time between the pulses of a link without notices: a whole number of heartbeat intervals, and one with
// the default timeouts. Heartbeats are left out only while three periods stay below the election timeout. A link then
// outlasts the loss of a pulse, or a pause too short for [Exchange.Tick] to notice.
func (s Settings) Period() time.Duration {
	intervals := s.ElectionTimeout / 10 * 3 / s.HeartbeatInterval
	return min(max(intervals, 1), maxIntervals) * s.HeartbeatInterval
}

// maxIntervals lets a pulse reach a peer that has lost its disk while it listens for its groups. It does that for three of
// its own election timeouts, which may be as little as nine intervals of this host.
const maxIntervals = 6

// Effects are what the host must do. It first publishes [Exchange.Links], and then does the rest.
type Effects struct {
	Notices  []proto.RoutedNotice // for its replicas, in order
	Woken    []proto.GroupID      // these replicas must turn, because a link that they may sleep on has ended
	Returned []proto.NodeID       // leaders that sleep without these peers, or have passed them over, must send them heartbeats
	Lost     []proto.NodeID
	Calls    []Call // [Exchange.Answered] or [Exchange.Failed] must follow each, within an election timeout

	NeedsTick bool // the next one may be due before the last alarm
}

// Call is a pulse to send.
type Call struct {
	To proto.NodeID
	proto.Pulse
	serial uint64
}

// New returns an exchange without links. random must differ between the runs of a host.
func New(settings Settings, random uint64) *Exchange {
	return &Exchange{settings: settings, lastLink: random >> 1}
}

// TakeEffects returns the effects of all calls since the last one.
func (x *Exchange) TakeEffects() Effects {
	e := x.effects
	x.effects = Effects{}
	return e
}

// Links returns what the replicas may know.
func (x *Exchange) Links() *proto.Links {
	all := make([]proto.Link, 0, len(x.out)+len(x.in))
	for i := range x.out {
		all = append(all, x.out[i].Link)
	}
	for i := range x.in {
		all = append(all, x.in[i].Link)
	}
	return &proto.Links{Out: all[:len(x.out):len(x.out)], In: all[len(x.out):], Period: x.settings.Period()}
}

// Send queues a replica's notice. If its link has ended, the replica is woken to see that.
func (x *Exchange) Send(n proto.RoutedNotice) {
	if o := x.outboundTo(n.Peer); n.IsOfLeader && o != nil && o.ID == n.Link {
		o.mail.add(n.SleepNotice)
	} else if i := x.inboundFrom(n.Peer, n.Link); !n.IsOfLeader && i != nil {
		i.mail.add(n.SleepNotice)
	} else if n.Sleeps {
		x.effects.Woken = append(x.effects.Woken, n.Group)
	}
}

// Tick ends the silent links, sends the pulses that are due, and returns when the next tick is due. A host
// whose disk is stalled has no links.
func (x *Exchange) Tick(now time.Duration, isStalled bool) (alarm time.Duration) {
	s := x.settings
	if x.alarm > 0 && now >= x.alarm+s.Period() && now >= x.graceUntil+s.ElectionTimeout { // this process was paused, so pulses may be unread
		x.graceUntil = now + s.ElectionTimeout/2
	}
	x.isStalled, x.alarm = isStalled, nextMultiple(now, s.Period())
	x.tickInbound(now)
	for i := range x.out {
		x.tickOutbound(now, &x.out[i])
	}
	return x.alarm
}

// nextMultiple makes the pulses to all peers leave together, so that the process wakes once for them.
func nextMultiple(now, step time.Duration) time.Duration { return now - now%step + step }

// mustEnd reports whether a link is over, and otherwise makes sure that a tick comes in time to end it.
func (x *Exchange) mustEnd(now time.Duration, l proto.Link) bool {
	end := max(l.HeardAt+x.settings.ElectionTimeout, x.graceUntil)
	if x.isStalled || now >= end {
		return true
	}
	x.alarm = min(x.alarm, end)
	return false
}

func (x *Exchange) deliver(l proto.Link, isOfLeader bool, notices []proto.SleepNotice) {
	for _, n := range notices {
		x.effects.Notices = append(x.effects.Notices, proto.RoutedNotice{Peer: l.Peer, Link: l.ID, IsOfLeader: isOfLeader, SleepNotice: n})
	}
}

func (x *Exchange) wakeSleepers(m *mail) {
	x.effects.Woken = append(x.effects.Woken, proto.SortedKeys(m.sleepers)...)
}

// HasLeadersOn reports whether a leader of this host relies on the link to a peer.
func (x *Exchange) HasLeadersOn(peer proto.NodeID) bool {
	o := x.outboundTo(peer)
	return o != nil && len(o.mail.sleepers) > 0
}

// HasFollowersOn reports whether a follower of this host relies on a link from a peer.
func (x *Exchange) HasFollowersOn(peer proto.NodeID, link uint64) bool {
	i := x.inboundFrom(peer, link)
	return i != nil && len(i.mail.sleepers) > 0
}
