package host

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// An initial member first listens for a group that may exist already. A running host does that for all groups that it lacks, so
// their initial members need not begin anew. It keeps one time for all of them: if one group misses it, others may as well.
//
// The time in which it shares no group with a peer does not count. Such a host may be wiped and cut off, and its program
// may call Create at the moment when the network begins to work.

// initialMembersTimeouts is the wait of an initial member, see [core.State.ListensUntil].
const initialMembersTimeouts = 4

// hasListened reports whether any group that counts on this host, and can reach it, has had time to contact it, and none has.
func (h *Host) hasListened() bool {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.hasPeers && h.env.Now() >= h.listensUntil
}

// listenFor makes initial members wait for at least this many election timeouts from now. mu is held.
func (h *Host) listenFor(timeouts time.Duration) {
	h.listensUntil = max(h.listensUntil, h.env.Now()+timeouts*h.settings.ElectionTimeout)
}

// setHasPeers records that the host has got its first group with another member, or has lost the last.
func (h *Host) setHasPeers(hasPeers bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.hasPeers = hasPeers
	h.listenFor(initialMembersTimeouts)
}

// noteRefused makes the host listen again if it has refused a request that would keep a new replica from bootstrapping
// its group. mu is held.
func (h *Host) noteRefused(request proto.PeerRequest) {
	header := proto.HeaderOf(request)
	if _, isCall := request.(*proto.ForwardRequest); isCall || !proto.ShowsElection(header) {
		return
	}
	if t := h.tenants[proto.GroupID(header.Group)]; t != nil && t.state == opening && t.isAsked() || len(h.log.Label(header.Group)) == 0 {
		h.listenFor(patientTimeouts)
	}
}
