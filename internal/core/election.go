package core

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// An election (§3.4), with its pre-election (§9.6). candidacy.go has what may keep a node out of one.

// campaign follows the end of the election wait. The node forgets its leader even if it does not campaign. It needs no pre-election if
// there is nobody to ask, or if it has the first turn of a new cluster, which has no leader to depose.
func (c *Core) campaign(now time.Duration) {
	hadLeader := c.leader != ""
	c.leader, c.leaderAddress = "", ""
	switch {
	case !c.decideCampaign(now, hadLeader):
	case c.SoleVoter() || c.timer.isFirstTurn && c.currentTerm == BootstrapTerm:
		c.startElection(now)
	default:
		c.startPreElection(now)
	}
}

// startPreElection asks whether the voters would grant their votes in the next term (§9.6).
func (c *Core) startPreElection(now time.Duration) {
	switch c.role {
	case proto.Follower:
		c.Info("ask for pre-votes", "", "no leader was heard from for a whole election wait")
	case proto.Candidate:
		c.Info("ask for pre-votes", "", "the election of term %d was not won", c.currentTerm)
	}
	c.becomePreCandidate()
	c.restartTimer(now, usualWait)
	c.askForVotes(proto.VoteRequest{Term: c.currentTerm + 1, PreVote: true}, promise{})
}

// startElection campaigns in the next term. The requests are sent once the new term, the node's own
// vote and its whole log are durable.
func (c *Core) startElection(now time.Duration) {
	c.becomeCandidate(now)
	c.Info("start election", "", "a majority would grant its vote")
	c.askForVotes(proto.VoteRequest{Term: c.currentTerm}, promise{c.candidacy, c.log.Last()})
}

func (c *Core) askForVotes(request proto.VoteRequest, p promise) {
	request.LastLogIndex, request.LastLogTerm = c.log.Last(), c.log.LastTerm()
	request.Address = c.settings.Address
	request.Cluster = c.ClaimedName()
	// After a bootstrap, any request tells the receivers that the attempt is committed. So entry 1 must be durable first.
	if c.joined && c.log.Last() == BootstrapIndex {
		p.index = BootstrapIndex
	}
	if request.PreVote {
		members := c.MemberIncarnations()
		request.Members = &members
	}
	for _, m := range c.configuration.Members {
		if m.ID == c.settings.ID || !c.configuration.Votes(m.ID) {
			continue
		}
		r := request
		r.Header = c.Header(m.ID, c.configuration.Incarnation(m.ID))
		c.send(m.ID, &r, p)
	}
}

// handleVoteRequest answers a RequestVote or a pre-vote (§3.4, §3.6.1, §9.6).
func (c *Core) handleVoteRequest(now time.Duration, r *proto.VoteRequest, respond proto.Responder) {
	c.postponeStop(now)
	if r.LastLogIndex > BootstrapIndex {
		c.recordFirstLeader(r.From)
	}
	if !c.delayEarlyVote(now, r, respond) {
		c.decideVote(now, r, respond)
	}
}

// decideVote grants or refuses a vote or a pre-vote. It refuses for the first of these reasons that applies:
//
//   - RefusalStaleTerm: the candidate's term is earlier than this node's (§3.3).
//   - RefusalInstalling: a snapshot is replacing this node's log.
//   - RefusalHasLeader: this node leads, or has heard from a leader within an election timeout (§4.2.3).
//   - RefusalRestarted: this node has just started, and may have heard from a leader right before.
//   - RefusalVoted: this node has voted for another candidate, or another incarnation, in this term (§3.4).
//   - RefusalLongerLog: this node's log is more up-to-date than the candidate's (§3.6.1). So this node has to
//     campaign, see [Core.campaignInstead].
//   - RefusalVoted also breaks a tie after the leader's process has ended, when both nodes campaign without
//     waiting for a timeout and this one is the better candidate, see [Core.yieldToEarlyCandidate].
//
// [Core.refusalBeforeTerm] checks the first four, which leave this node's term unchanged. A request for another
// cluster, node or incarnation does not get here: [Core.admitRequest] answers it with an error.
//
// The response leaves once the term and the vote are durable. A pre-vote changes neither.
func (c *Core) decideVote(now time.Duration, r *proto.VoteRequest, respond proto.Responder) {
	if refusal := c.refusalBeforeTerm(now, r); refusal != proto.RefusalNone {
		c.refuseVote(r, respond, refusal)
		if refusal == proto.RefusalHasLeader {
			c.letAskAgain(now, r)
		}
		return
	}
	if !r.PreVote && r.Term > c.currentTerm {
		c.Info("become follower", r.From, "it campaigns in term %d", r.Term)
		c.becomeFollower(now, r.Term, "")
	}
	if r.Term == c.currentTerm && c.votedFor != "" && (c.votedFor != r.From || c.votedIncarnation != r.Incarnation) {
		c.refuseVote(r, respond, proto.RefusalVoted)
		return
	}
	if c.log.MoreUpToDate(r.LastLogIndex, r.LastLogTerm) {
		c.refuseVote(r, respond, proto.RefusalLongerLog)
		c.campaignInstead(now, r.From)
		c.campaignAsWitness(now)
		return
	}
	if s := c.deferred; s != nil && r.LastLogIndex > 0 && (s.Term > r.LastLogTerm || s.Term == r.LastLogTerm && s.Index > r.LastLogIndex) {
		c.endDeferral(now) // this node may be the last one with those entries
		c.refuseVote(r, respond, proto.RefusalInstalling)
		return
	}
	if r.Early && !c.yieldToEarlyCandidate(now, r) {
		c.refuseVote(r, respond, proto.RefusalVoted)
		return
	}
	response := &proto.VoteResponse{VoteGranted: true, PreVote: r.PreVote}
	if !r.PreVote {
		if c.votedFor == "" {
			c.votedFor, c.votedIncarnation = r.From, r.Incarnation
			c.NoteChange()
		}
		c.becomeFollower(now, c.currentTerm, c.leader)
		c.restartTimer(now, usualWait)
		c.Info("grant vote", r.From, "its log is at least as up-to-date")
	}
	c.answerVote(respond, response)
}

