package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
)

// What callers of RetainLog were promised, and why a member may break that.

// retentionState is what a simulation knows about the entries that a machine keeps for readers.
type retentionState struct {
	retainedFrom proto.Index // the disk keeps the entries from here on, whichever open request takes effect; 0: none
	leastAsked   proto.Index // of the requests that may be in effect; the loss of that entry may end the retention
	retainedBy   uint64      // that incarnation
	retainingIn  int         // the epoch with a request under way; 0: none

	skippedTo   proto.Index   // the last entry that its state has got without applying it
	rescuedIn   int           // the last epoch in which it has begun to replace damaged data
	rescuedUpTo proto.Index   // what was committed then
	offered     []proto.Index // the snapshots that leaders have sent to it, in whole or in part
}

// promised returns the first entry that the present disk must keep, or 0.
func (n *node) promised() proto.Index {
	if n.retainedBy != n.durable.Incarnation || n.isOutdated {
		return 0
	}
	return n.retainedFrom
}

// retain calls RetainLog, unless another call is under way.
func (n *node) retain(from proto.Index, done func(error)) {
	if n.driver == nil || n.retainingIn == n.epoch {
		return
	}
	epoch, isWitness, disk := n.epoch, n.isWitness, n.driver.Settings().Incarnation
	n.retainingIn = epoch
	n.world.Log(sim.Line{Kind: "ask to retain", Node: n.number, Peer: -1, Text: fmt.Sprint(n.name, "from entry ", from)})
	if was := n.promised(); from == 0 || was == 0 {
		n.retainedFrom = 0
	} else if compacted := n.driver.Compacted().Index; from > compacted || n.missesNothing(from, compacted) { // otherwise it is refused, and changes nothing
		n.retainedFrom, n.leastAsked = max(was, from), min(n.leastAsked, from)
	}
	n.call(0, func(ctx context.Context, r *replica.Replica) {
		err := r.RetainLog(ctx, from)
		if n.retainingIn == epoch {
			n.retainingIn = 0
		}
		n.world.Log(sim.Line{Kind: "retain", Node: n.number, Peer: -1, Text: fmt.Sprint(n.name, "from entry ", from, ": ", err)})
		n.checkServed(isWitness, "a request to retain", err)
		switch {
		case err == nil:
			n.retainedFrom, n.leastAsked, n.retainedBy = from, from, disk
			if n.driver != nil && n.epoch == epoch && n.rescuedIn != epoch { // the rescue of an earlier process explains no later loss
				n.rescuedUpTo = 0
			}
			n.world.Count("retentions recorded")
		case errors.Is(err, proto.ErrCompacted):
			n.checkGap(from, err)
			n.world.Count("retentions that came too late")
		case !n.mayFailReader(err):
			n.judge.Failf("documented errors", "a request to retain on %s ends with %v", n.id, err)
		}
		done(err)
	})
}

// endRetentions has all members of a cluster give up what they retain.
func (s *simulation) endRetentions() {
	for _, n := range s.nodes {
		if s.settings.readers > 0 {
			n.retain(0, func(error) {})
		}
	}
}

// noteOffer records a chunk that is sent to the node.
func (n *node) noteOffer(chunk *proto.InstallSnapshot) {
	if !slices.Contains(n.offered, chunk.LastIndex) {
		n.offered = append(n.offered, chunk.LastIndex)
	}
}

// checkRetention requires a documented reason once retained entries are gone, and that the status shows the loss.
func (n *node) checkRetention() {
	from, c := n.promised(), n.driver
	if from == 0 || n.leastAsked > c.Compacted().Index {
		return
	}
	if s := c.Status(n.clock.Now()); s.RetainedFrom == from && !s.RetentionLost && from <= c.Compacted().Index && n.missesNothing(from, c.Compacted().Index) {
		return
	}
	n.retainedFrom = 0
	isGone := func(index proto.Index) bool { return index >= from && index <= c.Compacted().Index }
	switch {
	case from > c.Compacted().Index:
		return
	case isGone(c.Configuration().Restore.To.Index):
		n.world.Count("retentions lost to a restore")
	case isGone(c.Configuration().Gap.End()):
		n.world.Count("retentions lost to a recovery")
	case slices.ContainsFunc(n.offered, isGone):
		n.world.Count("retentions lost to a snapshot")
	case isGone(c.Learned().AcceptedAt): // new members must get that state, and not the log
		n.world.Count("retentions lost to an accepted state")
	case n.rescuedIn == n.epoch || from <= n.rescuedUpTo:
		n.world.Count("retentions lost to a rescue")
	case n.excusesLostRetention():
		n.world.Count("retentions lost to a lack of space")
	default:
		n.judge.Failf("retained entries stay", "%s retains from %d on, and has compacted entry %d", n.id, from, c.Compacted().Index)
	}
	if s := c.Status(n.clock.Now()); s.RetainedFrom == from && !s.RetentionLost {
		n.judge.Failf("the status is true", "%s has lost the entries from %d on, and says %+v", n.id, from, s)
	}
}
