package driver

import (
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// What a driver remembers and logs about the peers that it turns away.

// noteMissed records that a cluster has counted on another incarnation of this node.
func (d *Driver) noteMissed(now time.Duration, by proto.Header) {
	d.missedUntil = now + 10*d.core.ElectionTimeout()
	d.core.NoteHeir(clusterOf(by))
}

func clusterOf(h proto.Header) proto.ClusterID {
	return proto.ClusterID{Fingerprint: h.Fingerprint, Founding: h.Founding}
}

// refuse answers a request with an error.
func (d *Driver) refuse(now time.Duration, from proto.NodeID, respond proto.Responder, err error) {
	d.work.Replies = append(d.work.Replies, core.Reply{Respond: respond, Err: err})
	d.refused++
	d.reject(now, from, err)
}

// LogInterval is the least time between two log lines about the same refused peer. A peer may be
// refused and accepted by turns, for example if another process uses its name too.
const LogInterval = time.Minute

// reject records why a peer is refused. It logs each reason once, until the peer is accepted again.
func (d *Driver) reject(now time.Duration, from proto.NodeID, err error) {
	reason := proto.ErrorText(err)
	if !d.isRelevantPeer(from) || d.rejected[from] == reason {
		return
	}
	if d.core.Configuration().Index == 0 { // any number of clusters may contact a node that waits to be added
		clear(d.rejected)
		if len(d.loggedAt) == MaxQueuedChanges {
			clear(d.loggedAt)
		}
	}
	put(&d.rejected, from, reason)
	if last, ok := d.loggedAt[from]; ok && now < last+LogInterval {
		return
	}
	d.loggedAt[from] = now
	d.core.Warn("refuse peer", from, "%s", reason)
}

// isRelevantPeer reports whether it matters that a peer is refused. It does for another member, for the
// leader, and for any caller of a node that waits to be added.
func (d *Driver) isRelevantPeer(id proto.NodeID) bool {
	_, member := d.core.Configuration().Member(id)
	waits := d.core.Configuration().Index == 0 && proto.IsValidID(id)
	return id != d.core.ID() && (member || waits || id != "" && id == d.core.Leader())
}

// accept forgets why a peer was refused.
func (d *Driver) accept(from proto.NodeID) {
	drop(&d.rejected, from)
}
