package peers

import (
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// refusals is what a node remembers and logs about the peers that it turns away.
type refusals struct {
	reasons  map[proto.NodeID]string
	loggedAt map[proto.NodeID]time.Duration // when the log last mentioned each
	count    uint64                         // of the requests
}

// LogInterval is the least time between two log lines about the same refused peer. A peer may be
// refused and accepted by turns, for example if another process uses its name too.
const LogInterval = time.Minute

// maxStrangers bounds the peers that a node without a log remembers. Any number of clusters may contact it.
const maxStrangers = 64

// Refuse answers a request with an error.
func (p *Peers) Refuse(t *part.Turn, e *core.RequestReceived, err error) {
	t.Answer(e.Respond, nil, err)
	p.refusals.count++
	p.Reject(t, proto.HeaderOf(e.Request).From, err)
}

// Reject records why a peer is refused. It logs each reason once, until the peer is accepted again.
func (p *Peers) Reject(t *part.Turn, from proto.NodeID, err error) {
	r, reason := &p.refusals, proto.ErrorText(err)
	if !isRelevant(t, from) || r.reasons[from] == reason {
		return
	}
	if t.Configuration().Index == 0 {
		clear(r.reasons)
		if len(r.loggedAt) == maxStrangers {
			clear(r.loggedAt)
		}
	}
	part.Put(&r.reasons, from, reason)
	if last, ok := r.loggedAt[from]; !ok || t.Now >= last+LogInterval {
		part.Put(&r.loggedAt, from, t.Now)
		t.Warn("refuse peer", from, "%s", reason)
	}
}

// isRelevant reports whether it matters that a peer is refused. It does for another member, for the
// leader, and for any caller of a node that waits to be added.
func isRelevant(t *part.Turn, id proto.NodeID) bool {
	_, member := t.Configuration().Member(id)
	waits := t.Configuration().Index == 0 && proto.IsValidID(id)
	return id != t.ID() && (member || waits || id != "" && id == t.Leader())
}

// Refusals returns the reasons. They must not be changed.
func (p *Peers) Refusals() map[proto.NodeID]string { return p.refusals.reasons }

// Explain adds the peers that do not fit to a status.
func (p *Peers) Explain(t *part.Turn, s *proto.Status) {
	s.Refused, s.OtherCluster = p.refusals.count, p.survey.all()
	for _, id := range proto.SortedKeys(p.refusals.reasons) {
		if isRelevant(t, id) {
			s.Addf(proto.CausePeerRefused, "this node refuses messages from %s: %s", id, p.refusals.reasons[id])
		}
	}
	s.AddReason(proto.CauseOtherCluster, p.survey.finding())
}
