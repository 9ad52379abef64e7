package sleep

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// When a host returns, its peers have each of their replicas make sure that its group sends it a heartbeat.
// They ask only a few at a time, and so bound the rate at which a host without its disk gets its replicas back.

// PeerReturned waits until the group's leader has dealt with a host that has returned.
type PeerReturned struct {
	Peer proto.NodeID
	At   time.Duration
	part.Done
}

func (PeerReturned) IsEvent() {}

type rollCall struct {
	PeerReturned
	until time.Duration
}

// rollCallTimeouts is for how many election timeouts a group that gets no further holds up the others.
const rollCallTimeouts = 10

// BeginRollCall resumes the heartbeats to that host, unless it has got an offer since.
func (g *Group) BeginRollCall(t *part.Turn, e PeerReturned) {
	if r := g.restOf(e.Peer); r != nil && r.link == 0 {
		g.resumeHeartbeats(t.Now, t.Round(), r)
	}
	g.rollCalls = append(g.rollCalls, rollCall{e, t.Now + rollCallTimeouts*t.ElectionTimeout()})
}

// HasRollCalls reports whether any is under way.
func (g *Group) HasRollCalls() bool { return len(g.rollCalls) > 0 }

// AddNeed adds the end of the oldest one.
func (g *Group) AddNeed(n *part.Need) {
	if g.HasRollCalls() {
		n.HasWork = true
		n.WakeIfLater(g.rollCalls[0].until)
	}
}

// FinishRollCalls ends those that are over.
func (g *Group) FinishRollCalls(t *part.Turn) {
	g.rollCalls = slices.DeleteFunc(g.rollCalls, func(call rollCall) bool {
		isOver := call.isOver(t)
		if isOver {
			t.End(call.Done, 0, nil)
		}
		return isOver
	})
}

func (call rollCall) isOver(t *part.Turn) bool {
	switch p, slot := t.Follower(call.Peer), t.Configuration().Slot(call.Peer); {
	case slot.ID == "" || t.Links().To(call.Peer).ID == 0:
		return true
	case p != nil && (p.Transfer() != nil || p.AwaitsTransfer()) && t.IsInContact(p):
		return false
	case t.Now >= call.until:
		return true
	case !t.Leads():
		return t.Leader() != "" && t.LeaderHeardAt() >= call.At
	default:
		return p != nil && p.Contact() >= call.At && !p.HasOtherIncarnation() && !p.IsProbing() && !p.IsRemoved() && !slot.Intent.IsPending()
	}
}
