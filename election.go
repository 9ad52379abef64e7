package raft

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// drawElectionWait returns a random wait from [ElectionTimeout, 2*ElectionTimeout). Each wait is
// drawn anew, so that nodes that campaigned together do not keep doing so (§3.4).
//
// With up to three voters, short waits are likelier than long ones. At most two voters remain when
// the leader fails. The first of them campaigns about a tenth sooner that way, and they collide so
// rarely that even the slowest elections are faster. More voters would collide too often.
func (c *core) drawElectionWait() time.Duration {
	timeout := c.settings.electionTimeout
	share := rand.New(&c.chance).Float64()
	if c.configuration.voters() <= 3 {
		share *= math.Sqrt(share)
	}
	return timeout + time.Duration(share*float64(timeout))
}

// handleStandstill extends the election wait if it ended while this process was paused, because
// heartbeats from that time may still be unread. It does so only once, since a machine may be slow
// for long.
func (c *core) handleStandstill(now time.Duration, e stoodStill) {
	if c.role == Leader || c.soleVoter() || now < c.electionDeadline || c.electionDeadline == c.secondWait {
		return
	}
	c.electionDeadline = now + c.drawElectionWait()
	c.secondWait = c.electionDeadline
	c.warn("wait for a leader again", "", "this process stood still for %v or more", e.late)
}

// campaign starts a pre-election, or an election at once if this node alone is a majority. A node
// that does not campaign has lost its leader all the same.
func (c *core) campaign(now time.Duration) {
	hadLeader := c.leader != ""
	c.leader, c.leaderAddress = "", ""
	if !c.mayLead() {
		if c.removed && c.ending == nil && !c.settings.join {
			_ = c.fail(c.removedError())
			return
		}
		c.electionDeadline = now + c.drawElectionWait()
		if c.counts(c.configuration) { // this node may have moved, and the request tells the others its address
			c.askForVotes(VoteRequest{Term: c.currentTerm + 1, PreVote: true}, promise{})
		}
		return
	}
	if c.diskHangs(now, c.settings.electionTimeout) {
		c.electionDeadline = now + c.drawElectionWait()
		c.note("do not campaign", "", "the election wait is over, but the disk has not answered for %v", now-c.writingSince)
		return
	}
	if c.isInstalling() {
		c.electionDeadline = now + c.drawElectionWait()
		c.note("do not campaign", "", "the election wait is over, but a snapshot is taking the place of the log")
		return
	}
	if c.soleVoter() {
		c.startElection(now)
		return
	}
	if hadLeader && c.handicap > noHandicap {
		// The waits of all other voters end within that time, even if they have heard one more heartbeat.
		c.electionDeadline = now + c.settings.electionTimeout + c.settings.heartbeatInterval
		c.note("let others campaign first", "", "the election wait is over, but this node could not serve at once")
		return
	}
	switch c.role {
	case Follower:
		c.note("ask for pre-votes", "", "no leader was heard from for a whole election wait")
	case Candidate:
		c.note("ask for pre-votes", "", "the election of term %d was not won", c.currentTerm)
	}
	c.becomePreCandidate(now)
	c.askForVotes(VoteRequest{Term: c.currentTerm + 1, PreVote: true}, promise{})
}

// isAboutToLead reports whether this node is the only voter, and only waits for the end of its quiet
// time or for its own vote. The driver holds calls until then, because no other node could take them.
func (c *core) isAboutToLead(now time.Duration) bool {
	return c.leader == "" && c.soleVoter() && c.ending == nil && !c.diskHangs(now, c.settings.electionTimeout)
}

// mayLead reports whether this node is a voter, or was one until a change that is not known to be
// committed. In the second case its log may be the longest, so that no other node can win (§4.2.2).
// It then does not count its own vote, and leads only until the change ends.
func (c *core) mayLead() bool {
	return c.isVoterOf(c.configuration) || c.isVoterOf(c.configurationAt(c.commitIndex))
}

// startElection campaigns in the next term. The requests are sent once the new term, the node's own
// vote and its whole log are durable.
func (c *core) startElection(now time.Duration) {
	c.becomeCandidate(now)
	c.note("start election", "", "a majority would grant its vote")
	c.askForVotes(VoteRequest{Term: c.currentTerm}, promise{c.candidacy, c.log.last()})
}

