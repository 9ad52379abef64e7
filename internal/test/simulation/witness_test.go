package simulation

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
)

// In some runs a machine is a witness. It meets the faults and the operators that all machines meet. This file has what its
// own operator does, witness_checks_test.go has its rules, and full_witness_test.go what happens at its bound.

// withWitness gives a quarter of the runs a witness.
func (s runSettings) withWitness(random *rand.Rand) runSettings {
	if random.IntN(4) > 0 {
		return s
	}
	s = s.drawWitness(random)
	s.faultPhase += 3 * electionTimeout // for its addition
	return s
}

// drawWitness mostly lets the witness take the place of the third or the fifth member.
func (s runSettings) drawWitness(random *rand.Rand) runSettings {
	s.witnessBytes = pick(random, 1, 2<<10, 2<<10, 8<<10, amplyBytes)
	s.unapplied = pick(random, 1<<10, 1<<10, s.unapplied) // a full witness still takes that much
	s.hasSecondWitness = random.IntN(3) == 0
	s.listsWitness = s.allJoin && !s.updates && s.nodes >= 3 && random.IntN(2) == 0
	if !s.listsWitness && s.nodes >= 3 && random.IntN(8) > 0 {
		s.nodes--
	}
	return s
}

// hasWitness reports whether a run of nodes or of hosts has one.
func (s *simulation) hasWitness() bool {
	return s.settings.witnessBytes > 0 || s.hosts != nil && s.hosts.sizes.hasWitnesses
}

// isWitnessAt reports whether a machine begins as a witness. Founders come first among the positions.
func (s runSettings) isWitnessAt(position int) bool {
	first := s.nodes - int(proto.BoolToUint(s.listsWitness))
	return s.witnessBytes > 0 && (position == first || position == first+1 && s.hasSecondWitness)
}

// mayConvert sometimes lets a machine whose disk is empty return as the other kind of member.
func (n *node) mayConvert(random *rand.Rand) {
	if n.settings.witnessBytes > 0 && n.number >= n.settings.nodes && random.IntN(4) == 0 {
		n.isWitness = !n.isWitness
		n.world.Count("ids that came back as the other kind")
	}
}

// witnessOf returns the witness of a configuration, or nil.
func (s *simulation) witnessOf(one proto.Configuration) *node {
	if id := one.Witness(); id != "" {
		return s.nodes[s.nodes[0].numberOf(id)]
	}
	return nil
}

// withoutWitness returns a configuration in which only the data members count.
func (s *simulation) withoutWitness(one proto.Configuration) proto.Configuration {
	isWitness := func(id proto.NodeID) bool { return id == one.Witness() }
	one.Incoming, one.Outgoing = slices.DeleteFunc(slices.Clone(one.Incoming), isWitness), slices.DeleteFunc(slices.Clone(one.Outgoing), isWitness)
	one.Members = slices.DeleteFunc(slices.Clone(one.Members), func(m proto.Member) bool { return m.Witness })
	return one
}

// healthyDataMembers returns the healthy members that have a state.
func (s *simulation) healthyDataMembers() []*node {
	return slices.DeleteFunc(s.healthyMembers(), func(n *node) bool { return n.isWitness })
}

// startWitnessOperator has an operator look after the witness for the whole run.
func startWitnessOperator(s *simulation, isFaulty bool) {
	if s.settings.witnessBytes == 0 {
		return
	}
	random := s.world.Random(s.name + "witness operator")
	var act func()
	act = func() {
		s.world.After(time.Duration(random.Int64N(int64(electionTimeout))), act)
		switch o := (operator{s, s.leader(), random}); {
		case o.leader == nil || s.changing() || s.faultsOver:
		case o.configuration().Witness() == "" || random.IntN(8) == 0:
			o.addWitness()
		case isFaulty && random.IntN(3) == 0:
			o.leaveToWitness()
		}
	}
	s.world.After(heartbeatInterval, act)
}

// addWitness adds a witness as a voter, even if the cluster has one.
func (o operator) addWitness() {
	others := slices.DeleteFunc(slices.Clone(o.nodes), func(n *node) bool { return !n.isWitness || o.mayBelong(n) || n.isUnsound() })
	if len(others) == 0 {
		return
	}
	n, isSecond := pick(o.random, others...), o.configuration().Witness() != ""
	if n.host == nil {
		n.inUse, n.retired = true, false
		n.start()
	}
	m := o.member(n.id, proto.Voter)
	p := procedure.NewLeaderCall(proto.ForwardAddVoter, proto.NewMemberCall(m), 0)
	o.call(o.leader, p, []proto.MemberChange{{Kind: proto.ChangeAdd, Member: m}}, func(_ proto.Index, err error) {
		if err == nil {
			o.world.Count("witnesses added")
		} else if isSecond {
			o.world.Count("second witnesses refused")
		}
	})
}

// leaveToWitness cuts data followers off until commits need the witness. They often return just as the leader fails, so that the
// witness has the longest log. Random faults seldom meet like that.
func (o operator) leaveToWitness() {
	lasts := o.leader.upTo(6 * electionTimeout)
	for _, n := range o.spareDataVoters() {
		o.injectAfter(0, sim.Fault{Kind: pick(o.random, sim.Isolate, sim.Kill), For: lasts, Node: n.number})
	}
	if o.random.IntN(4) > 0 {
		kind := pick(o.random, sim.Isolate, sim.Kill, sim.PowerCut, sim.Wipe)
		o.injectAfter(lasts, sim.Fault{Kind: kind, For: o.leader.upTo(6 * electionTimeout), Node: o.leader.number, Seed: o.random.Uint64()})
	}
}

// injectAfter adds a fault to the plan, unless the faults are over by then.
func (s *simulation) injectAfter(delay time.Duration, f sim.Fault) {
	s.world.After(delay, func() {
		if !s.faultsOver {
			s.world.Inject(sim.Plan{f}, s.network, s.faults)
		}
	})
}

// disturbLeadingWitness sometimes lets a fault hit a witness that leads, or its successor, because that lasts only a moment.
func (n *node) disturbLeadingWitness() {
	if n.faultsOver || n.random.IntN(2) == 0 {
		return
	}
	n.injectAfter(n.upTo(4*time.Millisecond), sim.Fault{
		Kind: pick(n.random, sim.Kill, sim.PowerCut, sim.Isolate, sim.Freeze, sim.Corrupt), Node: pick(n.random, n, pick(n.random, n.nodes...)).number,
		For: n.upTo(2 * electionTimeout), Seed: n.random.Uint64(),
	})
}

// spareDataVoters returns as many data followers as a majority can do without.
func (o operator) spareDataVoters() (spare []*node) {
	for _, i := range o.random.Perm(len(o.nodes)) {
		n := o.nodes[i]
		stays := func(other *node) bool { return other != n && !slices.Contains(spare, other) }
		if n != o.leader && !n.isWitness && o.configuration().Votes(n.id) && o.isQuorum(o.configuration(), stays) {
			spare = append(spare, n)
		}
	}
	return spare
}

// removeWitness does what the refusal of a restore advises.
func (s *simulation) removeWitness() {
	if o := (operator{s, s.leader(), s.random}); o.leader != nil && o.configuration().Witness() != "" {
		o.ask(o.configuration().Index, []proto.MemberChange{remove(o.configuration().Witness())}, o.counting("witnesses removed for a restore"))
	}
}
