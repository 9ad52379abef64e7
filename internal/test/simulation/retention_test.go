package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/raft/raft/internal/core"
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
	offered     []proto.Index // the snapshots that leaders have sent to it, in whole or in part, and where their logs began
	unoffered   proto.Index   // the last entry that one of those leaders lacked, or did not keep for readers

	legacies    map[uint64]*legacy // by incarnation
	deferredTo  proto.Index        // the last snapshot that has waited for its entries
	deferredFor proto.NodeID
}

// legacy is what leaders retained while they sent an incarnation entries or a snapshot.
type legacy struct {
	from      []proto.Index // 0: nothing
	isSettled bool          // the node has a log, or its own request

	isFollowed bool // it has inherited, and has no request of its own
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
	n.retainingIn, n.legacyOf(disk).isSettled = epoch, true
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
			n.retainedFrom, n.leastAsked, n.retainedBy, n.legacyOf(disk).isFollowed = from, from, disk, false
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

// keptForReaders returns from which entry on a member says that it retains its log, or 0.
func (n *node) keptForReaders() proto.Index {
	if n.driver == nil || n.driver.Learned().Retention.From == 0 {
		return 0
	}
	if s := n.driver.Status(n.clock.Now()); !s.RetentionLost {
		return s.RetainedFrom
	}
	return 0
}

// noteOffer records a chunk that a leader sends to the node. If that retains entries, the node can have its whole log, unless the
// log would do for it and it is only full.
func (n *node) noteOffer(leader *node, chunk *proto.InstallSnapshot) {
	from, base := leader.keptForReaders(), leader.driver.Compacted().Index
	for _, index := range []proto.Index{chunk.LastIndex, base} {
		if !slices.Contains(n.offered, index) {
			n.offered = append(n.offered, index)
		}
	}
	if from == 0 || base < leader.driver.Learned().AcceptedAt || proto.RetainedIn(chunk).From == 0 && n.wasShortOfSpace() {
		from, base = 0, slices.Max(n.offered)
	}
	n.unoffered = max(n.unoffered, base)
	n.noteLegacy(chunk.Disk, from)
}

// noteCandidate records a request for the node's vote. A snapshot that the candidate lacks does not wait for its entries any longer.
func (n *node) noteCandidate(m *proto.VoteRequest) {
	if n.driver != nil && max(m.LastLogIndex, n.driver.Commit()) < n.deferredTo {
		n.unoffered = max(n.unoffered, n.deferredTo)
	}
}

// noteEntries records what a leader retains when it sends entries to the node. One that is lost promises nothing.
func (n *node) noteEntries(leader *node, m *proto.AppendEntries) {
	if proto.ForFollowerIn(m).IsAwaited { // its snapshot does not wait for its entries any longer
		n.unoffered = max(n.unoffered, slices.Max(append([]proto.Index{n.deferredTo}, n.offered...)))
	}
	if l := n.legacyOf(m.Disk); !l.isSettled || l.isFollowed {
		n.noteLegacy(m.Disk, leader.keptForReaders())
	}
}

func (n *node) legacyOf(incarnation uint64) *legacy {
	if n.legacies == nil {
		n.legacies = map[uint64]*legacy{}
	}
	if n.legacies[incarnation] == nil {
		n.legacies[incarnation] = &legacy{isSettled: n.last > core.BootstrapIndex || n.driver == nil || n.driver.Last() > core.BootstrapIndex}
	}
	return n.legacies[incarnation]
}

func (n *node) noteLegacy(incarnation uint64, from proto.Index) {
	if l := n.legacyOf(incarnation); !slices.Contains(l.from, from) {
		l.from = append(l.from, from)
	}
}

// checkLegacy requires that a new member retains what its leader did. That is a promise like one of RetainLog, and rises and ends with the leader's.
func (n *node) checkLegacy() {
	l := n.legacies[n.durable.Incarnation]
	if l != nil && l.isFollowed && n.retainedFrom > 0 {
		if n.retainedFrom = max(n.retainedFrom, slices.Max(l.from)); slices.Contains(l.from, 0) {
			n.retainedFrom = 0
		}
	}
	if l == nil || l.isSettled || n.last <= core.BootstrapIndex || n.isWitness {
		return
	}
	l.isSettled = true
	switch from := n.driver.Learned().Retention.From; {
	case slices.Contains(l.from, 0):
	case n.driver.Role() == proto.Leader && n.driver.TermAt(core.BootstrapIndex+1) == n.driver.Term(): // a crash took what it was sent, and its entries are its own
	case !slices.Contains(l.from, from):
		n.judge.Failf("a new member retains what its leader does", "%s retains from %d on, and its leaders from %v", n.id, from, l.from)
	default:
		n.retainedFrom, n.leastAsked, n.retainedBy, l.isFollowed = slices.Max(l.from), from, n.durable.Incarnation, true
		n.world.Count("retentions inherited")
	}
}

// countDeferral counts what happens while a snapshot waits for its entries.
func (n *node) countDeferral() {
	c := n.driver
	switch {
	case c.Snapshot() <= c.Commit():
	case c.Snapshot() != n.deferredTo:
		n.deferredTo, n.deferredFor = c.Snapshot(), c.Leader()
	case c.Leader() != n.deferredFor:
		n.deferredFor = c.Leader()
		n.world.Count("deferred snapshots that outlasted a leader or a process")
	}
}

// checkRetention requires a documented reason once retained entries are gone, and that the status shows the loss.
func (n *node) checkRetention() {
	n.checkLegacy()
	n.countDeferral()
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
	case slices.ContainsFunc(n.offered, isGone) && (from <= n.unoffered || n.missesNothing(from, c.Compacted().Index)):
		n.world.Count("retentions lost to a snapshot")
	case isGone(n.deferredTo) && c.Leader() == "" && c.MayLead():
		n.world.Count("retentions lost to an election")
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