func (c *core) askForVotes(request VoteRequest, p promise) {
	request.LastLogIndex, request.LastLogTerm = c.log.last(), c.log.lastTerm()
	request.Added, request.Address = c.configuration.origins[c.settings.id].added, c.settings.address
	for _, m := range c.configuration.members {
		if m.ID == c.settings.id || !c.configuration.isVoter(m.ID) {
			continue
		}
		r := request
		r.Header = c.header(m.ID, c.configuration.disk(m.ID))
		c.send(m.ID, &r, p)
	}
}

// handleVoteRequest answers a RequestVote or a pre-vote (§3.4, §3.6.1, §9.6).
func (c *core) handleVoteRequest(now time.Duration, r *VoteRequest, respond responder) {
	c.postponeStop(now)
	if !c.holdBack(now, r, respond) {
		c.decideVote(now, r, respond)
	}
}

// decideVote grants or refuses a vote or a pre-vote.
func (c *core) decideVote(now time.Duration, r *VoteRequest, respond responder) {
	if refusal := c.earlyRefusal(now, r); refusal != RefusalNone {
		c.refuseVote(r, respond, refusal)
		return
	}
	if !r.PreVote && r.Term > c.currentTerm {
		c.note("become follower", r.From, "it campaigns in term %d", r.Term)
		c.becomeFollower(now, r.Term, "")
	}
	if r.Term == c.currentTerm && c.votedFor != "" && (c.votedFor != r.From || c.votedDisk != r.Incarnation) {
		c.refuseVote(r, respond, RefusalVoted)
		return
	}
	if c.log.moreUpToDate(r.LastLogIndex, r.LastLogTerm) {
		c.refuseVote(r, respond, RefusalLongerLog)
		return
	}
	if r.Early && !c.giveWay(now, r) {
		c.refuseVote(r, respond, RefusalVoted)
		return
	}
	response := &VoteResponse{VoteGranted: true, PreVote: r.PreVote}
	if !r.PreVote {
		if c.votedFor == "" {
			c.votedFor, c.votedDisk = r.From, r.Incarnation
			c.noteChange()
		}
		c.becomeFollower(now, c.currentTerm, c.leader)
		c.electionDeadline = now + c.drawElectionWait()
		c.note("grant vote", r.From, "its log is at least as up-to-date")
	}
	c.answerVote(respond, response)
}

// earlyRefusal returns why a vote request is refused before it changes anything: its term is over,
// a snapshot is replacing this node's log, or this node must be quiet.
//
// A quiet node neither grants a vote nor takes over the candidate's term (§4.2.3), unless the leader
// itself asked for the election. A node is quiet while it leads, and for an election timeout after
// it has heard from a leader. After a restart it may have forgotten that contact, so it is quiet for
// just as long. Leases rely on this. So the quiet lasts whatever has happened since the contact,
// even if a later term was seen. Only the end of a leader without leases shortens it, see [failover].
func (c *core) earlyRefusal(now time.Duration, r *VoteRequest) VoteRefusal {
	sticky := c.role == Leader || c.heardLeader && now < c.leaderContact+c.settings.electionTimeout
	switch {
	case r.Term < c.currentTerm:
		return RefusalStaleTerm
	case c.isInstalling():
		return RefusalInstalling
	case r.Transfer || c.failover.isGone:
		return RefusalNone
	case sticky:
		return RefusalHasLeader
	case now < c.quietUntil:
		return RefusalRestarted
	default:
		return RefusalNone
	}
}

func (c *core) refuseVote(r *VoteRequest, respond responder, refusal VoteRefusal) {
	if !r.PreVote {
		c.note("refuse vote", r.From, "%s", aboutThisNode.Replace(refusal.reason(c.leader)))
	}
	c.answerVote(respond, &VoteResponse{PreVote: r.PreVote, Refusal: refusal, Leader: c.leader, LeaderAddress: c.leaderAddress})
}

func (c *core) answerVote(respond responder, response *VoteResponse) {
	response.Term, response.Incarnation, response.Address = c.currentTerm, c.settings.incarnation, c.settings.address
	c.reply(respond, response, c.promised(0))
}

