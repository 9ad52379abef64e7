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
type penalty uint8

const (
	noPenalty       penalty = 0
	penaltySlow     penalty = 1 // its first callers would wait
	penaltyUnready  penalty = 2 // it cannot serve
	penaltySilent   penalty = 3 // it does not answer its leader
	penaltyDiverged penalty = 4 // it would give wrong answers
)

// recordPenalty records what a follower reports.
func (c *Core) recordPenalty(p *progress, reported penalty) {
	isNamed, saysSo := slices.Contains(c.diverged, p.id), reported == penaltyDiverged
	if p.mayHaveRestarted && (isNamed || saysSo) || saysSo && !isNamed && p.answered == 0 { // the latter after an election
		c.recompare = true
	}
	c.hasNewState = c.hasNewState || p.mayHaveRestarted
	p.penalty, p.mayHaveRestarted = reported, false
}

// differsAt returns the last entry at which a member was found to differ, or 0 if it is not known to
// differ. A finding from before the member was added is about another disk.
func (c *Core) differsAt(id proto.NodeID) proto.Index {
	if at := c.findings[id]; at >= c.configuration.Origins[id].Added && slices.Contains(c.diverged, id) {
		return at
	}
	return 0
}

// knownPenalty returns what a follower has reported, unless a comparison has found worse.
func (c *Core) knownPenalty(p *progress) penalty {
	if slices.Contains(c.diverged, p.id) {
		return penaltyDiverged
	}
	return p.penalty
}

// isWorse reports whether a follower is known to be unable to serve, and is worse than this leader.
func (c *Core) isWorse(id proto.NodeID) bool {
	p := c.peer(id)
	return p != nil && c.knownPenalty(p) > max(c.penalty, penaltySlow)
}

// penaltyOf adds what a leader sees of a follower to what the follower has reported. Earlier releases
// report nothing.
func (c *Core) penaltyOf(now time.Duration, p *progress) penalty {
	seen, interval := noPenalty, c.settings.HeartbeatInterval
	isOverdue := len(p.inflight) > 0 && now >= p.inflight[0].sent+c.settings.ElectionTimeout/2
	switch {
	case p.lastError != "" || now >= p.contact+2*interval+p.slack:
		seen = penaltySilent
	case c.lacksCompacted(p):
		seen = penaltyUnready
	case p.mayHaveRestarted, p.match < c.commitIndex && (isOverdue || p.probing || p.next < c.log.CachedFrom()):
		seen = penaltySlow
	}
	return max(seen, c.knownPenalty(p))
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

// compareSuccessors is negative if p is the better successor: by the least penalty, then by keeping its
// vote, then by preference, then by the longest log, then by rank.
func (c *Core) compareSuccessors(now time.Duration, p, q *progress) int {
	return cmp.Or(
		cmp.Compare(c.penaltyOf(now, p), c.penaltyOf(now, q)),
		cmp.Compare(proto.BoolToUint(c.keepsVote(q.id)), proto.BoolToUint(c.keepsVote(p.id))),
		c.comparePreferences(p.id, q.id),
		cmp.Compare(q.match, p.match),
		CompareRanks(c.settings.Group, p.id, q.id),
	)
}

// keepsVote reports whether a member is a voter, also once the change under way has ended.
func (c *Core) keepsVote(id proto.NodeID) bool { return slices.Contains(c.configuration.Incoming, id) }

// mayResign reports whether this leader may begin a handover of its own accord. It commits an entry first,
// unless a follower waits for a snapshot that it withholds: the commit may depend on that follower.
func (c *Core) mayResign() bool {
	return c.handover == nil && c.departure == 0 && (c.committedInTerm() || c.withholdsNeededSnapshot())
}

func (c *Core) priorityOf(id proto.NodeID) uint8 {
	m, _ := c.configuration.Member(id)
	return m.Priority
}

// preferBetter hands leadership over to an up-to-date voter without a penalty, if that is preferred
// or this leader is far behind with applying. It tries that at most once in ten election timeouts, or two on a draining host.
// A preference counts once the configuration is committed, so that the call which states it gets its result first.
func (c *Core) preferBetter(now time.Duration) {
	if c.IsDiverged() {
		c.resignDiverged(now)
		return
	}
	yields := c.penalty == penaltyUnready && now >= c.yieldAt
	if !yields && (now < c.nextPreference() || !c.isConfigurationFinal() || !c.isOutranked()) || !c.mayResign() {
		return
	}
	p := c.peer(c.bestSuccessor(now))
	mayLag := c.settings.Balances || c.host.IsDraining // under load a spare follower always does
	if p == nil || p.answered == 0 || p.match < c.commitIndex && !mayLag || c.penaltyOf(now, p) > noPenalty {
		return
	}
	if yields {
		c.warn("give up leadership", p.id, "this node cannot serve")
	} else if !c.keepsVote(p.id) || c.comparePreferences(p.id, c.settings.ID) >= 0 || !c.takePlace(now) {
		return
	}
	c.preferAt = now + 10*c.settings.ElectionTimeout
	c.yieldAt, c.drainAt = c.preferAt, now+2*c.settings.ElectionTimeout
	c.startHandover(now, handoverRequested{to: p.id})
}

// nextPreference returns when this leader may hand over to a preferred voter.
func (c *Core) nextPreference() time.Duration {
	if c.host.IsDraining {
		return c.drainAt
	}
	return c.preferAt
}
