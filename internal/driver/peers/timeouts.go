package peers

import (
	"fmt"
	"math"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Each member checks only its own timeouts when it starts. Leaders and followers state theirs in heartbeats and in
// the answers, so that both ends can warn about a pair that does not fit.

// timeouts are the HeartbeatInterval and the ElectionTimeout of a member.
type timeouts struct{ interval, election time.Duration }

// checkTimeouts warns once about a peer whose timeouts do not fit this node's.
func (p *Peers) checkTimeouts(t *part.Turn, peer proto.NodeID, interval, election uint64) {
	theirs := timeouts{time.Duration(min(interval, math.MaxInt64/3)), time.Duration(min(election, math.MaxInt64))}
	if theirs == (timeouts{t.HeartbeatInterval(), t.ElectionTimeout()}) { // the usual case takes no memory
		delete(p.timeouts, peer)
		return
	}
	if p.timeouts[peer] == theirs || !isRelevant(t, peer) {
		return
	}
	if len(p.timeouts) >= proto.MaxContacts {
		clear(p.timeouts)
	}
	part.Put(&p.timeouts, peer, theirs)
	if reason := misfit(t.Settings(), theirs); reason != "" {
		t.Warn("timeouts do not fit", peer, "%s", reason)
	}
}

// misfit says why the timeouts of a peer do not fit, or returns "".
func misfit(s core.Settings, theirs timeouts) string {
	switch {
	case theirs.election == 0:
		return ""
	case s.ElectionTimeout < 3*theirs.interval:
		return fmt.Sprintf("its HeartbeatInterval is %v, and this node's ElectionTimeout is %v: want at least 3 heartbeats, or this node cannot follow it",
			theirs.interval, s.ElectionTimeout)
	case theirs.election < 3*s.HeartbeatInterval:
		return fmt.Sprintf("its ElectionTimeout is %v, and this node's HeartbeatInterval is %v: want at least 3 heartbeats, or it cannot follow this node",
			theirs.election, s.HeartbeatInterval)
	case s.Lease > 0 && theirs.election < s.ElectionTimeout:
		return fmt.Sprintf("its ElectionTimeout is %v, and this node's is %v: with a shorter one it does not count for this node's lease",
			theirs.election, s.ElectionTimeout)
	default:
		return ""
	}
}
