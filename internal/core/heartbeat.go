package core

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// sendHeartbeats starts a round of heartbeats to all peers. A heartbeat proves contact. It says
// nothing about the log beyond what the follower has acknowledged.
func (c *Core) sendHeartbeats(now time.Duration) { c.sendHeartbeatsTo(now, c.peers) }

// HeartbeatsRequested makes a leader start a round to all peers at once.
type HeartbeatsRequested struct{}

// sendDueHeartbeats is sendHeartbeats without the followers whose next heartbeat is later.
func (c *Core) sendDueHeartbeats(now time.Duration) {
	peers := c.peers
	if isLater := func(p *Progress) bool { return now < p.limit.HeartbeatAt }; slices.ContainsFunc(peers, isLater) {
		peers = nil
		for _, p := range c.peers {
			if !isLater(p) {
				peers = append(peers, p)
			}
		}
	}
	c.sendHeartbeatsTo(now, peers)
}

func (c *Core) sendHeartbeatsTo(now time.Duration, peers []*Progress) {
	interval := c.settings.HeartbeatInterval
	c.heartbeatDue = now + interval
	if c.conditions.AlignsHeartbeats {
		c.heartbeatDue -= now % interval
	}
	if len(peers) == 0 && len(c.peers) > 0 {
		return
	}
	c.beginRound(now)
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
func (c *Core) sendHeartbeat(now time.Duration, p *Progress) {
	if p.incarnation == proto.AwaitedIncarnation { // the driver asks it for its incarnation instead
		return
	}
	var members []proto.Contact
	var cluster string
	if p.removed || p.otherIncarnation || p.lastError != "" {
		members, cluster = c.MemberIncarnations(), c.settings.Cluster
	}
	commit := min(c.commitIndex, p.match)
	// A removed member can tell that its removal is committed only once it has an entry of this term.
	if p.removed && p.removalRound == 0 && commit >= c.configuration.Index && c.log.Matches(commit, c.currentTerm) {
		p.removalRound = c.round
	}
	p.ask(now, c.round)
	c.send(p.id, &proto.Heartbeat{
		Header: c.Header(p.id, p.incarnation), Term: c.currentTerm, Commit: commit, Match: p.match,
		Round: c.round, LeaderAddress: c.settings.Address, Contacts: p.contacts, Configuration: c.configuration.Index,
		NoLease: c.settings.Lease == 0, Members: members, Cluster: cluster,
	}, promise{})
}

// handleHeartbeat answers a heartbeat. Its commit index counts only if the log ends in an entry of
// the leader's term. That entry came from the leader, so the whole log matches the leader's (§3.5,
// Log Matching). Any other log may have entries that the leader does not have.
func (c *Core) handleHeartbeat(now time.Duration, r *proto.Heartbeat, respond proto.Responder) {
	response := &proto.HeartbeatResponse{Round: r.Round, Incarnation: c.settings.Incarnation, Address: c.settings.Address}
	if !r.NoLease {
		response.Quiet = uint64(c.settings.ElectionTimeout)
	}
	if c.followLeader(now, r.Term, &r.Header, r.LeaderAddress) {
		c.failover.noteHeartbeat(r)
		c.recordQuiet(now, response.Quiet)
		if c.deferred != nil && r.Match > c.log.Last() {
			c.endDeferral(now) // that snapshot may have what the log has lost
		}
		if r.Match > c.log.Last() {
			c.replyError(respond, c.stopOlderCopy(r))
			return
		}
		if c.log.LastTerm() == c.currentTerm {
			c.commitTo(r.Commit)
			c.checkRemoved(r.Configuration)
		}
	}
	response.Term = c.currentTerm
	c.reply(respond, response, c.promised(0))
}

// stopOlderCopy stops a node whose log ends before an entry that its incarnation has acknowledged to the
// leader. The storage is an older copy of that incarnation's directory.
func (c *Core) stopOlderCopy(r *proto.Heartbeat) error {
	advice := proto.DiscardData + ", then " + proto.AddAgain
	if c.settings.Repairs {
		advice = "it asks to be repaired"
	} else if c.settings.Begins == proto.ByAsking {
		advice = proto.DiscardData + " and restart it, so that it asks to rejoin"
	}
	return c.abandonIncarnation(fmt.Errorf("%w: node %s has acknowledged entry %d to %s, but its log ends at %d: %w; %s",
		proto.ErrOtherDisk, c.settings.ID, r.Match, r.From, c.log.Last(), proto.ErrOlderCopy, advice))
}

// followLeader handles what all messages of a leader have in common. It reports whether to follow
// the sender: a leader of an earlier term is ignored (§3.3).
func (c *Core) followLeader(now time.Duration, term proto.Term, h *proto.Header, address string) bool {
	from := h.From
	if term < c.currentTerm {
		return false
	}
	if term == c.currentTerm && (c.role == proto.Leader || c.leader != "" && c.leader != from) {
		c.Info("ignore leader", from, "it claims to lead term %d, which %s leads", term, c.leader)
		return false
	}
	if c.leader != from || term > c.currentTerm || c.role != proto.Follower {
		c.Info("follow leader", from, "it leads term %d", term)
		c.becomeFollower(now, term, from)
	}
	c.noteAdded(h.Disk)
	c.recordFirstLeader(from)
	c.leaderAddress, c.leaderIncarnation, c.deadlock, c.claimed = address, h.Incarnation, "", nil
	c.leaderContact, c.followedTerm = now, term
	c.failover.end()
	c.restartTimer(now, usualWait)
	return true
}

// handleHeartbeatResponse counts an answer to this leader as contact. An answer from a later term
// does not count, and ends the leadership (§3.3).
func (c *Core) handleHeartbeatResponse(now time.Duration, e *ResponseReceived) {
	response, _ := e.Response.(*proto.HeartbeatResponse)
	if response == nil {
		if p := c.Peer(e.From); p != nil && e.Term == c.currentTerm {
			p.lastError = proto.ErrorText(e.Err)
			if p.removed && c.configuration.Index <= c.commitIndex && errors.Is(e.Err, proto.ErrOtherDisk) {
				p.knowsRemoval = true // its data is gone, so nobody is left to tell
			}
		}
		return
	}
	if c.stepsDownFor(now, e.From, response.Term) || c.role != proto.Leader || e.Term != c.currentTerm || response.Term != c.currentTerm {
		return
	}
	if p := c.Peer(e.From); p != nil {
		p.contact, p.lastError = now, ""
		p.answer(now, min(response.Round, c.round), c.settings.HeartbeatInterval)
		p.quiet = time.Duration(min(response.Quiet, math.MaxInt64))
		if c.IsAfterReads(response.Round) {
			p.retryAt = now // it is reachable, so try again what was lost
		}
		p.knowsRemoval = p.removalRound > 0 && response.Round >= p.removalRound
		c.renewLease()
	}
}

// IsAfterReads reports whether a round has begun after the last one for reads. Those may come thousands of times in a second.
func (c *State) IsAfterReads(round uint64) bool { return c.readRound == 0 || round > c.readRound }

// FollowerHeard reports that a follower was alive at a time, although it got no heartbeat. That answers no round, so it
// confirms no read and renews no lease.
type FollowerHeard struct {
	ID proto.NodeID
	At time.Duration
}

func (c *Core) handleFollowerHeard(e FollowerHeard) {
	if p := c.Peer(e.ID); p != nil {
		p.contact = max(p.contact, e.At)
	}
}

// stepsDownFor makes this node a follower if a response has a later term, and reports whether it did. It ignores
// the term of a removed member, which only needs to learn of its removal. The exception is a voter whose removal
// is not committed yet: it may have to lead, and takes no entries from a leader of an earlier term.
func (c *Core) stepsDownFor(now time.Duration, from proto.NodeID, term proto.Term) bool {
	if term <= c.currentTerm || !c.isMember(from, nil) && !c.MaySucceed(from) {
		return false
	}
	c.Info("become follower", from, "it answers from term %d", term)
	c.becomeFollower(now, term, "")
	return true
}

// majorityContact returns when a majority last answered this leader.
func (c *State) majorityContact(now time.Duration) time.Duration {
	return time.Duration(c.QuorumValue(uint64(now), func(p *Progress) uint64 { return uint64(p.contact) }))
}

// LeaderContact returns Status.LeaderContact, and whether there is one.
func (c *State) LeaderContact(now time.Duration) (time.Duration, bool) {
	if c.role == proto.Leader {
		return c.majorityContact(now), true
	}
	return max(c.leaderContact, c.ledUntil), c.HasLeaderContact() || c.ledUntil > 0
}
