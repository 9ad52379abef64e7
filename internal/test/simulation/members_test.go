package simulation

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/wire"
)

// Operators add and remove members, and machines lose their disks. Neither may do what no cluster could survive:
// see isViable and mayForget.

// spareNodes is the number of machines besides the founding members.
const spareNodes = 3

// memberRecords is what a simulation knows about its members.
type memberRecords struct {
	committedIndex proto.Index                  // the latest configuration that was seen committed
	committed      proto.Configuration          // the configuration at that index
	added          map[proto.NodeID]proto.Index // the configuration that added a member last
	changes        []*procedureCall             // that may change which disks are needed
	unknownUntil   time.Duration                // until then a forwarded change may still arrive
	named          map[proto.NodeID][]uint64    // the disks that the log has ever named
	recovered      []proto.Index                // the first configuration after each recovery or restore
	largest        int                          // bytes of an entry with a configuration or a piece of a restore
	foundedTwice   bool                         // there are two clusters, which no node could have prevented

	acked            map[proto.NodeID]ackedChange
	permitted        map[proto.NodeID]time.Duration // until when a finished call, or Admit, may give an id a slot or a vote
	permitting       map[proto.NodeID]int           // such calls that are under way
	heardFromCluster map[*node]bool                 // see [simulation.loseFounders]; nil before that
	firstEntries     map[uint64]string              // by bootstrap number
}

// memberState is the relation of a machine to the cluster.
type memberState struct {
	inUse            bool  // it has a process, or will have one
	retired          bool  // its process has ended after its removal
	joins            bool  // with Config.Join
	emptied          bool  // its disk is not the first one
	lastWriteUnknown bool  // it is unknown how much of its last write is on its disk
	keptAway         bool  // during the liveness check
	oldLeader        *node // the leader that is making it the only voter, or nil
	mute             bool  // it acknowledges no entries
	lost             bool  // it has lost its disk as a member, and was not removed since
	lostAt           proto.Index
	since            time.Duration // when its process started, by its clock
	otherDiskTerm    proto.Term    // the term from which its process knows that another disk counts; 0: it does not

	seen   *driver.Probe // with change, identifies the state that known describes
	change uint64
	noted  proto.Index // the commit index at the last check
	known  []sim.Configuration

	beginsBlank bool   // its first disk has the entry 1 of version 0.4.0
	calledIn    int    // the last epoch in which it has answered a request for another disk
	foundsWith  uint64 // the incarnation whose founding is not durable yet; 0: none
}

// recordMembers records the configurations that the node knows.
func (n *node) recordMembers() {
	c := n.driver
	if n.seen != c || n.change != c.Reconfigured() || n.noted != c.Commit() {
		n.noted = c.Commit()
		n.recordCommittedMembers(c)
	}
	if n.seen == c && n.change == c.Reconfigured() {
		return
	}
	n.seen, n.change, n.known = c, c.Reconfigured(), nil
	before := proto.Configuration{}
	for _, one := range n.configurations() {
		n.known = append(n.known, sim.Configuration{
			Index: uint64(one.Index), Voters: n.numbersOf(one.Incoming), Outgoing: n.numbersOf(one.Outgoing),
			Begins: slices.Contains(n.members.recovered, one.Index),
		})
		for _, m := range one.Members {
			n.recordReturn(m.ID, one.Origins[m.ID].Incarnation)
			if disk := one.Origins[m.ID].Incarnation; disk > 0 && disk != proto.AwaitedIncarnation && !slices.Contains(n.members.named[m.ID], disk) {
				n.members.named[m.ID] = append(n.members.named[m.ID], disk)
			}
			if _, stays := before.Member(m.ID); !stays && before.Index > 0 {
				n.members.added[m.ID] = max(n.members.added[m.ID], one.Index)
			}
		}
		before, n.members.largest = one, max(n.members.largest, wire.EntrySize(len(one.Data)))
	}
	if c.Configuration().IsJoint() && !n.faultsOver && n.random.IntN(10) == 0 {
		n.scheduleRestart()
	}
	if c.Configuration().IsJoint() && n.settings.disturbs && n.random.IntN(4) == 0 { // most joint phases end before that restart
		n.world.Inject(sim.Plan{{Kind: sim.Kill, For: n.upTo(electionTimeout), Node: n.number}}, n.network, injector{n.simulation})
	}
}

// recordCommittedMembers records the committed configurations. A member that lost its disk and was removed counts
// again once it is added.
func (n *node) recordCommittedMembers(c *driver.Probe) {
	for _, one := range n.configurations() {
		if one.Index > c.Commit() {
			break
		}
		if one.Index >= n.members.committedIndex && one.Index != one.Restore.To.Index { // no disk may have that of a restore yet
			n.members.committedIndex, n.members.committed = one.Index, one
			for _, other := range n.nodes {
				other.wasForgotten = other.wasForgotten || other.kept != nil && one.Slot(other.id).ID == ""
			}
		}
		if one.Restore.IsDecided() {
			n.judge.Decide(uint64(one.Restore.To.Index), uint64(one.Restore.To.Term))
		}
		n.checkAcked(one)
		for _, other := range n.nodes {
			if _, member := one.Member(other.id); other.lost && (!member || one.Incarnation(other.id) == proto.AwaitedIncarnation) && one.Index > other.lostAt {
				other.lost = false
				n.judge.Exclude(other.number, false)
				n.world.Count("members without their disk removed")
			}
		}
	}
	if joint := c.Configuration(); joint.IsJoint() && n.driver.Applied() >= joint.Index && !n.faultsOver && n.random.IntN(4) == 0 {
		n.takeSnapshot(func(proto.Index, error) {})
	}
}

