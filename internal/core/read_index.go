package core

import (
	"math"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Linearizable reads without the log (thesis §6.4), the core's part. A leader confirms a read by a
// round of heartbeats that begins after the read has arrived. If a majority answers in the leader's
// term, no later leader had committed anything before the round began. So the read needs to see
// only what was committed when it arrived. The driver then waits until that is applied, see
// awaitApplied.

// RoundRequested makes the leader start a round of heartbeats at once, because reads wait for it.
type RoundRequested struct{}

// HedgeAfter is the shortest time after which a round for reads asks the remaining voters.
const HedgeAfter = 2 * time.Millisecond

// startRound starts a round of heartbeats for reads. A majority is enough, so it asks only the
// voters that answer fastest. If they do not confirm the round within 2 ms, or within twice the
// time that their answers take, the other voters are asked too. Rounds to all peers, which prove
// contact, are due as often as without reads.
func (c *Core) startRound(now time.Duration) {
	c.beginRound(now)
	timeout := HedgeAfter
	for c.askedRound() < c.round {
		p := c.fastestUnaskedVoter(now)
		if p == nil {
			break
		}
		timeout = max(timeout, min(2*p.took, c.settings.HeartbeatInterval))
		c.sendHeartbeat(now, p)
	}
	c.readRound, c.hedgeAt = c.round, now+timeout
}

// hedge asks the remaining voters, too, if those asked first have not confirmed the round.
func (c *Core) hedge(now time.Duration) {
	c.hedgeAt = 0
	if c.ConfirmedRound() >= c.readRound {
		return
	}
	for p := c.fastestUnaskedVoter(now); p != nil; p = c.fastestUnaskedVoter(now) {
		c.sendHeartbeat(now, p)
	}
}

// askedRound returns the last round in which a majority was asked, in a joint phase a majority of
// each half.
func (c *Core) askedRound() uint64 {
	return c.QuorumValue(c.round, func(p *Progress) uint64 { return p.asked })
}

// fastestUnaskedVoter returns the voter with the lowest latency among those that the current round has not
// asked, or nil if it has asked all.
func (c *Core) fastestUnaskedVoter(now time.Duration) (quickest *Progress) {
	for _, p := range c.peers {
		if p.asked < c.round && c.configuration.Votes(p.id) && (quickest == nil || p.latency(now) < quickest.latency(now)) {
			quickest = p
		}
	}
	return quickest
}

// latency returns how long an answer to a heartbeat takes, as far as is known.
func (p *heartbeatTimes) latency(now time.Duration) time.Duration {
	switch {
	case p.answered == 0:
		return math.MaxInt64
	case p.answered < p.timed:
		return max(p.took, now-p.timedAt)
	default:
		return p.took
	}
}

// ask records that a heartbeat of a round is sent. Several may be under way, but only one is timed
// at once.
func (p *heartbeatTimes) ask(now time.Duration, round uint64) {
	p.asked, p.sentAt = round, now
	if p.timed <= p.answered {
		p.timed, p.timedAt = round, now
	}
}

// answer records the answer to a heartbeat of a round. The newest latency makes up an eighth of the
// average, and counts as at most limit: a peer that took longer was not slow, but unreachable.
func (p *heartbeatTimes) answer(now time.Duration, round uint64, limit time.Duration) {
	if round <= p.answered {
		return
	}
	if took := min(now-p.timedAt, limit); p.answered == 0 {
		p.took = took
	} else if p.answered < p.timed && p.timed <= round {
		p.took += (took - p.took) / 8
	}
	p.answered = round
}

// ConfirmedRound returns the last round of heartbeats that a majority has answered, in a joint
// phase a majority of each half. A node that is a majority alone needs no answers.
func (c *State) ConfirmedRound() uint64 {
	return c.QuorumValue(c.round+1, func(p *Progress) uint64 { return p.answered }) // this node confirms even the next round at once
}

// ReadIndex returns the index that a read must see if it arrives now. A leader knows it once it has
// committed an entry of its own term. Before that, its commit index may be behind that of earlier
// leaders. Once a restore is decided, other nodes may have the new state.
func (c *State) ReadIndex() (proto.Index, bool) { return c.commitIndex, c.knowsReadIndex() }

func (c *State) knowsReadIndex() bool {
	return c.CommittedInTerm() && !c.configuration.Restore.IsDecided() && !c.IsWitness()
}

// ConfirmsItself reports whether a member's question about its reads needs no round, because that
// member and this leader are a majority. Both were in this term after the reads began, which is all
// that a round would show. It shows nothing about other reads, which may have begun later.
func (c *State) ConfirmsItself(r *proto.ForwardRequest) bool {
	isSender := func(p *Progress) uint64 {
		return proto.BoolToUint(p.id == r.From && p.incarnation == r.Incarnation && !p.otherIncarnation)
	}
	return r.SenderTerm == c.currentTerm && c.knowsReadIndex() && c.QuorumValue(1, isSender) == 1
}
