package driver

import (
	"cmp"
	"time"

	"github.com/raft/raft/internal/core"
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
func (d *Driver) comparePreferences(one, other proto.NodeID) int {
	c := d.core
	order := cmp.Or(
		cmp.Compare(proto.BoolToUint(d.isDraining(one)), proto.BoolToUint(d.isDraining(other))),
		cmp.Compare(d.priorityOf(other), d.priorityOf(one)),
	)
	if order == 0 && d.settings.Balances {
		return CompareRanks(c.Settings().Group, one, other)
	}
	return order
}

func (d *Driver) isDraining(id proto.NodeID) bool {
	c := d.core
	if id == c.ID() {
		return d.host.IsDraining
	}
	return d.links().To(id).IsDraining
}

// electionPenalty makes a replica on a draining host campaign after those that are as fit.
func (d *Driver) electionPenalty() penalty {
	return d.penalty + penalty(proto.BoolToUint(d.host.IsDraining))
}

// isOutranked reports whether another voter is preferred to this leader. That counts once the configuration is committed,
// so that the call which states it gets its result first.
func (d *Driver) isOutranked() bool {
	c := d.core
	var highest uint8
	for i := range c.Configuration().Members {
		highest = max(highest, c.Configuration().Members[i].Priority)
	}
	if highest == 0 && !d.settings.Balances && !d.host.IsDraining || !c.IsConfigurationFinal() {
		return false
	}
	for _, id := range c.Configuration().Incoming {
		if d.comparePreferences(id, c.ID()) < 0 {
			return true
		}
	}
	return false
}

// order is the result of membersAhead for one configuration.
type order struct {
	ahead    []proto.NodeID
	builtFor uint64 // see View.Reconfigured
}

// membersAhead returns the members whose turn to campaign comes before this node's: by priority, then by rank.
func (d *Driver) membersAhead() []proto.NodeID {
	c, o := d.core, &d.order
	if o.builtFor == c.Reconfigured() {
		return o.ahead
	}
	*o = order{builtFor: c.Reconfigured()}
	own := d.priorityOf(c.ID())
	for _, m := range c.Configuration().Members {
		if m.Priority > own || m.Priority == own && CompareRanks(c.Settings().Group, m.ID, c.ID()) < 0 {
			o.ahead = append(o.ahead, m.ID)
		}
	}
	return o.ahead
}

// handleFoundingRequested lets the founder with the first rank campaign early.
func (d *Driver) handleFoundingRequested(now time.Duration, e core.FoundingRequested) {
	c := d.core
	wasNew := c.IsNew()
	d.step(now, e)
	if wasNew && !c.IsNew() && c.Settings().Group != 0 && !d.host.IsDraining && len(d.membersAhead()) == 0 {
		d.step(now, core.FirstTurnGiven{HasListened: e.HasListened})
	}
}