// refusalBeforeTerm returns the reason to refuse a vote without adopting the candidate's term, or RefusalNone.
//
// A node is quiet while it leads, and for an election timeout after it has heard from a leader. A quiet node
// neither grants a vote nor adopts the candidate's term (§4.2.3). After a restart it may have forgotten that
// contact, so it is quiet for just as long. Leases rely on this, so the quiet period lasts even if the node sees a
// later term.
//
// There are two exceptions: the leader itself asked for the election (§3.10), or the process of a leader without
// leases has ended, see [failover].
func (c *Core) refusalBeforeTerm(now time.Duration, r *proto.VoteRequest) proto.VoteRefusal {
	isQuiet := c.role == proto.Leader || c.HasLeaderContact() && now < c.leaderContact+c.settings.ElectionTimeout
	switch {
	case r.Term < c.currentTerm:
		return proto.RefusalStaleTerm
	case c.IsInstalling():
		return proto.RefusalInstalling
	case r.Transfer || c.failover.isGone: // Transfer marks a handover
		return proto.RefusalNone
	case isQuiet:
		return proto.RefusalHasLeader
	case now < c.quietAfterStart:
		return proto.RefusalRestarted
	default:
		return proto.RefusalNone
	}
}

func (c *Core) refuseVote(r *proto.VoteRequest, respond proto.Responder, refusal proto.VoteRefusal) {
	if !r.PreVote {
		c.Info("refuse vote", r.From, "%s", aboutThisNode.Replace(DescribeRefusal(refusal, c.leader)))
	}
	c.answerVote(respond, &proto.VoteResponse{PreVote: r.PreVote, Refusal: refusal, Leader: c.leader, LeaderAddress: c.leaderAddress})
}

// answerVote queues a response, which leaves once the current term and vote are durable.
func (c *Core) answerVote(respond proto.Responder, response *proto.VoteResponse) {
	response.Term, response.Incarnation, response.Address = c.currentTerm, c.settings.Incarnation, c.settings.Address
	c.reply(respond, response, c.promised(0))
}

// handleVoteResponse counts the answer of each voter once. Answers to requests of another election
// or pre-election do not count.
func (c *Core) handleVoteResponse(now time.Duration, asked *proto.VoteRequest, e *ResponseReceived) {
	response, _ := e.Response.(*proto.VoteResponse)
	if response != nil && (response.Leader != "" || response.Refusal == proto.RefusalLongerLog) {
		c.recordFirstLeader(e.From)
	}
	if response != nil && response.Term > c.currentTerm {
		if _, member := c.configuration.Member(e.From); !member {
			return // a late answer of a removed member
		}
		asking := c.role == proto.PreCandidate && asked.PreVote
		c.Info("become follower", e.From, "it is in term %d", response.Term)
		c.becomeFollower(now, response.Term, "")
		if asking {
			c.restartTimer(now, noWait) // ask again at once, in the new term
		}
		return
	}
	if !c.isOfThisElection(asked) || c.ballots[e.From].granted {
		return
	}
	if response == nil {
		c.ballots[e.From] = lostBallot(e.Err)
		c.checkDeadlock()
		return
	}
	if response.VoteGranted && !asked.PreVote && (response.PreVote || response.Term != c.currentTerm) {
		return // the vote was granted in another election
	}
	c.ballots[e.From] = ballot{granted: response.VoteGranted, incarnation: response.Incarnation, reason: DescribeRefusal(response.Refusal, response.Leader)}
	c.countVotes(now)
}

// isOfThisElection reports whether a request belongs to the current election or pre-election.
// A late answer to an earlier pre-election in the same term counts too, because pre-votes promise
// nothing.
func (c *Core) isOfThisElection(asked *proto.VoteRequest) bool {
	if asked.PreVote {
		return c.role == proto.PreCandidate && asked.Term == c.currentTerm+1
	}
	return c.role == proto.Candidate && asked.Term == c.currentTerm
}

// countVotes takes the next step once a majority has granted its votes.
func (c *Core) countVotes(now time.Duration) {
	hasMajority := c.configuration.QuorumValue(func(id proto.NodeID) uint64 { return proto.BoolToUint(c.hasVoteOf(id)) }) == 1
	switch {
	case !hasMajority || !c.decideOnMajority(now):
	case c.role == proto.PreCandidate:
		c.startElection(now)
	default:
		granted := 0
		for _, m := range c.configuration.Members {
			granted += int(proto.BoolToUint(c.configuration.Votes(m.ID) && c.hasVoteOf(m.ID)))
		}
		c.Info("become leader", "", "%d of %d voters granted their vote", granted, c.configuration.Voters())
		c.becomeLeader(now)
	}
}

// HasAllBallots reports whether all other voters have answered, or have failed to.
func (c *State) HasAllBallots() bool { return len(c.ballots) >= c.configuration.Voters()-1 }

// hasVoteOf reports whether a voter has granted its vote or pre-vote. The node's own vote counts
// once it is durable, if this node counts at all.
func (c *Core) hasVoteOf(id proto.NodeID) bool {
	if id == c.settings.ID {
		return c.Counts(c.configuration) && (c.role == proto.PreCandidate || c.candidacy <= c.durableChange)
	}
	return c.ballots[id].granted
}