// handleVoteResponse counts the answer of each voter once. Answers to requests of another election
// or pre-election do not count.
func (c *core) handleVoteResponse(now time.Duration, asked *VoteRequest, e answered) {
	response, _ := e.response.(*VoteResponse)
	if response != nil && response.Term > c.currentTerm {
		if _, member := c.configuration.member(e.from); !member {
			return // a late answer of a removed member
		}
		asking := c.role == PreCandidate && asked.PreVote
		c.note("become follower", e.from, "it is in term %d", response.Term)
		c.becomeFollower(now, response.Term, "")
		if asking {
			c.electionDeadline = now // ask again at once, in the new term
		}
		return
	}
	if !c.isOfThisElection(asked) || c.ballots[e.from].granted {
		return
	}
	if response == nil {
		c.ballots[e.from] = lostBallot(e.err)
		c.checkDeadlock()
		return
	}
	if response.VoteGranted && !asked.PreVote && (response.PreVote || response.Term != c.currentTerm) {
		return // the vote was granted in another election
	}
	c.ballots[e.from] = ballot{granted: response.VoteGranted, disk: response.Incarnation, reason: response.Refusal.reason(response.Leader)}
	c.countVotes(now)
}

// isOfThisElection reports whether a request belongs to the current election or pre-election.
// A late answer to an earlier pre-election in the same term counts too, because pre-votes promise
// nothing.
func (c *core) isOfThisElection(asked *VoteRequest) bool {
	if asked.PreVote {
		return c.role == PreCandidate && asked.Term == c.currentTerm+1
	}
	return c.role == Candidate && asked.Term == c.currentTerm
}

// lostBallot returns the ballot of a voter that did not answer, or that rejected the request
// without looking at it.
func lostBallot(err error) ballot {
	if refusal, ok := refusalIn(err); ok {
		return ballot{reason: refusal.words(), isOther: errors.Is(refusal, ErrOtherDisk)}
	}
	return ballot{lost: true, reason: wordsOf(err)}
}

// diskClaimed: a node with this id and disk has asked to join, and no leader is known.
type diskClaimed struct {
	id   NodeID
	disk uint64
}

// handleDiskClaimed records a member that has returned with another disk. Vote requests do not find
// that out if its address has changed too.
func (c *core) handleDiskClaimed(e diskClaimed) {
	if disksDiffer(c.configuration.disk(e.id), e.disk) && !slices.Contains(c.claimed, e.id) {
		c.claimed = append(c.claimed, e.id)
	}
}

// checkDeadlock warns once if so many voters have lost their disks that the others can never elect a leader.
func (c *core) checkDeadlock() {
	var lost []NodeID
	for _, id := range sortedKeys(c.ballots) {
		b := c.ballots[id]
		isElsewhere := b.disk == 0 && slices.Contains(c.claimed, id) // and the named disk has not answered
		if (b.isOther || isElsewhere) && c.configuration.disk(id) != anyFounder {
			lost = append(lost, id)
		}
	}
	if c.deadlock != "" || c.configuration.survives(lost, 0) {
		return
	}
	c.deadlock = fmt.Sprintf("no majority is left, because these voters came back with other disks: %v. Give them their disks back, or recover the cluster with RecoverCluster. If they work without %s, it was removed", lost, c.settings.id)
	c.warn("cannot elect a leader", "", "%s", c.deadlock)
}

// countVotes takes the next step once a majority has granted its votes.
func (c *core) countVotes(now time.Duration) {
	if c.configuration.reached(func(id NodeID) uint64 { return boolToUint(c.hasVoteOf(id)) }) == 0 {
		return
	}
	if c.role == PreCandidate {
		c.startElection(now)
		return
	}
	granted := 0
	for _, m := range c.configuration.members {
		granted += int(boolToUint(c.configuration.isVoter(m.ID) && c.hasVoteOf(m.ID)))
	}
	c.note("become leader", "", "%d of %d voters granted their vote", granted, c.configuration.voters())
	c.becomeLeader(now)
}

// hasVoteOf reports whether a voter has granted its vote or pre-vote. The node's own vote counts
// once it is durable, if this node counts at all.
func (c *core) hasVoteOf(id NodeID) bool {
	if id == c.settings.id {
		return c.counts(c.configuration) && (c.role == PreCandidate || c.candidacy <= c.durableChange)
	}
	return c.ballots[id].granted
}

// aboutThisNode turns a reason that was written about a peer into one about this node.
var aboutThisNode = strings.NewReplacer("its ", "this node's ", "it ", "this node ")

