package driver

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	proto "github.com/raft/raft/internal/proto"
)

// Which of the fit members is preferred as leader. Package fitness has the order.

func (d *Driver) ranking() fitness.Ranking {
	return fitness.Ranking{Group: d.core.Settings().Group, Balances: d.settings.Balances}
}

func (d *Driver) asMember(id proto.NodeID) fitness.Member {
	m := fitness.Member{ID: id, Priority: d.priorityOf(id), IsDraining: d.host.IsDraining}
	if id != d.core.ID() {
		m.IsDraining = d.links().To(id).IsDraining
	}
	return m
}

// isPreferredToSelf reports whether another member should lead instead of this node, if it is as fit.
func (d *Driver) isPreferredToSelf(id proto.NodeID) bool {
	return id != d.currentOrder().witness && d.ranking().ComparePreferences(d.asMember(id), d.asMember(d.core.ID())) < 0
}

// electionPenalty makes a replica on a draining host campaign after those that are as fit. So does one that cannot call
// a majority.
func (d *Driver) electionPenalty() fitness.Penalty {
	if d.core.IsWitness() {
		return witnessReluctance
	}
	return d.penalty + fitness.Penalty(proto.BoolToUint(d.host.IsDraining || d.probes.hasLostMajority))
}

// isOutranked reports whether another voter is preferred to this leader. That counts once the configuration is committed,
// so that the call which states it gets its result first.
func (d *Driver) isOutranked() bool {
	c := d.core
	if !d.currentOrder().hasPriorities && !d.settings.Balances && !d.host.IsDraining {
		return false
	}
	return c.IsConfigurationFinal() && slices.ContainsFunc(c.Configuration().Incoming, d.isPreferredToSelf)
}

// order is what follows from the priorities in one configuration.
type order struct {
	ahead         []proto.NodeID // the members whose turn to campaign comes before this node's
	hasPriorities bool
	witness       proto.NodeID // "": there is none
	lastWitness   proto.NodeID // that one, or one that was removed, which may still lead
	builtFor      uint64       // see [core.State.Reconfigured]
}

func (d *Driver) currentOrder() *order {
	if c := d.core; d.order.builtFor != c.Reconfigured() {
		members := c.Configuration().Members
		d.order = order{
			ahead:         d.ranking().Ahead(d.asMember(c.ID()), members),
			hasPriorities: slices.ContainsFunc(members, func(m proto.Member) bool { return m.Priority > 0 }),
			witness:       c.Configuration().Witness(),
			lastWitness:   d.findLastWitness(),
			builtFor:      c.Reconfigured(),
		}
		d.order.ahead = Without(d.order.ahead, d.order.witness)
	}
	return &d.order
}

// giveFirstTurn lets the initial member with the first rank campaign as soon as it has entry 1.
func (d *Driver) giveFirstTurn(now time.Duration) {
	if d.core.Configuration().Index == core.BootstrapIndex && d.core.MayLead() && !d.core.IsWitness() && !d.host.IsDraining &&
		!slices.ContainsFunc(d.currentOrder().ahead, d.core.Configuration().Votes) {
		d.step(now, core.FirstTurnGiven{})
	}
}
