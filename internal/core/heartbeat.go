package core

import (
	"fmt"
	"math"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// sendHeartbeats starts a round of heartbeats to all peers. A heartbeat proves contact. It says
// nothing about the log beyond what the follower has acknowledged.
func (c *Core) sendHeartbeats(now time.Duration) { c.sendHeartbeatsTo(now, c.peers) }

// sendDueHeartbeats is sendHeartbeats without the followers that rest, see [followerRest] and [Core.isCalledRarely].
func (c *Core) sendDueHeartbeats(now time.Duration) {
	peers := c.peers
	if rests := func(p *progress) bool { return now < p.restsUntil || c.isCalledRarely(now, p) }; slices.ContainsFunc(peers, rests) {
		peers = nil
		for _, p := range c.peers {
			if rests(p) {
				p.slack = c.links().Period
			} else {
				peers = append(peers, p)
			}
		}
	}
	c.sendHeartbeatsTo(now, peers)
}

func (c *Core) sendHeartbeatsTo(now time.Duration, peers []*progress) {
	interval := c.settings.HeartbeatInterval
	if c.heartbeatDue = now + interval; c.host.Links != nil { // the leaders of a host share their writes to a socket
		c.heartbeatDue -= now % interval
	}
	if c.renewSupportReport(); len(peers) == 0 && len(c.peers) > 0 {
		return
	}
	c.beginRound(now)
	c.heartbeatAt = now
	for _, p := range peers {
		c.sendHeartbeat(now, p)
	}
}

// beginRound starts a new round, to which all heartbeats belong that are sent from then on.
func (c *Core) beginRound(now time.Duration) {
	c.round++
	c.renewWith(c.round, now)
}

// sendHeartbeat sends a heartbeat of the current round.
func (c *Core) sendHeartbeat(now time.Duration, p *progress) {
	if p.disk == proto.AwaitedDisk { // a [diskSearch] asks it instead
		return
	}
	var members []proto.Contact
	var cluster string
	if p.removed || p.otherDisk || p.lastError != "" {
		members, cluster = c.memberDisks(), c.settings.Cluster
	}
	commit := min(c.commitIndex, p.match)
	// A removed member can tell that its removal is committed only once it has an entry of this term.
	if p.removed && p.removalRound == 0 && commit >= c.configuration.Index && c.log.Matches(commit, c.currentTerm) {
		p.removalRound = c.round
	}
	p.ask(now, c.round)
	common := c.supported.of(c.configuration)
	c.send(p.id, &proto.Heartbeat{
		Header: c.header(p.id, p.disk), Term: c.currentTerm, Commit: commit, Match: p.match,
		Round: c.round, LeaderAddress: c.settings.Address, Contacts: p.contacts, Configuration: c.configuration.Index,
		LeaderCommit: c.statedCommit(), OtherCluster: c.leaderSeesOtherCluster, DiffersAt: c.differsAt(p.id),

		NoLease: c.settings.Lease == 0, Members: members, Cluster: cluster,
		Interval: uint64(c.settings.HeartbeatInterval), Timeout: uint64(c.settings.ElectionTimeout),
		CommonKind: uint64(common.kind), CommonVersion: uint64(common.version),
	}, promise{})
}

// handleHeartbeat answers a heartbeat. Its commit index counts only if the log ends in an entry of
// the leader's term. That entry came from the leader, so the whole log matches the leader's (§3.5,
// Log Matching). Any other log may have entries that the leader does not have.
func (c *Core) handleHeartbeat(now time.Duration, r *proto.Heartbeat, respond proto.Responder) {
	response := &proto.HeartbeatResponse{Round: r.Round, Incarnation: c.settings.Incarnation, Address: c.settings.Address, LastKind: proto.LastKind}
	response.Interval, response.Timeout = uint64(c.settings.HeartbeatInterval), uint64(c.settings.ElectionTimeout)
	response.Version = uint64(c.version)
	if !r.NoLease {
		response.Quiet = uint64(c.settings.ElectionTimeout)
	}
	if c.followLeader(now, r.Term, &r.Header, r.LeaderAddress) {
		c.failover.noteHeartbeat(r)
		c.leaderCommit.record(r.LeaderCommit)
		c.leaderSeesOtherCluster = r.OtherCluster
		c.supported = supportReportIn(r)
		c.recordDivergenceReport(r.From, r.DiffersAt)
		response.DiffersAt = c.differsAt(r.From)
		if r.Match > c.log.Last() {
			c.replyError(respond, c.stopOlderCopy(r))
			return
		}
		c.recordLegacyDisks(r)
		if c.log.LastTerm() == c.currentTerm {
			c.commitTo(r.Commit)
			c.checkRemoved(r.Configuration)
		}
	}
	response.Term = c.currentTerm
	c.reply(respond, response, c.promised(0))
}

// stopOlderCopy stops a node whose log ends before an entry that its disk has acknowledged to the
// leader. The storage is an older copy of that disk.
func (c *Core) stopOlderCopy(r *proto.Heartbeat) error {
	advice := "remove the member, " + proto.DiscardData + ", then add it with Join"
	if c.settings.Repairs {
		advice = "it asks to be repaired"
	} else if c.settings.AsksToJoin {
		advice = proto.DiscardData + " and start it again, and it asks to be taken in"
	}
	return c.abandonDisk(fmt.Errorf("%w: node %s has acknowledged entry %d to %s, and its log ends at %d: %w; %s",
		proto.ErrOtherDisk, c.settings.ID, r.Match, r.From, c.log.Last(), proto.ErrOlderCopy, advice))
}

// abandonDisk stops a node whose disk does not count, after giving the disk a new incarnation. So no node ever
// counts the disk again, even if no peer contacts the next process on it.
func (c *Core) abandonDisk(err error) error {
	if c.ending == nil {
		c.settings.Incarnation, c.joined = c.random.Uint64()|1, true
		c.endRemoved(err)
	}
	return c.ending
}

// followLeader handles what all messages of a leader have in common. It reports whether to follow
// the sender: a leader of an earlier term is ignored (§3.3).
func (c *Core) followLeader(now time.Duration, term proto.Term, h *proto.Header, address string) bool {
	from := h.From
	if term < c.currentTerm {
		return false
	}
	if term == c.currentTerm && (c.role == proto.Leader || c.leader != "" && c.leader != from) {
		c.info("ignore leader", from, "it claims to lead term %d, which %s leads", term, c.leader)
		return false
	}
	if c.leader != from || term > c.currentTerm || c.role != proto.Follower {
		c.info("follow leader", from, "it leads term %d", term)
		c.becomeFollower(now, term, from)
	}
	c.noteAdded(h.Disk)
	c.leaderAddress, c.leaderDisk, c.deadlock, c.claimed = address, h.Incarnation, "", nil
	c.leaderContact, c.hasLeaderContact = now, true
	c.failover.end()
	c.electionDeadline = now + c.drawElectionWait()
	return true
}

// handleHeartbeatResponse counts an answer to this leader as contact. An answer from a later term
// does not count, and ends the leadership (§3.3).
func (c *Core) handleHeartbeatResponse(now time.Duration, e *ResponseReceived) {
	response, _ := e.Response.(*proto.HeartbeatResponse)
	if response == nil {
		if p := c.peer(e.From); p != nil && e.Term == c.currentTerm {
			p.lastError, p.mayHaveRestarted = proto.ErrorText(e.Err), true
		}
		return
	}
	if c.stepsDownFor(now, e.From, response.Term) || c.role != proto.Leader || e.Term != c.currentTerm || response.Term != c.currentTerm {
		return
	}
	if p := c.peer(e.From); p != nil {
		p.contact, p.slack, p.lastError = now, 0, ""
		if response.Round >= p.answered {
			c.recordPenalty(p, penalty(response.Handicap))
			c.recordFullness(now, p, response.DiskFull)
			p.room = response.Room
		}
		p.answer(now, min(response.Round, c.round), c.settings.HeartbeatInterval)
		p.quiet = time.Duration(min(response.Quiet, math.MaxInt64))
		p.lastKind, p.version = response.LastKind, versionDigest(response.Version)
		p.isHasty = response.Timeout < uint64(c.settings.ElectionTimeout)
		if !p.removed {
			c.recordDivergenceReport(p.id, response.DiffersAt)
		}
		if c.readRound == 0 || response.Round > c.readRound { // reads may start thousands of rounds in a second
			p.retryAt = now // it is reachable, so try again what was lost
		}
		p.knowsRemoval = p.removalRound > 0 && response.Round >= p.removalRound
		c.renewLease()
	}
}

// stepsDownFor makes this node a follower if a response has a later term, and reports whether it did. It ignores
// the term of a removed member, which only needs to learn of its removal. The exception is a voter whose removal
// is not committed yet: it may have to lead, and takes no entries from a leader of an earlier term.
func (c *Core) stepsDownFor(now time.Duration, from proto.NodeID, term proto.Term) bool {
	if term <= c.currentTerm || !c.isMember(from, nil) && !c.maySucceed(from) {
		return false
	}
	c.info("become follower", from, "it answers from term %d", term)
	c.becomeFollower(now, term, "")
	return true
}

// checkQuorum makes a leader step down if it had no contact with a majority for an election timeout
// (§6.2). The others may have elected a new leader, and clients must learn that their commands may
// never be committed.
func (c *Core) checkQuorum(now time.Duration) {
	if since := c.majorityContact(now); now >= since+c.settings.ElectionTimeout {
		c.info("step down", "", "no majority was in contact for %v", now-since)
		c.becomeFollower(now, c.currentTerm, "")
	}
}

// majorityContact returns when a majority last answered this leader.
func (c *Core) majorityContact(now time.Duration) time.Duration {
	return time.Duration(c.quorumValue(uint64(now), func(p *progress) uint64 { return uint64(p.contact) }))
}

// LeaderContact returns Status.LeaderContact, and whether there is one.
func (c *Core) LeaderContact(now time.Duration) (time.Duration, bool) {
	if c.role == proto.Leader {
		return c.majorityContact(now), true
	}
	return max(c.leaderContact, c.ledUntil), c.hasLeaderContact || c.ledUntil > 0
}

// checkDisk makes a leader step down if its own disk does not answer. Its followers could still
// commit entries, but the leader would contribute nothing.
func (c *Core) checkDisk(now time.Duration) {
	if c.diskHangs(now, c.settings.DiskStallLimit) {
		c.info("step down", "", "the disk has not answered for %v", c.diskWait(now))
		c.becomeFollower(now, c.currentTerm, "")
	}
}

func (c *Core) diskHangs(now, limit time.Duration) bool {
	return (c.isWriting || c.host.Stall > 0) && c.diskWait(now) >= limit
}

// diskWait returns how long the write under way has taken. On a host it may be that of another group.
func (c *Core) diskWait(now time.Duration) time.Duration {
	if c.isWriting {
		return max(now-c.writingSince, c.host.Stall)
	}
	return c.host.Stall
}