// reason describes a refusal in words. "It" is the peer that refused.
func (r VoteRefusal) reason(leader NodeID) string {
	switch r {
	case RefusalNone:
		return "no reason given"
	case RefusalStaleTerm:
		return "it is in a later term"
	case RefusalHasLeader:
		if leader == "" {
			return "it heard from a leader not long ago"
		}
		return fmt.Sprintf("it hears from a leader, %s", leader)
	case RefusalVoted:
		return "it voted for another candidate"
	case RefusalLongerLog:
		return "its log is more up-to-date"
	case RefusalRestarted:
		return "it restarted less than an election timeout ago"
	case RefusalInstalling:
		return "a snapshot is taking the place of its log"
	default:
		return fmt.Sprintf("reason %d", r)
	}
}

// sendHeartbeats starts a round of heartbeats to all peers. A heartbeat proves contact. It says
// nothing about the log beyond what the follower has acknowledged.
func (c *core) sendHeartbeats(now time.Duration) {
	c.beginRound(now)
	c.heartbeatDue = now + c.settings.heartbeatInterval
	for _, p := range c.peers {
		c.sendHeartbeat(now, p)
	}
}

// beginRound starts a new round, to which all heartbeats belong that are sent from then on.
func (c *core) beginRound(now time.Duration) {
	c.round++
	c.renewWith(c.round, now)
}

// sendHeartbeat sends a heartbeat of the current round.
func (c *core) sendHeartbeat(now time.Duration, p *progress) {
	commit := min(c.commitIndex, p.match)
	if p.removed && p.removalRound == 0 && commit >= c.configuration.index && c.log.matches(commit, c.currentTerm) { // else it cannot tell yet that this is committed
		p.removalRound = c.round
	}
	p.ask(now, c.round)
	c.send(p.id, &Heartbeat{
		Header: c.header(p.id, p.disk), Term: c.currentTerm, Commit: commit, Match: p.match,
		Round: c.round, LeaderAddress: c.settings.address, Contacts: p.contacts, Configuration: c.configuration.index,
		LeaderCommit: c.statedCommit(), OtherCluster: c.leaderSeesOtherCluster, DiffersAt: c.differsAt(p),

		NoLease: c.settings.lease == 0,
	}, promise{})
}

// handleHeartbeat answers a heartbeat. Its commit index counts only if the log ends in an entry of
// the leader's term. That entry came from the leader, so the whole log matches the leader's (§3.5,
// Log Matching). Any other log may have entries that the leader does not have.
func (c *core) handleHeartbeat(now time.Duration, r *Heartbeat, respond responder) {
	response := &HeartbeatResponse{Round: r.Round, Incarnation: c.settings.incarnation, Address: c.settings.address, LastKind: lastKind}
	if !r.NoLease {
		response.Quiet = uint64(c.settings.electionTimeout)
	}
	if c.followLeader(now, r.Term, &r.Header, r.LeaderAddress) {
		c.failover.noteHeartbeat(r)
		c.leaderCommit.hear(r.LeaderCommit)
		c.leaderSeesOtherCluster = r.OtherCluster
		c.leaderNamesAt = r.DiffersAt
		if r.Match > c.log.last() {
			c.reply(respond, c.stopOlderCopy(r), promise{})
			return
		}
		if c.log.lastTerm() == c.currentTerm {
			c.commitTo(r.Commit)
			c.checkRemoved(r.Configuration)
		}
	}
	response.Term = c.currentTerm
	c.reply(respond, response, c.promised(0))
}

// stopOlderCopy stops a node whose log ends before an entry that its disk has acknowledged to the
// leader. The storage is an older copy of that disk.
func (c *core) stopOlderCopy(r *Heartbeat) error {
	advice := "remove the member, then add it with Join and an empty storage"
	if c.settings.repairs {
		advice = "it asks to be repaired"
	} else if c.settings.asksToJoin {
		advice = "start it with an empty storage, and it asks to be taken in"
	}
	return c.renounce(fmt.Errorf("%w: node %s has acknowledged entry %d to %s, and its log ends at %d: %w; %s", ErrOtherDisk, c.settings.id, r.Match, r.From, c.log.last(), errOlderCopy, advice))
}

var errOlderCopy = errors.New("its storage is an older copy, or has lost something")

// renounce stops a node whose disk does not count, after giving the disk a new incarnation. So no
// node ever counts the disk again, even if the next process on it is not told.
func (c *core) renounce(err error) error {
	if c.ending == nil {
		c.settings.incarnation, c.joined = c.chance.Uint64()|1, true
		c.endRemoved(err)
	}
	return c.ending
}