// recordReturn records that the log names the disk with which a member returned. The entry that added its earlier
// disk was lost, so it was never removed.
func (s *simulation) recordReturn(id proto.NodeID, disk uint64) {
	for _, n := range s.nodes {
		if n.id == id && n.lost && !n.isOutdated && n.driver != nil && n.driver.Settings().Incarnation == disk {
			n.lost = false
			s.judge.Exclude(n.number, false)
		}
	}
}

// configurations returns those that the process knows, or those on the disk if it is down.
func (n *node) configurations() []proto.Configuration {
	if n.driver != nil {
		return n.driver.Configurations()
	}
	var all []proto.Configuration
	for _, entry := range n.durable.Configurations {
		one, err := proto.DecodeConfiguration(entry.Index, entry.Data)
		if err != nil {
			panic(err)
		}
		all = append(all, one)
	}
	return all
}

func (s *simulation) numbersOf(ids []proto.NodeID) []int {
	var numbers []int
	for _, id := range ids {
		numbers = append(numbers, int(id[0]-'a'))
	}
	return numbers
}

// possibleConfigurations returns the configurations that are in force, or may take effect without an operator.
// That includes pending promotions of learners.
func (s *simulation) possibleConfigurations() []proto.Configuration {
	var all []proto.Configuration
	for _, one := range s.inForce() {
		all = append(all, withPromotions(one)...)
	}
	return all
}

// withPromotions returns a configuration, and the voters that any choice of its pending promotions leads to.
func withPromotions(one proto.Configuration) []proto.Configuration {
	variants := []proto.Configuration{one}
	for _, m := range one.Members {
		for i := len(variants) - 1; i >= 0 && m.Role == proto.Learner && one.Intents[m.ID].Role == proto.Voter; i-- {
			promoted := variants[i]
			promoted.Incoming = append(slices.Clip(promoted.Incoming), m.ID)
			variants = append(variants, promoted)
			if old := one.Intents[m.ID].Replaces; old != "" {
				promoted.Incoming = part.Without(promoted.Incoming, old)
				variants = append(variants, promoted)
			}
		}
	}
	return variants
}

// inForce returns the configurations that are in force on some node, unless a later one is committed.
func (s *simulation) inForce() []proto.Configuration {
	var all []proto.Configuration
	for _, n := range s.nodes {
		for _, one := range n.configurations() {
			if one.Index > 0 && one.Index >= s.members.committedIndex || one.Gap.Skips(s.members.committedIndex) { // that of a recovery counts from the end of its gap
				all = append(all, one)
			}
		}
	}
	return all
}

// mayBelong reports whether a machine is a member, or may become one.
func (s *simulation) mayBelong(n *node) bool {
	return slices.ContainsFunc(s.inForce(), func(one proto.Configuration) bool { return one.Slot(n.id).ID != "" })
}

// isQuorum reports whether the nodes that satisfy is are a quorum of a configuration.
func (s *simulation) isQuorum(one proto.Configuration, is func(*node) bool) bool {
	c := sim.Configuration{Voters: s.numbersOf(one.Incoming), Outgoing: s.numbersOf(one.Outgoing)}
	return c.IsQuorum(func(node int) bool { return is(s.nodes[node]) })
}

// isViable reports whether the sound nodes are a quorum of a configuration.
func (s *simulation) isViable(next proto.Configuration) bool {
	return s.isQuorum(next, func(n *node) bool { return !n.isUnsound() })
}

// changing reports whether a change may still begin.
func (s *simulation) changing() bool {
	s.members.changes = slices.DeleteFunc(s.members.changes, func(c *procedureCall) bool { return c.ended || c.isLost() })
	return len(s.members.changes) > 0 || s.world.Now() < s.members.unknownUntil && !s.faultsOver
}

// leave handles a process that stops because it was removed. An operator restarts it once it is a member again.
func (n *node) leave() {
	n.checkRemoval()
	n.retired = !n.mayBelong(n)
	n.joins = n.joins || n.ticket != nil // as the error advises
	n.world.After(electionTimeout, n.comeBack)
}

func (n *node) checkRemoval() {
	c := n.driver
	if c.Counts(c.ConfigurationAt(c.Commit())) && c.Counts(n.members.committed) { // a leader may have notified it
		n.judge.Failf("a member keeps running",
			"%s stops as removed, and knows configuration %d: %v", n.id, c.Configuration().Index, c.Configuration())
	}
	n.world.Count("removed nodes that ended")
}

func (n *node) comeBack() {
	if n.replica != nil || n.members.heardFromCluster != nil {
		return
	}
	if n.retired = !n.mayBelong(n); n.retired {
		n.world.After(electionTimeout, n.comeBack)
		return
	}
	n.world.Count("removed nodes that were added again")
	n.start()
}
