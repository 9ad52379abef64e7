package core

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	proto "github.com/raft/raft/internal/proto"
)

// Why an election was not won, for operators. No decision depends on it.

// lostBallot returns the ballot of a voter that did not answer, or that rejected the request
// without looking at it.
func lostBallot(err error) ballot {
	if refusal, ok := proto.AsRemoteError(err); ok {
		return ballot{reason: proto.RemoteText(refusal), isOther: errors.Is(refusal, proto.ErrOtherDisk)}
	}
	return ballot{lost: true, reason: proto.ErrorText(err)}
}

// IncarnationClaimed reports that a node with this id and incarnation has asked to join while no leader is known.
type IncarnationClaimed struct {
	ID          proto.NodeID
	Incarnation uint64
}

// handleIncarnationClaimed records a member that has returned with another incarnation. Vote requests do not find
// that out if its address has changed too.
func (c *Core) handleIncarnationClaimed(e IncarnationClaimed) {
	if proto.IncarnationsDiffer(c.configuration.Incarnation(e.ID), e.Incarnation) && !slices.Contains(c.claimed, e.ID) {
		c.claimed = append(c.claimed, e.ID)
	}
}

// checkDeadlock warns once if so many voters have lost their disks that the others can never elect a leader.
func (c *Core) checkDeadlock() {
	var lost []proto.NodeID
	for _, id := range proto.SortedKeys(c.ballots) {
		b := c.ballots[id]
		isElsewhere := b.incarnation == 0 && slices.Contains(c.claimed, id) // and the named incarnation has not answered
		if (b.isOther || isElsewhere) && c.configuration.Incarnation(id) != proto.AnyInitialMember {
			lost = append(lost, id)
		}
	}
	if c.deadlock != "" || HasMajorityWithout(c.configuration, lost, 0) {
		return
	}
	c.deadlock = fmt.Sprintf("no majority is left, because these voters have lost their data: %v. Bring their data back, or recover the cluster with RecoverCluster. If they form a working cluster without %s, it was removed",
		lost, c.settings.ID)
	c.Warn("cannot elect a leader", "", "%s", c.deadlock)
}

// aboutThisNode turns a reason that was written about a peer into one about this node.
var aboutThisNode = strings.NewReplacer("its ", "this node's ", "it ", "this node ")

// DescribeRefusal describes a refusal in words. "It" is the peer that refused.
func DescribeRefusal(r proto.VoteRefusal, leader proto.NodeID) string {
	switch r {
	case proto.RefusalNone:
		return "no reason given"
	case proto.RefusalStaleTerm:
		return "it is in a later term"
	case proto.RefusalHasLeader:
		if leader == "" {
			return "it heard from a leader not long ago"
		}
		return fmt.Sprintf("it hears from a leader, %s", leader)
	case proto.RefusalVoted:
		return "it voted for another candidate"
	case proto.RefusalLongerLog:
		return "its log is more up-to-date"
	case proto.RefusalRestarted:
		return "it restarted less than an election timeout ago"
	case proto.RefusalInstalling:
		return "a snapshot is replacing its log"
	default:
		return fmt.Sprintf("reason %d", r)
	}
}
