package driver

import (
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// When a host returns, its peers have each of their replicas make sure that its group sends it a heartbeat.
// They ask only a few at a time, and so bound the rate at which a host without its disk gets its replicas back.

// PeerReturned waits until the group's leader has dealt with a host that has returned.
type PeerReturned struct {
	Peer proto.NodeID
	At   time.Duration
	Done
}

func (PeerReturned) IsEvent() {}

type rollCall struct {
	PeerReturned
	until time.Duration
}

// rollCallTimeouts is for how many election timeouts a group that gets no further holds up the others.
const rollCallTimeouts = 10

func (d *Driver) handlePeerReturned(now time.Duration, e PeerReturned) {
	d.sleep.ResumeReturned(now, d.core.Round(), e.Peer)
	d.rollCalls = append(d.rollCalls, rollCall{e, now + rollCallTimeouts*d.core.ElectionTimeout()})
}

func (d *Driver) finishRollCalls(now time.Duration) {
	if len(d.rollCalls) == 0 {
		return
	}
	d.rollCalls = slices.DeleteFunc(d.rollCalls, func(call rollCall) bool {
		isOver := d.isRollCallOver(now, call)
		if isOver {
			d.endWait(call.Done, 0, nil)
		}
		return isOver
	})
}

func (d *Driver) isRollCallOver(now time.Duration, call rollCall) bool {
	c, p, slot := d.core, d.follower(call.Peer), d.core.Configuration().Slot(call.Peer)
	switch {
	case slot.ID == "" || d.links().To(call.Peer).ID == 0:
		return true
	case p != nil && (p.Transfer() != nil || p.AwaitsTransfer()) && now < p.Contact()+c.ElectionTimeout():
		return false
	case now >= call.until:
		return true
	case c.Role() != proto.Leader:
		return c.Leader() != "" && c.LeaderHeardAt() >= call.At
	default:
		return p != nil && p.Contact() >= call.At && !p.HasOtherIncarnation() && !p.IsProbing() && !p.IsRemoved() && !slot.Intent.IsPending()
	}
}