// followLeader handles what all messages of a leader have in common. It reports whether to follow
// the sender: a leader of an earlier term is ignored (§3.3).
func (c *core) followLeader(now time.Duration, term Term, h *Header, address string) bool {
	from := h.From
	if term < c.currentTerm {
		return false
	}
	if term == c.currentTerm && (c.role == Leader || c.leader != "" && c.leader != from) {
		c.note("ignore leader", from, "it claims to lead term %d, which %s leads", term, c.leader)
		return false
	}
	if c.leader != from || term > c.currentTerm || c.role != Follower {
		c.note("follow leader", from, "it leads term %d", term)
		c.becomeFollower(now, term, from)
	}
	c.leaderAddress, c.leaderDisk, c.deadlock, c.claimed = address, h.Incarnation, "", nil
	c.leaderContact, c.heardLeader = now, true
	c.failover.end()
	c.electionDeadline = now + c.drawElectionWait()
	return true
}

// handleHeartbeatResponse counts an answer to this leader as contact. An answer from a later term
// does not count, and ends the leadership (§3.3).
func (c *core) handleHeartbeatResponse(now time.Duration, e answered) {
	response, _ := e.response.(*HeartbeatResponse)
	if response == nil {
		if p := c.peer(e.from); p != nil && e.term == c.currentTerm {
			p.lastError, p.mayHaveRestarted = wordsOf(e.err), true
		}
		return
	}
	if c.stepsDownFor(now, e.from, response.Term) || c.role != Leader || e.term != c.currentTerm || response.Term != c.currentTerm {
		return
	}
	if p := c.peer(e.from); p != nil {
		p.contact, p.lastError = now, ""
		if response.Round >= p.answered {
			c.hearHandicap(p, handicap(response.Handicap))
		}
		p.answer(now, min(response.Round, c.round), c.settings.heartbeatInterval)
		p.quiet = time.Duration(min(response.Quiet, math.MaxInt64))
		p.lastKind = response.LastKind
		if c.readRound == 0 || response.Round > c.readRound { // reads may start thousands of rounds in a second
			p.retryAt = now // it is reachable, so try again what was lost
		}
		p.knowsRemoval = p.removalRound > 0 && response.Round >= p.removalRound
		c.renewLease()
	}
}

// stepsDownFor makes this node a follower if a response has a later term, and reports whether it
// did. The term of a removed member changes nothing: that member only needs to learn of its
// removal.
func (c *core) stepsDownFor(now time.Duration, from NodeID, term Term) bool {
	if _, member := c.configuration.member(from); term <= c.currentTerm || !member {
		return false
	}
	c.note("become follower", from, "it answers from term %d", term)
	c.becomeFollower(now, term, "")
	return true
}

// checkQuorum makes a leader step down if it had no contact with a majority for an election timeout
// (§6.2). The others may have elected a new leader, and clients must learn that their commands may
// never be committed.
func (c *core) checkQuorum(now time.Duration) {
	since := time.Duration(c.reached(uint64(now), func(p *progress) uint64 { return uint64(p.contact) }))
	if now >= since+c.settings.electionTimeout {
		c.note("step down", "", "no majority was in contact for %v", now-since)
		c.becomeFollower(now, c.currentTerm, "")
	}
}

// checkDisk makes a leader step down if its own disk does not answer. Its followers could still
// commit entries, but the leader would contribute nothing.
func (c *core) checkDisk(now time.Duration) {
	if c.diskHangs(now, c.settings.diskStallLimit) {
		c.note("step down", "", "the disk has not answered for %v", now-c.writingSince)
		c.becomeFollower(now, c.currentTerm, "")
	}
}

func (c *core) diskHangs(now, limit time.Duration) bool {
	return c.isWriting && now >= c.writingSince+limit
}

// failover is a follower's state for replacing a leader before the election timeout, once the
// transport has seen that leader's process end. docs/divergence.md explains why this is safe.
type failover struct {
	term    Term          // of the last heartbeat
	watches bool          // the leader of that term uses no lease
	isGone  bool          // it was reported gone, and there has been no leader since
	tried   Term          // the last term in which this node asked early
	turn    time.Duration // when to ask for pre-votes; 0: not before the election wait is over

	held      []arrived // early requests for pre-votes that came before this node's own evidence
	heldUntil time.Duration
}

// leaderGone: the disk that leads in a term has answered at its address in that term. Then it
// closed its connections, and a new one was refused.
type leaderGone struct{ term Term }

