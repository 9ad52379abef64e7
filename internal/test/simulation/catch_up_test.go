package simulation

import (
	"fmt"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
)

// The sizes of a catch-up. The state is 6 or 12 times as large as a small LogBytes, and 24 times SnapshotBytes. The load of the
// ward writes about a tenth of what the link carries, so several compactions fall into the transfer.
const (
	largeStateBytes = 96 << 10
	catchUpLinkRate = 32 << 10
	catchUpTime     = 160 * electionTimeout
)

// checkCatchUp keeps a member away until it needs a snapshot. It must then catch up with one, over a slow link and under load.
func (w *ward) checkCatchUp() error {
	g := pick(w.random, w.groups...)
	away := pick(w.random, slices.DeleteFunc(g.membersOnRecord(), func(n *node) bool { return n.isWitness })...)
	isOther := func(n *node) bool { return n != away }
	if away.driver == nil || g.settings.snapshots == 0 || g.settings.removeDeadAfter > 0 || !g.isQuorum(g.members.committed, isOther) {
		return nil
	}
	if g.needsWitness(isOther) && (g.settings.mayFillWitness() || g.settings.volumeBytes > 0 || away.host != nil) {
		return nil // a full witness would end the load
	}
	isOver := false
	defer func() { isOver = true }()
	for _, other := range w.groups {
		w.load(&patient{simulation: other}, func() bool { return isOver })
	}
	g.ballast, away.arrived = largeStateBytes, nil
	if g.settings.volumeBytes > 0 {
		g.ballast = min(largeStateBytes, int(g.settings.volumeBytes/32))
	}
	last := away.driver.Last()
	w.world.Log(sim.Line{Kind: "stays away for a large snapshot", Node: away.number, Peer: -1})
	w.eachOn(away.number, (*node).kill)
	if err := w.leaveBehind(g, away, last); err != nil {
		return err
	}
	if away.driver == nil { // the end of an earlier fault may have started it
		w.slowLinksTo(g, away)
		if away.host != nil {
			away.host.start()
		}
		away.start()
		if err := w.awaitCatchUp(g, away); err != nil {
			return err
		}
	}
	isOver = true
	w.cure()
	return w.awaitReadiness()
}

// leaveBehind has the other members take snapshots until their logs start after an entry.
func (w *ward) leaveBehind(g *simulation, away *node, last proto.Index) error {
	for began := w.world.Now(); !w.stop(); w.pass(4 * electionTimeout) {
		others := slices.DeleteFunc(g.membersOnRecord(), func(n *node) bool {
			return n == away || n.isWitness || n.driver != nil && n.driver.Compacted().Index > last+10
		})
		if len(others) == 0 {
			break
		}
		if w.world.Now() > began+catchUpTime {
			return fmt.Errorf("a member that is away holds no log: %s keeps entry %d: %s", others[0].id, last, g)
		}
		g.endRetentions()
		for _, n := range others {
			if n.driver != nil && !g.settings.durable {
				n.takeSnapshot(func(proto.Index, error) {})
			} else if n.driver != nil { // a snapshot would take the place of the stream
				n.replica.Tune(replica.Tuning{SnapshotEntries: 5, SnapshotBytes: 4 << 10, TrailingEntries: n.trailing, SnapshotRate: g.settings.snapshotRate})
			}
		}
	}
	return nil
}

// slowLinksTo limits the links to a machine. One chunk that holds a whole state needs a faster link.
func (w *ward) slowLinksTo(g *simulation, away *node) {
	rate := catchUpLinkRate
	if g.settings.chunkBytes > rate {
		rate *= 8
	}
	for _, n := range g.nodes {
		w.network.Impair(n.number, away.number, sim.Handicap{StreamRate: rate})
	}
}

// awaitCatchUp requires that a member applies a command that was done after its snapshot arrived.
func (w *ward) awaitCatchUp(g *simulation, n *node) error {
	var target proto.Index
	var leader *node
	hasCaughtUp := w.within(catchUpTime, func() bool {
		if len(n.arrived) > 0 && target == 0 && g.leader() != nil {
			leader, target = g.leader(), g.leader().driver.Last()+5
			if target > n.arrived[0]+proto.Index(g.settings.snapshots+g.settings.trailing) {
				w.world.Count("catch-ups that held more than the usual log")
			}
		}
		return target > 0 && n.driver != nil && n.replica.Probe().Reached() >= target
	})
	switch {
	case w.stop():
		return nil
	case !hasCaughtUp:
		return fmt.Errorf("a catch-up ends while the load goes on: %s has got the snapshots %v: %s", n.id, n.arrived, g)
	case len(n.arrived) > 1 && !n.excusesSecondSnapshot(leader):
		return fmt.Errorf("a catch-up ends after one snapshot: %s has got %v: %s", n.id, n.arrived, g)
	}
	w.world.Count("catch-ups under load")
	return nil
}

// waitForView returns for how long a task waits for the open view of a large database. Some do, before they grow their file.
func (n *node) waitForView() time.Duration {
	if n.settings.durable && n.ballast > 0 && n.machine.hasView && n.random.IntN(8) == 0 {
		return 3 * electionTimeout / 2
	}
	return 0
}
