package core

import (
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// failover is a follower's state for replacing a leader before the election timeout, once the
// transport has seen that leader's process end. docs/internals/departures.md explains why this is safe.
//
// The evidence is closed connections and then a refused one. Without it the usual election wait applies: if the leader's
// machine fails, its process freezes, a proxy or socket activation keeps its port open, or the majority needs a voter with
// another transport. Windows retries a refused connect for about 2 s, so a shorter transport timeout hides the refusal.
type failover struct {
	term    proto.Term    // of the last heartbeat
	watches bool          // the leader of that term uses no lease
	isGone  bool          // it was reported gone, and there has been no leader since
	tried   proto.Term    // the last term in which this node asked early
	turn    time.Duration // when to ask for pre-votes; 0 if not before the election wait ends

	held      []RequestReceived // early requests for pre-votes that came before this node's own evidence
	heldUntil time.Duration
}

// LeaderEnded reports that the process of a term's leader has ended. Its incarnation answered at its address in that
// term. Then it closed its connections, and a new one was refused.
type LeaderEnded struct{ Term proto.Term }

// TurnsPerTimeout is how many turns of survivors fit into an election timeout.
const TurnsPerTimeout = 50

// noteHeartbeat records whether the leader relies on this node's quiet period.
func (f *failover) noteHeartbeat(r *proto.Heartbeat) {
	f.term, f.watches = r.Term, r.NoLease && (f.watches || r.Term > f.term)
}

// end withdraws the evidence, because there is a leader.
func (f *failover) end() { f.isGone, f.turn = false, 0 }

// WatchedTerm returns the term whose leader is to be watched for the event LeaderEnded, or 0.
func (c *State) WatchedTerm() proto.Term {
	if f := &c.failover; f.watches && !f.isGone && f.term == c.currentTerm && c.leader != "" {
		return f.term
	}
	return 0
}

// handleLeaderEnded ends this node's quiet period. The survivors ask for pre-votes in turns, so that they do not
// split the vote. A more reluctant survivor gets a later turn.
func (c *Core) handleLeaderEnded(now time.Duration, e LeaderEnded) {
	if e.Term != c.WatchedTerm() {
		return
	}
	f := &c.failover
	f.isGone, f.turn = true, now
	f.turn += time.Duration(c.conditions.Reluctance*c.configuration.Voters()) * c.settings.ElectionTimeout / TurnsPerTimeout
	for _, id := range c.conditions.Ahead {
		if id != c.leader && c.configuration.MayLead(id) {
			f.turn += c.settings.ElectionTimeout / TurnsPerTimeout
		}
	}
	c.Info("give up on leader", c.leader, "it closed its connections, and its address refuses new ones")
}

// delayEarlyVote delays the answer to an early request for up to a heartbeat interval, and reports whether
// it does. The sender asks only once, and this node's own evidence may be a moment away.
func (c *Core) delayEarlyVote(now time.Duration, r *proto.VoteRequest, respond proto.Responder) bool {
	f := &c.failover
	if !r.Early || c.WatchedTerm() == 0 || len(f.held) >= c.configuration.Voters() {
		return false
	}
	if len(f.held) == 0 {
		f.heldUntil = now + c.settings.HeartbeatInterval
	}
	f.held = append(f.held, RequestReceived{r, respond})
	return true
}

// yieldToEarlyCandidate drops this node's early attempt in favour of a survivor whose log is at least as up-to-date. If their
// requests have crossed and their logs are equal, the one with the earlier turn continues. It returns false if
// that is this node. This node asks only once, so it always yields to a survivor that has already answered.
func (c *Core) yieldToEarlyCandidate(now time.Duration, r *proto.VoteRequest) bool {
	if c.role == proto.PreCandidate {
		_, hasAnswered := c.ballots[r.From]
		if !hasAnswered && r.LastLogIndex == c.log.Last() && r.LastLogTerm == c.log.LastTerm() && !slices.Contains(c.conditions.Ahead, r.From) {
			return false
		}
		c.becomeFollower(now, c.currentTerm, "")
	}
	c.restartPostponedWait(now)
	c.failover.turn = 0
	return true
}

// restartPostponedWait begins the election wait anew while this node's turn is postponed. The waits of all survivors would
// otherwise be over by the time they may campaign, and they would do so together, with no turns to keep them apart.
func (c *Core) restartPostponedWait(now time.Duration) {
	if c.timer.isPostponed && c.failover.turn > 0 {
		c.restartTimer(now, usualWait)
	}
}

// advanceFailover answers the requests that need not be held any more, and takes this node's turn,
// once in a term. The election wait runs on, so an early attempt that fails delays nothing.
func (c *Core) advanceFailover(now time.Duration) {
	f := &c.failover
	if len(f.held) > 0 && (c.WatchedTerm() == 0 || now >= f.heldUntil) {
		for _, e := range f.held {
			c.decideVote(now, e.Request.(*proto.VoteRequest), e.Respond)
		}
		f.held = nil
	}
	if f.turn == 0 || now < f.turn {
		return
	}
	f.turn = 0
	if c.role != proto.Follower || f.term != c.currentTerm || f.tried == f.term || !c.mayLeadIn(c.configuration) || c.obstacle() != "" {
		return
	}
	if !c.claimElection() {
		f.turn = now
		return
	}
	f.tried = f.term
	c.Info("ask for pre-votes", c.leader, "it is gone")
	c.becomePreCandidate()
	c.askForVotes(proto.VoteRequest{Term: c.currentTerm + 1, PreVote: true, Early: true}, promise{})
}

// before returns deadline, or the earlier time at which advanceFailover has something to do.
func (f *failover) before(deadline time.Duration) time.Duration {
	if len(f.held) > 0 {
		deadline = min(deadline, f.heldUntil)
	}
	if f.turn > 0 {
		deadline = min(deadline, f.turn)
	}
	return deadline
}

// IsLeaderGone reports whether the process of the last leader is known to have ended.
func (c *State) IsLeaderGone() bool { return c.failover.isGone }

// HoldsVotes reports whether early requests for pre-votes wait for an answer.
func (c *State) HoldsVotes() bool { return len(c.failover.held) > 0 }
