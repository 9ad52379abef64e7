package core

import (
	"cmp"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Which member should lead: one that can serve, and among those one of the highest priority. These
// are preferences. They delay a candidacy or choose a successor, and never decide a vote.

// penalty says how badly a member would serve as leader. The numbers are those of HeartbeatResponse.Handicap.
type handicap uint8

const (
	noHandicap       handicap = 0
	handicapSlow     handicap = 1 // its first callers would wait
	handicapUnready  handicap = 2 // it cannot serve
	handicapSilent   handicap = 3 // it does not answer its leader
	handicapDiverged handicap = 4 // it would give wrong answers
)

// hearHandicap records what a follower reports.
func (c *Core) hearHandicap(p *progress, reported handicap) {
	isNamed, saysSo := slices.Contains(c.diverged, p.id), reported == handicapDiverged
	if p.mayHaveRestarted && (isNamed || saysSo) || saysSo && !isNamed && p.answered == 0 { // the latter after an election
		c.recompare = true
	}
	p.handicap, p.mayHaveRestarted = reported, false
}

// differsAt returns the last entry at which a member was found to differ, or 0 if it is not known to
// differ. A finding from before the member was added is about another disk.
func (c *Core) differsAt(id proto.NodeID) proto.Index {
	if at := c.findings[id]; at >= c.configuration.Origins[id].Added && slices.Contains(c.diverged, id) {
		return at
	}
	return 0
}

// knownHandicap returns what a follower has reported, unless a comparison has found worse.
func (c *Core) knownHandicap(p *progress) handicap {
	if slices.Contains(c.diverged, p.id) {
		return handicapDiverged
	}
	return p.handicap
}

// isWorse reports whether a follower is known to be unable to serve, and is worse than this leader.
func (c *Core) isWorse(id proto.NodeID) bool {
	p := c.peer(id)
	return p != nil && c.knownHandicap(p) > max(c.handicap, handicapSlow)
}

// handicapOf adds what a leader sees of a follower to what the follower has reported. Earlier releases
// report nothing.
func (c *Core) handicapOf(now time.Duration, p *progress) handicap {
	seen, interval := noHandicap, c.settings.HeartbeatInterval
	isOverdue := len(p.inflight) > 0 && now >= p.inflight[0].sent+c.settings.ElectionTimeout/2
	switch {
	case p.lastError != "" || now >= p.contact+2*interval:
		seen = handicapSilent
	case c.lacksCompacted(p):
		seen = handicapUnready
	case p.mayHaveRestarted, p.match < c.commitIndex && (isOverdue || p.probing || p.next < c.log.cachedFrom()):
		seen = handicapSlow
	}
	return max(seen, c.knownHandicap(p))
}

// maySucceed is [Core.mayLead] for another member. A change may depend on a voter that leaves, because
// that can send what this leader withholds or cannot read.
func (c *Core) maySucceed(id proto.NodeID) bool {
	return c.configuration.IsVoter(id) || c.ConfigurationAt(c.commitIndex).IsVoter(id)
}

// bestSuccessor returns the best voter in contact that has acknowledged entries or voted for this leader,
// or "" if there is none.
func (c *Core) bestSuccessor(now time.Duration) proto.NodeID {
	var best *progress
	for _, p := range c.peers {
		if !c.maySucceed(p.id) {
			continue
		}
		if p.otherDisk || now >= p.contact+c.settings.ElectionTimeout || p.match == 0 && !p.granted {
			continue
		}
		if best == nil || c.compareSuccessors(now, p, best) < 0 {
			best = p
		}
	}
	if best == nil {
		return ""
	}
	return best.id
}

// compareSuccessors is negative if p is the better successor: by the least handicap, then by keeping its
// vote, then by the highest priority, then by the longest log.
func (c *Core) compareSuccessors(now time.Duration, p, q *progress) int {
	return cmp.Or(
		cmp.Compare(c.handicapOf(now, p), c.handicapOf(now, q)),
		cmp.Compare(proto.BoolToUint(c.keepsVote(q.id)), proto.BoolToUint(c.keepsVote(p.id))),
		cmp.Compare(c.priorityOf(q.id), c.priorityOf(p.id)),
		cmp.Compare(q.match, p.match),
	)
}

// keepsVote reports whether a member is a voter, also once the change under way has ended.
func (c *Core) keepsVote(id proto.NodeID) bool { return slices.Contains(c.configuration.Incoming, id) }

// mayResign reports whether this leader may begin a handover of its own accord. It commits an entry first,
// unless a follower waits for a snapshot that it withholds: the commit may depend on that follower.
func (c *Core) mayResign() bool {
	return c.handover == nil && c.departure == 0 && (c.committedInTerm() || c.owesState())
}

func (c *Core) priorityOf(id proto.NodeID) uint8 {
	m, _ := c.configuration.Member(id)
	return m.Priority
}

// preferBetter hands leadership over to an up-to-date voter without a handicap, if that has a higher
// priority or this leader is far behind with applying. It tries that at most once in ten election timeouts.
func (c *Core) preferBetter(now time.Duration) {
	if c.IsDiverged() {
		c.resignDiverged(now)
		return
	}
	yields := c.handicap == handicapUnready && now >= c.yieldAt
	if !yields && (now < c.preferAt || !c.isOutranked()) || !c.mayResign() {
		return
	}
	p := c.peer(c.bestSuccessor(now))
	if p == nil || p.answered == 0 || p.match < c.commitIndex || c.handicapOf(now, p) > noHandicap {
		return
	}
	if yields {
		c.warn("give up leadership", p.id, "this node cannot serve")
	} else if !c.keepsVote(p.id) || c.priorityOf(p.id) <= c.priorityOf(c.settings.ID) {
		return
	}
	c.preferAt = now + 10*c.settings.ElectionTimeout
	c.yieldAt = c.preferAt
	c.startHandover(now, handoverRequested{to: p.id})
}

// isOutranked reports whether a member has a higher priority than this node.
func (c *Core) isOutranked() bool {
	var highest uint8
	for i := range c.configuration.Members {
		highest = max(highest, c.configuration.Members[i].Priority)
	}
	return highest > 0 && highest > c.priorityOf(c.settings.ID)
}