// turnsPerTimeout is how many turns of survivors fit into an election timeout.
const turnsPerTimeout = 50

// noteHeartbeat records whether the leader relies on this node's quiet.
func (f *failover) noteHeartbeat(r *Heartbeat) {
	f.term, f.watches = r.Term, r.NoLease && (f.watches || r.Term > f.term)
}

// end withdraws the evidence, because there is a leader.
func (f *failover) end() { f.isGone, f.turn = false, 0 }

// watchedTerm returns the term whose leader is to be watched for the event leaderGone, or 0.
func (c *core) watchedTerm() Term {
	if f := &c.failover; f.watches && !f.isGone && f.term == c.currentTerm && c.leader != "" {
		return f.term
	}
	return 0
}

// handleLeaderGone ends this node's quiet. The survivors ask for pre-votes in turns,
// so that they do not split the vote. A handicap puts a survivor behind all that have a lesser one.
func (c *core) handleLeaderGone(now time.Duration, e leaderGone) {
	if e.term != c.watchedTerm() {
		return
	}
	f := &c.failover
	f.isGone, f.turn = true, now
	f.turn += time.Duration(int(c.handicap)*c.configuration.voters()) * c.settings.electionTimeout / turnsPerTimeout
	for _, m := range c.configuration.members {
		if m.ID != c.leader && c.configuration.isVoter(m.ID) && c.precedes(m.ID, c.settings.id) {
			f.turn += c.settings.electionTimeout / turnsPerTimeout
		}
	}
	c.note("give up on leader", c.leader, "it closed its connections, and its address refuses new ones")
}

// precedes reports whether one member's turn comes before another's: by priority, then by ID.
func (c *core) precedes(one, other NodeID) bool {
	a, b := c.priorityOf(one), c.priorityOf(other)
	return a > b || a == b && one < other
}

// holdBack delays the answer to an early request for up to a heartbeat interval, and reports whether
// it does. The sender asks only once, and this node's own evidence may be a moment away.
func (c *core) holdBack(now time.Duration, r *VoteRequest, respond responder) bool {
	f := &c.failover
	if !r.Early || c.watchedTerm() == 0 || len(f.held) >= c.configuration.voters() {
		return false
	}
	if len(f.held) == 0 {
		f.heldUntil = now + c.settings.heartbeatInterval
	}
	f.held = append(f.held, arrived{r, respond})
	return true
}

// giveWay drops this node's early attempt for that of a survivor whose log is at least as
// up-to-date. If their requests have crossed and their logs are equal, the one with the earlier turn
// goes on. giveWay returns false if that is this node.
func (c *core) giveWay(now time.Duration, r *VoteRequest) bool {
	if c.role == PreCandidate {
		if r.LastLogIndex == c.log.last() && r.LastLogTerm == c.log.lastTerm() && c.precedes(c.settings.id, r.From) {
			return false
		}
		c.becomeFollower(now, c.currentTerm, "")
	}
	c.failover.turn = 0
	return true
}

