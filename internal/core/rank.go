package core

import (
	"cmp"

	proto "github.com/raft/raft/internal/proto"
)

// Which host should lead a group. Each group ranks the hosts in its own order, so leaders spread without a coordinator.

// rank is a hash of a group and a member. Members of all releases must agree on it.
func rank(group proto.GroupID, id proto.NodeID) uint64 {
	const odd = 0x9e3779b97f4a7c15
	h := uint64(group) * odd
	for i := range len(id) {
		h = (h ^ h>>32 ^ uint64(id[i])) * odd
	}
	return (h ^ h>>32) * odd
}

// CompareRanks is negative if one comes before other. Group 0 may have plain nodes, which go by their IDs.
func CompareRanks(group proto.GroupID, one, other proto.NodeID) int {
	if group != 0 {
		return cmp.Or(cmp.Compare(rank(group, one), rank(group, other)), cmp.Compare(one, other))
	}
	return cmp.Compare(one, other)
}

// comparePreferences is negative if one should lead instead of other: because only other's host is draining, by
// priority, or by rank if the host balances its leaders.
func (c *Core) comparePreferences(one, other proto.NodeID) int {
	order := cmp.Or(
		cmp.Compare(proto.BoolToUint(c.isDraining(one)), proto.BoolToUint(c.isDraining(other))),
		cmp.Compare(c.priorityOf(other), c.priorityOf(one)),
	)
	if order == 0 && c.settings.Balances {
		return CompareRanks(c.settings.Group, one, other)
	}
	return order
}

func (c *Core) isDraining(id proto.NodeID) bool {
	if id == c.settings.ID {
		return c.host.IsDraining
	}
	return c.links().To(id).IsDraining
}

// electionPenalty makes a replica on a draining host campaign after those that are as fit.
func (c *Core) electionPenalty() penalty {
	return c.penalty + penalty(proto.BoolToUint(c.host.IsDraining))
}

// isOutranked reports whether another voter is preferred to this leader.
func (c *Core) isOutranked() bool {
	var highest uint8
	for i := range c.configuration.Members {
		highest = max(highest, c.configuration.Members[i].Priority)
	}
	if highest == 0 && !c.settings.Balances && !c.host.IsDraining {
		return false
	}
	for _, id := range c.configuration.Incoming {
		if c.comparePreferences(id, c.settings.ID) < 0 {
			return true
		}
	}
	return false
}
