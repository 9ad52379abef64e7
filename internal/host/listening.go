package host

import proto "github.com/raft/raft/internal/proto"

// A founder first listens for a group that may exist already. A running host does that for all groups that it lacks, so
// their founders need not begin anew. It keeps one time for all of them: if one group misses it, others may as well.

// foundersTimeouts covers both waits of a founder, the one before entry 1 and the quiet period after it.
const foundersTimeouts = 4

// hasListened reports whether any group that counts on this host, and can reach it, has had its time to call, and none has.
func (h *Host) hasListened() bool {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.env.Now() >= h.listensUntil
}

// noteRefused makes the host listen again if it has refused a request that would keep a new replica from founding
// its group. mu is held.
func (h *Host) noteRefused(request proto.PeerRequest) {
	header := proto.HeaderOf(request)
	if _, isCall := request.(*proto.ForwardRequest); isCall || !proto.ShowsElection(header) {
		return
	}
	if t := h.tenants[proto.GroupID(header.Group)]; t != nil && t.state == opening && t.isAsked || len(h.log.Label(header.Group)) == 0 {
		h.listensUntil = h.env.Now() + patientTimeouts*h.settings.ElectionTimeout
	}
}