// advanceFailover answers the requests that need not be held any more, and takes this node's turn,
// once in a term. The election wait runs on, so an early attempt that fails delays nothing.
func (c *core) advanceFailover(now time.Duration) {
	f := &c.failover
	if len(f.held) > 0 && (c.watchedTerm() == 0 || now >= f.heldUntil) {
		for _, e := range f.held {
			c.decideVote(now, e.request.(*VoteRequest), e.respond)
		}
		f.held = nil
	}
	if f.turn == 0 || now < f.turn {
		return
	}
	f.turn = 0
	if c.role != Follower || f.term != c.currentTerm || f.tried == f.term || !c.isFitToLead(now) {
		return
	}
	f.tried = f.term
	c.note("ask for pre-votes", c.leader, "it is gone")
	deadline := c.electionDeadline
	c.becomePreCandidate(now)
	c.electionDeadline = deadline
	c.askForVotes(VoteRequest{Term: c.currentTerm + 1, PreVote: true, Early: true}, promise{})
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

// isFitToLead reports whether this node may campaign before its election wait is over.
func (c *core) isFitToLead(now time.Duration) bool {
	return c.isVoterOf(c.configuration) && !c.isInstalling() && !c.diskHangs(now, c.settings.electionTimeout)
}

// Leadership transfer (thesis §3.10), the core's part. The leader takes no proposals during a
// handover. Once its successor has the whole log, the leader asks it to campaign at once.

// handover is a transfer of leadership under way.
type handover struct {
	handoverWanted
	deadline time.Duration // when the leader gives up and stays
	sent     bool          // the successor was asked to campaign
}

// handoverWanted: the leader is to hand over to another voter.
type handoverWanted struct {
	to      NodeID
	isNamed bool // a caller has named it; otherwise it is the best successor
}

// checkSuccessor returns an error if leadership cannot be handed over to a member.
func (c *core) checkSuccessor(to NodeID) error {
	m, known := c.configuration.member(to)
	switch {
	case c.handover != nil:
		return fmt.Errorf("%w: leadership is being handed over to %s", ErrTransferFailed, c.handover.to)
	case !known:
		return fmt.Errorf("%w: %q", ErrUnknownMember, to)
	case m.Role != Voter:
		return fmt.Errorf("%w: %s is a %s", ErrTransferFailed, to, m.Role)
	case to != c.settings.id && c.peer(to).otherDisk:
		return fmt.Errorf("%w: %s came back with another disk, and does not count", ErrTransferFailed, to)
	default:
		return nil
	}
}

func (c *core) startHandover(now time.Duration, e handoverWanted) {
	c.handover = &handover{handoverWanted: e, deadline: now + c.settings.electionTimeout}
	c.note("hand over leadership", e.to, "it is to lead")
}

// advanceHandover asks the successor to campaign once it has the whole log. It gives up after an
// election timeout.
func (c *core) advanceHandover(now time.Duration) {
	h := c.handover
	if h == nil {
		return
	}
	p := c.peer(h.to)
	m, _ := c.configuration.member(h.to)
	switch {
	case p == nil || m.Role != Voter:
		c.endHandover(fmt.Sprintf("%s is not a voter any more", h.to))
	case now >= h.deadline:
		c.endHandover(fmt.Sprintf("%s did not take over within %v: it has the log up to %d of %d", h.to, c.settings.electionTimeout, p.match, c.log.last()))
	case h.isNamed && p.mayHaveRestarted: // its next answer says whether it can serve
	case !h.sent && p.match == c.log.last():
		h.sent, c.lease.void = true, true
		c.send(h.to, &TimeoutNow{Header: c.header(h.to, p.disk), Term: c.currentTerm, Named: h.isNamed}, promise{})
	}
}

// endHandover gives up a handover, so that this node stays leader.
func (c *core) endHandover(reason string) {
	c.note("keep leadership", c.handover.to, "%s", reason)
	c.handover, c.handoverEnd = nil, reason
}

// handleTimeoutNow campaigns because the leader asks for it (§3.10). There is no pre-vote, because
// the voters are still in contact with the leader. The vote requests are sent once the whole log is
// durable, as always.
func (c *core) handleTimeoutNow(now time.Duration, r *TimeoutNow, respond responder) {
	starts := r.Term == c.currentTerm && c.role == Follower && r.From == c.leader && c.isFitToLead(now)
	if c.leaderCommit.isUntold && c.handicap >= handicapUnready {
		starts = false // a leader of an earlier release has chosen without knowing that
	}
	if starts {
		c.note("start election", r.From, "it hands leadership over")
		c.becomeCandidate(now)
		if r.Named {
			c.namedIn = c.currentTerm
		}
		c.askForVotes(VoteRequest{Term: c.currentTerm, Transfer: true}, promise{c.candidacy, c.log.last()})
		if c.soleVoter() {
			c.countVotes(now)
		}
	}
	c.reply(respond, &TimeoutNowResponse{Term: c.currentTerm, Started: starts, Incarnation: c.settings.incarnation}, c.promised(0))
}

// handleTimeoutNowResponse gives up the handover if the successor does not campaign.
func (c *core) handleTimeoutNowResponse(now time.Duration, e answered) {
	response, _ := e.response.(*TimeoutNowResponse)
	if response != nil && c.stepsDownFor(now, e.from, response.Term) {
		return
	}
	if h := c.handover; h == nil || h.to != e.from || e.term != c.currentTerm {
		return
	}
	switch {
	case response == nil:
		if p := c.peer(e.from); p != nil {
			p.lastError = wordsOf(e.err)
		}
		c.endHandover(fmt.Sprintf("%s could not be asked: %s", e.from, wordsOf(e.err)))
	case !response.Started:
		c.endHandover(fmt.Sprintf("%s does not campaign", e.from))
	}
}
