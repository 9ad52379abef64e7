package simulation

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
)

// A witness that is full stops the commands while too few data voters follow. That is the one case in which a healthy majority
// does not serve.

// witnessSlack is what a witness may keep beyond its bounds: a batch, and entries that are no commands.
const witnessSlack = 4 << 10

// mayFillWitness reports whether the settings let a witness get full.
func (s runSettings) mayFillWitness() bool { return s.witnessBytes > 0 && s.witnessBytes < amplyBytes }

// needsWitness reports whether a witness votes, and the data voters that satisfy follows are no data quorum.
func (s *simulation) needsWitness(follows func(*node) bool) bool {
	one := s.members.committed
	return one.Votes(one.Witness()) && s.isQuorum(one, func(n *node) bool { return n.isWitness || !follows(n) })
}

// waitsForData is needsWitness for a witness that has little room.
func (s *simulation) waitsForData(follows func(*node) bool) bool {
	w := s.witnessOf(s.members.committed)
	return s.needsWitness(follows) && w.driver != nil && w.driver.WitnessRoom() < wardBytes+witnessSlack/4
}

// relieveWitness does what the error of a full witness advises, if data voters are away for good.
func (s *simulation) relieveWitness() {
	follows := func(n *node) bool { return !n.keptAway && !n.lost }
	if leader := s.leader(); leader != nil && s.excuse(fullWitness, s.waitsForData(follows)) {
		operator{s, leader, s.random}.demoteAbsent(follows)
	}
}

func (o operator) demoteAbsent(follows func(*node) bool) {
	var changes []proto.MemberChange
	for _, m := range o.configuration().Members {
		if m.Role == proto.Voter && !m.Witness && !follows(o.nodes[o.leader.numberOf(m.ID)]) {
			m.Role = proto.Learner
			changes = append(changes, proto.MemberChange{Kind: proto.ChangeUpdate, Member: m})
		}
	}
	o.ask(o.configuration().Index, changes, o.counting("demotions that relieved a witness"))
}

// awaitWitnessRoom requires that a witness gets below its bound once a data quorum follows.
func (s *simulation) awaitWitnessRoom(stop func() bool) error {
	for began := s.world.Now(); !stop(); s.world.RunUntil(s.world.Now()+heartbeatInterval, stop) {
		w, healthy := s.witnessOf(s.members.committed), s.healthyMembers()
		switch {
		case !slices.Contains(healthy, w) || w.driver == nil || s.needsWitness(func(n *node) bool { return slices.Contains(healthy, n) }):
			return nil
		case w.keptBytes() <= s.settings.witnessBytes+wardBytes:
			return nil
		case s.world.Now() > began+recoveryTime:
			return fmt.Errorf("a witness keeps to its bound: %s has %d bytes that it could forget: %s", w.id, w.keptBytes(), s)
		}
	}
	return nil
}

// checkFullWitness stops data voters, and writes until the witness is full. It must keep to its bound, also across a restart,
// and reads go on. Then commands must resume after a demotion, after the return of those voters, or after their return to a
// cluster that has lost its leader.
func (w *ward) checkFullWitness(g *simulation) error {
	leader, witness := g.leader(), g.witnessOf(g.members.committed)
	if leader == nil || witness == nil || !g.members.committed.Votes(witness.id) || g.settings.removeDeadAfter > 0 {
		return nil
	}
	away := operator{g, leader, w.random}.spareDataVoters()
	w.world.Log(sim.Line{Kind: "data voters go away", Node: -1, Peer: -1, Text: g.name})
	for _, n := range away {
		n.keptAway = true
		w.isolate(n.number)
	}
	if err := w.fillWitness(g, witness); err != nil {
		return err
	}
	if w.random.IntN(2) == 0 {
		witness.kill()
		witness.start()
		w.pass(4 * electionTimeout)
	}
	if err := errors.Join(w.fillWitness(g, witness), g.readAll(w.stop)); err != nil {
		return err
	}
	if w.random.IntN(3) > 0 {
		w.network.Heal()
		for _, n := range away {
			n.keptAway = false
		}
		if leader = g.leader(); leader != nil && len(away) > 0 && w.random.IntN(2) == 0 {
			leader.keptAway, away = true, append(away, leader)
			w.isolate(leader.number)
			w.world.Count("leaders lost beside a full witness")
		}
	}
	_, err := g.awaitFreshCommand(w.stop)
	for _, n := range away {
		n.keptAway = false
	}
	if err != nil {
		return err
	}
	w.cure()
	return cmp.Or(w.awaitReadiness(), g.awaitWitnessRoom(w.stop))
}

// fillWitness proposes commands until one is refused, or a large witness has taken many.
func (w *ward) fillWitness(g *simulation, witness *node) error {
	if witness.driver == nil {
		return nil
	}
	most := max(witness.keptBytes(), g.settings.witnessBytes+g.settings.unapplied) + witnessSlack
	commands, size := 40, wardBytes
	if !g.settings.mayFillWitness() && w.random.IntN(4) == 0 { // more than its ledger counts one by one
		commands, size = 600, 1
	}
	for range commands {
		if leader := g.leader(); leader != nil {
			command := fmt.Sprintf("fill%d-%s get k0", len(g.oracle.Operations), strings.Repeat("x", size))
			g.members.largest = max(g.members.largest, 2*wardBytes)
			op := g.oracle.Begin(-1, leader.number, w.world.Now(), command)
			leader.propose(op, func() {})
			w.world.RunUntil(w.world.Now()+recoveryTime, func() bool { return w.stop() || op.Outcome != sim.Pending })
			if op.Outcome == sim.Refused && g.waitsForData(func(n *node) bool { return !n.keptAway }) {
				w.world.Count("witnesses that were filled")
				break
			}
		} else {
			w.pass(electionTimeout)
		}
	}
	if w.stop() || witness.driver == nil {
		return nil
	}
	switch kept, counted := witness.keptBytes(), witness.driver.Status(witness.clock.Now()).WitnessBytes; {
	case kept > most:
		return fmt.Errorf("a witness keeps to its bound: %s has %d bytes, more than %d: %s", witness.id, kept, most, g)
	case int(counted)+witnessSlack < kept:
		return fmt.Errorf("a witness counts what it keeps: %s has %d bytes, and says %d: %s", witness.id, kept, counted, g)
	}
	return nil
}

// keptBytes returns the size of the entries on the disk, as the storage gives them back.
func (n *node) keptBytes() (bytes int) {
	for next := n.driver.Compacted().Index + 1; next <= n.last; {
		entries, err := n.readUncorrupted(next, n.last)
		if err != nil {
			n.judge.Failf("reading back", "node %s cannot read entry %d: %v", n.id, next, err)
			break
		}
		bytes, next = bytes+entries.Size(), proto.LastIndex(entries)+1
	}
	return bytes
}

// groupsWithWitness returns the groups in which a witness is a member.
func (w *ward) groupsWithWitness() []*simulation {
	return slices.DeleteFunc(slices.Clone(w.groups), func(g *simulation) bool { return g.members.committed.Witness() == "" })
}
