package pulse

import (
	"cmp"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// inbound is the end of a link that answers. A peer that has restarted has two for a moment.
type inbound struct {
	proto.Link
	mail mail

	number  uint64            // of the last pulse
	answer  proto.PulseAnswer // to that pulse, which may come again
	unasked uint64
	askedAt time.Duration // since when the peer has asked for links, and has used none
}

const (
	maxInbound = 4096 // further peers get no link, and their groups stay awake
	maxCalling = 256  // sleepers of all peers that send heartbeats to a host at a time, when that has returned
)

func (x *Exchange) inboundFrom(peer proto.NodeID, id uint64) *inbound {
	if i, ok := slices.BinarySearchFunc(x.in, id, func(i inbound, id uint64) int { return cmp.Compare(i.ID, id) }); ok && x.in[i].Peer == peer {
		return &x.in[i]
	}
	return nil
}

// Receive answers a pulse. The caller adds whether the host is draining.
func (x *Exchange) Receive(now time.Duration, from proto.NodeID, p proto.Pulse) proto.PulseAnswer {
	if p.Link == 0 && !x.isStalled && len(x.in) < maxInbound {
		x.lastLink++
		p.Link = x.lastLink
		x.in = append(x.in, inbound{Peer: from, ID: p.Link, askedAt: x.askingSince(now, from)})
	}
	i := x.inboundFrom(from, p.Link)
	if i == nil || p.Number != i.number && p.Number != i.number+1 {
		return proto.PulseAnswer{}
	}
	i.HeardAt, i.unasked = now, p.Unasked
	if p.Number == 0 && now >= i.askedAt+x.settings.ElectionTimeout { // no answer reaches it in time, so it is as good as absent
		i.unasked = 0
	}
	if p.Number > i.number {
		i.number = p.Number
		i.answer.Notices, i.answer.HasMore = i.mail.take()
		x.deliver(i.Link, true, p.Notices)
	}
	i.answer.Link, i.answer.Window = i.ID, uint64(max(1, maxCalling/len(x.in)))
	i.answer.Timeout = uint64(x.settings.ElectionTimeout)
	if p.Number == 0 { // the other peers may not have asked for their links yet
		i.answer.Window = 1
	}
	return i.answer
}

// askingSince returns when a peer has asked for its last link, if it has not used that. Otherwise it returns now.
func (x *Exchange) askingSince(now time.Duration, peer proto.NodeID) time.Duration {
	for _, i := range slices.Backward(x.in) {
		if i.Peer != peer {
			continue
		}
		if i.number == 0 {
			return i.askedAt
		}
		break
	}
	return now
}

// noticesPerGroup bounds the notices on all inbound links together. A follower answers every offer, even that of a stranger,
// but only the few hosts that have led its group lately have a reason to make one.
const noticesPerGroup = 4

// tickInbound ends the silent links, and the newest of those whose notices exceed the bound.
func (x *Exchange) tickInbound(now time.Duration) {
	held := 0
	x.in = slices.DeleteFunc(x.in, func(i inbound) bool {
		notices := len(i.mail.order) + len(i.answer.Notices)
		ends := (held+notices)/noticesPerGroup > max(x.settings.MaxGroups, proto.MaxNotices) || x.mustEnd(now, i.Link)
		if ends {
			x.wakeSleepers(&i.mail)
		} else {
			held += notices
		}
		return ends
	})
}

// Unasked returns the peers that have replicas which may not have sent this host a heartbeat yet.
func (x *Exchange) Unasked() (peers []proto.NodeID) {
	for i := range x.in {
		if x.in[i].unasked > 0 && !slices.Contains(peers, x.in[i].Peer) {
			peers = append(peers, x.in[i].Peer)
		}
	}
	return peers
}
