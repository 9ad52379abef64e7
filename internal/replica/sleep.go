package replica

import (
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/peers"
	"github.com/raft/raft/internal/driver/sleep"
	"github.com/raft/raft/internal/driver/space"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
)

// What a host tells a replica that may be asleep. Any goroutine may call these methods.

// HostState lets a host use that type without importing package core.
type HostState = part.Host

// Wake has the replica turn, and so see the present [HostState].
func (r *Replica) Wake() { r.env.Wake() }

// IsAsleep reports whether the replica slept after its last turn.
func (r *Replica) IsAsleep() bool { return r.isAsleep.Load() }

// CanWait reports whether a turn may wait for those of other replicas, because no message has come, and this one sleeps or is
// in line for an election. It costs nothing meanwhile, while a group that has woken needs heartbeats until it is served. So a
// host begins elections no faster than it gets through those under way.
func (r *Replica) CanWait() bool { return r.isIdle() && !r.Inbox.hasUrgent.Load() }

func (r *Replica) isIdle() bool { return r.isAsleep.Load() || r.isInLine.Load() }

// SleepingTurns counts the turns before or after which the replica slept. A turn counts before it answers a request for the status.
func (r *Replica) SleepingTurns() uint64 { return r.sleepingTurns.Load() }

// ReceiveNotice passes the notice of a peer to the driver.
func (r *Replica) ReceiveNotice(n proto.RoutedNotice) { r.Post(sleep.NoticeReceived(n)) }

// PeerReturned calls done once the group has dealt with the return of a host, or cannot.
func (r *Replica) PeerReturned(peer proto.NodeID, at time.Duration, done func()) {
	r.Post(sleep.PeerReturned{Peer: peer, At: at, Done: func(proto.Index, error) { done() }})
}

// GroupSeen tells a new replica that a peer has a replica of its group.
func (r *Replica) GroupSeen(peer proto.NodeID) { r.Post(core.ClusterSeen{Peer: peer}) }

// ReportOtherClusters tells the replica which hosts serve another cluster under the number of its group.
func (r *Replica) ReportOtherClusters(hosts []proto.NodeID) {
	r.Post(peers.OtherClustersFound{Hosts: hosts})
}

// ReportHost tells the replica which findings about its host hold for it.
func (r *Replica) ReportHost(found finding.Set) { r.Post(driver.HostFound{Set: found}) }

// SpaceChanged has the replica measure its disk space.
func (r *Replica) SpaceChanged() { r.Post(space.Changed{}) }

// publishSleep hands the notices of a step to the host. Only a turn calls it.
func (r *Replica) publishSleep(w *driver.Work, isAsleep bool) {
	if len(w.Notices) > 0 {
		r.settings.SendNotices(w.Notices)
	}
	if isAsleep || r.isAsleep.Load() {
		r.sleepingTurns.Add(1)
	}
	if isAsleep != r.isAsleep.Load() {
		r.isAsleep.Store(isAsleep)
		if isAsleep {
			r.shed(w)
		}
	}
}

// publishMembers tells the host who is to get pulses and probes. Only a turn calls it.
func (r *Replica) publishMembers(v *driver.View) {
	if r.settings.SetMembers == nil || r.reconfigured == v.Reconfigured+1 && r.probedUnder == v.Leader {
		return
	}
	r.reconfigured, r.probedUnder = v.Reconfigured+1, v.Leader
	ids := make([]proto.NodeID, 0, len(v.Configuration.Members))
	for _, m := range v.Configuration.Members {
		ids = append(ids, m.ID)
	}
	for _, m := range v.Configuration.Vacancies {
		if v.Configuration.Intents[m.ID].Generation > 0 {
			ids = append(ids, m.ID)
		}
	}
	r.settings.SetMembers(ids, v.Leader, v.Configuration)
}

// shed frees the buffers that only an active replica needs, also those that would return with w.
func (r *Replica) shed(w *driver.Work) {
	r.driver.Shed()
	if len(w.Requests)+len(w.Replies) == 0 {
		w.Requests, w.Replies = nil, nil
	}
	r.spare = reusable{}
	q := &r.Inbox
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.events) == 0 {
		q.eventQueue = eventQueue{}
	}
}
