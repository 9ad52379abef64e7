package core

import (
	"math"
	"math/rand/v2"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// electionTimer says when a node that does not lead campaigns (§3.4).
type electionTimer struct {
	deadline    time.Duration
	isPostponed bool // the last tick has found an election due, and the conditions against it
	isFirstTurn bool // the present wait is that of [FirstTurnGiven]

	extendedTo   time.Duration // the deadline that was set because this process was paused
	askedAgainBy time.Duration // the latest end of a refused candidate's next wait
	gaveWayIn    proto.Term    // the last term in which this node won a pre-election and let others campaign first
}

// electionWait is a kind of wait before an election.
type electionWait uint8

const (
	usualWait      electionWait = iota
	noWait                      // no other node can lead, or this one has only asked in the wrong term
	reluctantWait               // the waits of all other voters end first, even if they have received one more heartbeat
	lastResortWait              // the voters that have just granted their pre-votes campaign first
	abstainingWait              // the others elect a leader, even if their first attempts fail
	removedWait                 // until a removed node stops, see [Core.postponeStop]
)

// restartTimer begins a wait. That of a removed node ends with its stop, so nothing shortens it.
func (c *Core) restartTimer(now time.Duration, wait electionWait) {
	if c.removed {
		wait = removedWait
	}
	c.timer.deadline, c.timer.isFirstTurn = now+c.lengthOf(now, wait), false
}

func (c *Core) lengthOf(now time.Duration, wait electionWait) time.Duration {
	timeout, interval := c.settings.ElectionTimeout, c.settings.HeartbeatInterval
	switch wait {
	case noWait:
		return 0
	case reluctantWait:
		return max(timeout, c.timer.askedAgainBy-now) + interval
	case lastResortWait:
		return 2*timeout + interval
	case abstainingWait:
		return 4*timeout + c.drawElectionWait()
	case removedWait:
		return 3 * timeout
	default:
		return c.drawElectionWait()
	}
}

// drawElectionWait returns a random wait from [ElectionTimeout, 2*ElectionTimeout). Each wait is
// drawn anew, so that nodes that campaigned together do not keep doing so (§3.4).
//
// With up to three voters, short waits are likelier than long ones. At most two voters remain when
// the leader fails. The first of them campaigns about a tenth sooner that way, and they collide so
// rarely that even the slowest elections are faster. More voters would collide too often.
func (c *Core) drawElectionWait() time.Duration {
	timeout := c.settings.ElectionTimeout
	share := rand.New(&c.random).Float64()
	if c.configuration.Voters() <= 3 {
		share *= math.Sqrt(share)
	}
	return timeout + time.Duration(share*float64(timeout))
}

// StartClock shifts the waits of a core that was made at time 0, so that they begin now.
func (c *Core) StartClock(now time.Duration) {
	c.timer.deadline += now
	c.quietAfterStart += now
	c.startedAt += now
}

// claimElection tells the driver that an election is due, and reports whether it may begin now.
func (c *Core) claimElection() bool {
	c.out.Campaigns, c.timer.isPostponed = true, c.conditions.IsPostponed
	return !c.timer.isPostponed
}

// handleProcessPaused extends the election wait if it ended while this process was paused, because
// heartbeats from that time may still be unread. It does so only once, since a machine may be slow
// for long.
func (c *Core) handleProcessPaused(now time.Duration, e ProcessPaused) {
	if c.role == proto.Leader || c.SoleVoter() || now < c.timer.deadline || c.timer.deadline == c.timer.extendedTo {
		return
	}
	c.restartTimer(now, usualWait)
	c.timer.extendedTo = c.timer.deadline
	c.Warn("wait for a leader again", "", "this process was paused for %v or more", e.Late)
}

// letAskAgain records that this node has refused a voter only because it is quiet. The voter may have missed the
// leader's last heartbeat. If this node is reluctant by the time of [Core.campaign], it waits for the voter's next
// attempt. The quiet period bounds the delay.
func (c *Core) letAskAgain(now time.Duration, r *proto.VoteRequest) {
	if c.role == proto.Follower && c.configuration.MayLead(r.From) && !c.log.MoreUpToDate(r.LastLogIndex, r.LastLogTerm) {
		c.timer.askedAgainBy = now + 2*c.settings.ElectionTimeout
	}
}

// givesWay makes a node that is the last resort wait after it has won a pre-election, once in a term. It reports whether it
// does.
func (c *Core) givesWay(now time.Duration) bool {
	if !c.conditions.IsLastResort || c.timer.gaveWayIn == c.currentTerm {
		return false
	}
	c.timer.gaveWayIn = c.currentTerm
	c.Info("let others campaign first", "", "a majority would grant its vote, but any other voter would serve better")
	c.becomeFollower(now, c.currentTerm, "")
	c.restartTimer(now, lastResortWait)
	return true
}

// LeaderHeard reports that the leader was alive at a time, although it sent no heartbeat.
type LeaderHeard struct{ At time.Duration }

// handleLeaderHeard makes a follower's election wait and its quiet period count from then.
func (c *Core) handleLeaderHeard(e LeaderHeard) {
	if e.At > c.leaderContact {
		c.leaderContact = e.At
		c.restartTimer(e.At, usualWait)
	}
}
