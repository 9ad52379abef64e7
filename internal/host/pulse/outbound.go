package pulse

import (
	"cmp"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// outbound is the end of a link that sends the pulses, or asks for a link.
type outbound struct {
	proto.Link
	mail mail

	last       proto.Pulse
	isAnswered bool   // the next pulse has a new number
	hasMore    bool   // the last one could not take all notices
	call       uint64 // the serial of the one under way; 0: none
	isRefusing bool   // the last call has reached a peer that takes no pulses
	dueAt      time.Duration
	period     time.Duration // between its pulses without notices
}

func (x *Exchange) outboundTo(peer proto.NodeID) *outbound {
	if i, ok := slices.BinarySearchFunc(x.out, peer, func(o outbound, peer proto.NodeID) int { return cmp.Compare(o.Peer, peer) }); ok {
		return &x.out[i]
	}
	return nil
}

// SetPeers replaces the hosts that get pulses. They are sorted.
func (x *Exchange) SetPeers(peers []proto.NodeID) {
	next := make([]outbound, len(peers))
	for i, peer := range peers {
		next[i].Peer, next[i].period = peer, x.settings.Period()
	}
	for _, o := range x.out {
		if i, stays := slices.BinarySearch(peers, o.Peer); stays {
			next[i] = o
			continue
		}
		x.wakeSleepers(&o.mail)
		x.effects.Returned = append(x.effects.Returned, o.Peer) // nothing would report its return later
	}
	x.out = next
}

func (x *Exchange) tickOutbound(now time.Duration, o *outbound) {
	if o.ID != 0 && x.mustEnd(now, o.Link) {
		x.endOutbound(o)
		o.IsAbsent = true
	}
	x.alarm = min(x.alarm, nextMultiple(now, o.period))
	if o.call != 0 || x.isStalled {
		return
	}
	if now >= o.dueAt {
		x.call(now, o)
	}
	x.alarm = min(x.alarm, o.dueAt)
}

// call sends the next pulse, or repeats the last. Notices are followed by answers and mostly by further notices, so
// the pulse after them comes sooner.
func (x *Exchange) call(now time.Duration, o *outbound) {
	if o.isAnswered {
		o.last = proto.Pulse{Link: o.ID, Number: o.last.Number + 1}
		o.last.Notices, o.hasMore = o.mail.take()
	}
	x.lastCall++
	o.isAnswered, o.call, o.dueAt = false, x.lastCall, nextMultiple(now, o.period)
	if len(o.last.Notices) > 0 {
		o.dueAt = nextMultiple(now, x.settings.HeartbeatInterval)
	}
	x.effects.Calls = append(x.effects.Calls, Call{o.Peer, o.last, o.call})
}

// adaptPeriod makes the pulses frequent enough for a peer whose election timeout is shorter than this host's.
func (x *Exchange) adaptPeriod(now time.Duration, o *outbound, peerTimeout uint64) {
	s := x.settings
	if peerTimeout > 0 && peerTimeout < uint64(s.ElectionTimeout) {
		s.ElectionTimeout = time.Duration(peerTimeout)
	}
	if s.Period() < o.period {
		o.dueAt, x.effects.NeedsTick = min(o.dueAt, nextMultiple(now, s.Period())), true
	}
	o.period = s.Period()
}

func (x *Exchange) endOutbound(o *outbound) {
	x.wakeSleepers(&o.mail)
	x.effects.Lost = append(x.effects.Lost, o.Peer)
	o.EndedHeardAt = o.HeardAt
	o.ID, o.mail, o.last, o.isAnswered, o.hasMore = 0, mail{}, proto.Pulse{}, false, false
}

// endCall returns the link of a call, or nil if that has gone on without it.
func (x *Exchange) endCall(c Call) *outbound {
	o := x.outboundTo(c.To)
	if o == nil || o.call != c.serial {
		return nil
	}
	o.call = 0
	if x.isStalled || c.Link != o.ID {
		return nil
	}
	return o
}

// Answered handles the answer to a call.
func (x *Exchange) Answered(now time.Duration, c Call, a proto.PulseAnswer) {
	o := x.endCall(c)
	if o == nil {
		return
	}
	o.isRefusing = false
	switch {
	case o.ID == 0 && a.Link == 0:
		o.IsAbsent = true
		return
	case o.ID != 0 && a.Link != o.ID:
		x.endOutbound(o)
		x.call(now, o)
		return
	case o.ID == 0 || o.IsDraining && !a.IsDraining:
		x.effects.Returned = append(x.effects.Returned, o.Peer)
	}
	o.ID, o.HeardAt, o.isAnswered = a.Link, now, true
	o.IsAbsent, o.IsDraining, o.IsOneWay = false, a.IsDraining, a.IsOneWay
	x.adaptPeriod(now, o, a.Timeout)
	x.deliver(o.Link, false, a.Notices)
	if o.hasMore || a.HasMore || now >= o.dueAt {
		x.call(now, o)
	}
}

// Failed handles a call without an answer. isRefused says that the peer may well run, and takes no pulses. Its
// replicas then need heartbeats.
func (x *Exchange) Failed(now time.Duration, c Call, isRefused bool) {
	o := x.endCall(c)
	if o == nil {
		return
	}
	if o.ID == 0 {
		if isRefused && !o.isRefusing {
			x.effects.Returned = append(x.effects.Returned, o.Peer)
		}
		o.IsAbsent = !isRefused
	}
	o.isRefusing = o.ID == 0 && isRefused
	if now >= o.dueAt {
		x.call(now, o)
	}
}
