package core

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Who campaigns. In the thesis every voter does once its wait has ended, and leads once it has won.

// decideCampaign decides whether a node campaigns at the end of its election wait. If not, it arranges when to look again, or stops the node.
func (c *Core) decideCampaign(now time.Duration, hadLeader bool) bool {
	switch {
	case !c.MayLead():
		c.waitWithoutVote(now)
	case c.deferred != nil && !hadLeader: // no leader may come without this node
		c.endDeferral(now)
		c.restartTimer(now, usualWait)
	case c.obstacle() != "":
		c.restartTimer(now, usualWait)
		c.Info("do not campaign", "", "the election timeout has passed, but %s", c.obstacle())
	case c.SoleVoter():
		return true
	case hadLeader && c.conditions.Reluctance > 0: // only once, since it has forgotten that leader by the next time
		c.restartTimer(now, reluctantWait)
		c.Info("let others campaign first", "", "the election timeout has passed, but this node could not serve at once")
	default:
		return c.claimElection() // otherwise it stays due, see Conditions.IsPostponed
	}
	return false
}

// decideOnMajority decides whether a node goes on once a majority has granted its votes or pre-votes. If not, it may step down. The first check is needed for
// safety, and the second is a preference.
func (c *Core) decideOnMajority(now time.Duration) bool {
	return !c.withdrawToRebuild(now) && (c.role != proto.PreCandidate || !c.givesWay(now))
}

// obstacle returns why a voter cannot campaign at present, or "".
func (c *Core) obstacle() string {
	if c.conditions.Obstacle == "" && c.IsInstalling() {
		return "a snapshot is replacing the log"
	}
	if c.deferred != nil { // it could not win, and its configuration may be ahead of its log
		return "the log lacks entries that its snapshot covers"
	}
	return c.conditions.Obstacle
}

// waitWithoutVote ends the election wait of a node that may not lead. One that was removed stops. A learner may have moved, so it
// asks for pre-votes only to tell the others its address.
func (c *Core) waitWithoutVote(now time.Duration) {
	c.becomeFollower(now, c.currentTerm, "") // it may have campaigned in the place of a candidate
	switch {
	case c.removed && c.ending == nil && !c.settings.Begins.Joins():
		_ = c.Fail(c.removedError())
	case !c.Counts(c.configuration):
		c.restartTimer(now, usualWait)
	case c.claimElection():
		c.restartTimer(now, usualWait)
		c.askForVotes(proto.VoteRequest{Term: c.currentTerm + 1, PreVote: true}, promise{})
	}
}

// campaignInstead starts a pre-election on a node that would not campaign by itself, and has refused a candidate for
// its log. The candidate takes this node for a voter, so it may be unable to win without it. This node asks the voters
// of its own configuration, does not count itself, and hands over once it has committed an entry (§4.2.2).
//
// It does not wait for its turn, because the candidate has had one.
//
// Each such refusal passes the election to a more up-to-date log, so the chain ends with a winner. That needs a majority
// of the last committed configuration, and of each later one that is in force on a connected node.
func (c *Core) campaignInstead(now time.Duration, candidate proto.NodeID) {
	isOtherIncarnation := c.isMember(c.settings.ID, nil) && !c.Counts(c.configuration)
	if c.role != proto.Follower || c.MayLead() || isOtherIncarnation || c.ending != nil || c.conditions.Obstacle != "" || c.deferred != nil {
		return
	}
	c.Info("ask for pre-votes", candidate, "it needs the vote of this node, which is not a voter but has a more up-to-date log")
	c.becomePreCandidate()
	c.restartTimer(now, usualWait)
	c.askForVotes(proto.VoteRequest{Term: c.currentTerm + 1, PreVote: true}, promise{})
}

// IsAboutToLead reports whether this node is the only voter, and only waits for the end of its quiet period or for
// its own vote, or whether it resumes leading after a restore.
func (c *State) IsAboutToLead(now time.Duration) bool {
	return c.leader == "" && (c.SoleVoter() || now < c.resumption.until) && c.ending == nil
}

// MayLead reports whether this node is a voter, or was one until a change that is not known to be
// committed. In the second case its log may be the longest, so that no other node can win (§4.2.2).
// It then does not count its own vote, and leads only until the change ends.
func (c *State) MayLead() bool {
	return c.mayLeadIn(c.configuration) || c.mayLeadIn(c.ConfigurationAt(c.commitIndex))
}
