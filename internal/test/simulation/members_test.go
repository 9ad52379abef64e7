package simulation

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/vfs"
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
	largest        int                          // bytes of an entry with a configuration
	foundedTwice   bool                         // there are two clusters, which no node could have prevented

	acked            map[proto.NodeID]ackedChange
	permitted        map[proto.NodeID]time.Duration // until when a finished call, or Admit, may give an id a slot or a vote
	permitting       map[proto.NodeID]int           // such calls that are under way
	heardFromCluster map[*node]bool                 // see [simulation.loseFounders]; nil before that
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

	seen   *core.Probe // with change, identifies the state that known describes
	change uint64
	noted  proto.Index // the commit index at the last check
	known  []sim.Configuration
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
			n.recordReturn(m.ID, one.Origins[m.ID].Disk)
			if disk := one.Origins[m.ID].Disk; disk > 0 && disk != proto.AwaitedDisk && !slices.Contains(n.members.named[m.ID], disk) {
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
}

// recordCommittedMembers records the committed configurations. A member that lost its disk and was removed counts
// again once it is added.
func (n *node) recordCommittedMembers(c *core.Probe) {
	for _, one := range n.configurations() {
		if one.Index > c.Commit() {
			break
		}
		if one.Index >= n.members.committedIndex {
			n.members.committedIndex, n.members.committed = one.Index, one
		}
		n.checkAcked(one)
		for _, other := range n.nodes {
			if _, member := one.Member(other.id); other.lost && (!member || one.Disk(other.id) == proto.AwaitedDisk) && one.Index > other.lostAt {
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
		if n.id == id && n.lost && n.driver != nil && n.driver.Settings().Incarnation == disk {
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
		}
	}
	return variants
}

// inForce returns the configurations that are in force on some node, unless a later one is committed.
func (s *simulation) inForce() []proto.Configuration {
	var all []proto.Configuration
	for _, n := range s.nodes {
		for _, one := range n.configurations() {
			if one.Index > 0 && one.Index >= s.members.committedIndex {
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

// mayForget reports whether a machine may lose its disk. It may if the log names that disk, or if it has promised
// nothing yet. In between, a founding member that loses its disk could vote twice, undetected. It may return as a
// founding member only once every node that knows the cluster has the entry that names its disk.
func (s *simulation) mayForget(n *node, joins bool) bool {
	isUnsure := func(other *node) bool { return other.lastWriteUnknown } // its disk may know of a change that adds this one
	switch {
	case slices.ContainsFunc(s.nodes, isUnsure):
		return false
	case n.durable.Joined || n.joins && n.last == 0:
		return true
	case s.isNamed(n):
		return joins || !slices.ContainsFunc(s.nodes, n.isNamelessAt)
	default: // a name that is not committed yet may still be lost
		return n.durable.VotedFor == "" && n.last <= 1 && !slices.Contains(s.members.named[n.id], n.durable.Incarnation)
	}
}

// isNamelessAt reports whether another node knows that the cluster has had a leader, but would accept any disk of
// this founding member.
func (n *node) isNamelessAt(other *node) bool {
	entries := other.durable.Configurations
	if other == n || len(entries) == 0 || other.last <= 1 && other.durable.Term <= core.FoundingTerm {
		return false
	}
	last, err := proto.DecodeConfiguration(1, entries[len(entries)-1].Data)
	if err != nil {
		panic(err)
	}
	return last.Disk(n.id) == proto.AnyFounder
}

// isNamed reports whether a configuration that is committed names the disk of a machine.
func (s *simulation) isNamed(n *node) bool {
	return slices.ContainsFunc(s.inForce(), func(one proto.Configuration) bool {
		return n.durable.Incarnation > 0 && one.Index <= s.committed() && one.Origins[n.id].Disk == n.durable.Incarnation
	})
}

// mayStop reports whether a node may stop because another disk counts in its place. Another disk must have been
// named at some time, and no committed configuration may name its own.
func (n *node) mayStop() bool {
	others := slices.DeleteFunc(slices.Clone(n.members.named[n.id]), func(disk uint64) bool { return disk == n.durable.Incarnation })
	return len(others) > 0 && !n.isNamed(n)
}

// recordOtherDisk records that the node has answered a request meant for another disk. From then on it knows that
// the cluster exists, and that it does not count.
func (n *node) recordOtherDisk(from *node, request proto.PeerRequest) {
	var h proto.Header
	switch m := request.(type) {
	case *proto.VoteRequest:
		h = m.Header
	case *proto.Heartbeat:
		h = m.Header
	case *proto.AppendEntries:
		h = m.Header
	}
	if heard := n.members.heardFromCluster; heard != nil && h.Disk%2 == 1 && from.number >= n.settings.nodes && n.last == 0 {
		epoch := n.epoch
		n.world.After(heartbeatInterval, func() { heard[n] = heard[n] || n.epoch == epoch }) // it is on its disk by then
	}
	if n.driver != nil && n.otherDiskTerm == 0 && h.Disk%2 == 1 && h.Disk != n.durable.Incarnation {
		n.otherDiskTerm = n.driver.Term() + proto.Term(proto.BoolToUint(n.driver.VotedFor() != "")) // no vote is taken back
	}
}

// foundsAgain reports whether a node has just founded a second cluster, in the one case that cannot be prevented.
// A founding member has lost its disk, and was not informed within three heartbeats of its start, or later. It
// then finds enough others that have no entry of the first cluster.
func (n *node) foundsAgain() bool {
	c := n.driver
	if first := c.TermAt(2); c.Role() != proto.Leader || first != c.Term() || n.committed() < 2 {
		return false
	}
	voters, lost := 0, 0
	for _, other := range n.nodes[:n.settings.nodes] {
		switch {
		case other.durable.Term != c.Term() || other.durable.VotedFor != n.id || other.durable.Joined || other != n && other.last > 1:
		case other.emptied && (other.otherDiskTerm > 0 && other.otherDiskTerm <= c.Term() || other.clock.Now() < other.since+3*heartbeatInterval):
			return false
		default:
			voters++
			lost += int(proto.BoolToUint(other.emptied))
		}
	}
	return 2*voters > n.settings.nodes && lost > 0
}

// eraseDisk gives a machine an empty disk.
func (n *node) eraseDisk() {
	if n.replica != nil {
		n.kill()
	}
	n.disk, n.kept, n.repairState = vfs.NewMemory(), nil, repairState{}
	n.forgetDisk()
}

// forgetDisk records that the log and the snapshots are gone.
func (n *node) forgetDisk() {
	n.emptied, n.joins, n.otherDiskTerm, n.lastWriteUnknown, n.snapshotCorrupted, n.compacted = true, true, 0, false, false, 0
	n.durable, n.last = proto.HardState{}, 0
	n.judge.Forget(n.number)
	n.world.Log(sim.Line{Kind: "lose disk", Node: n.number, Peer: -1})
}

// mayLose reports whether the cluster survives if a member loses its disk now.
func (s *simulation) mayLose(n *node, joins bool) bool {
	isVital := slices.ContainsFunc(s.possibleConfigurations(), func(one proto.Configuration) bool {
		return !s.isQuorum(one, func(other *node) bool { return other != n && !other.isUnsound() })
	})
	maySwap := s.settings.removeDeadAfter > 0 && len(s.possibleConfigurations()) > len(s.inForce()) // which may remove any voter
	return !s.faultsOver && n.inUse && !n.retired && !n.lost && s.mayBelong(n) && !isVital && !maySwap && !s.changing() && s.mayForget(n, joins)
}

// Wipe erases the disk of a member. The member returns with Join, or with its settings as a founder.
func (m injector) Wipe(i int, seed uint64) {
	n := m.node(i)
	isMisled := m.twin != nil && m.twin.listeners[n.address] == n // the other cluster would admit a founder without entries
	isOver := len(m.members.recovered) > 0                        // after a recovery, Peers would found another cluster
	joins := seed%2 == 1 || i >= m.settings.nodes || isMisled || isOver || m.settings.allJoin
	if !m.mayLose(n, joins) {
		m.world.Count("disks that were not lost")
		return
	}
	if n.joins || joins || m.isNamed(n) {
		n.markLost()
	}
	n.eraseDisk()
	n.joins = joins
	m.world.Count("disks lost")
	if !joins {
		m.world.Count("founding members that came back with an empty disk")
	}
}

// markLost records that the disk of a machine is not the one that counts.
func (n *node) markLost() {
	n.lost, n.lostAt = true, n.members.committedIndex
	n.judge.Exclude(n.number, true)
}

// leave handles a process that stops because it was removed. An operator restarts it once it is a member again.
func (n *node) leave() {
	c := n.driver
	if c.Counts(c.ConfigurationAt(c.Commit())) && c.Counts(n.members.committed) { // a leader may have notified it
		n.judge.Failf("a member keeps running",
			"%s stops as removed, and knows configuration %d: %v", n.id, c.Configuration().Index, c.Configuration())
	}
	n.world.Count("removed nodes that ended")
	n.retired = !n.mayBelong(n)
	n.joins = n.joins || n.ticket != nil // as the error advises
	n.world.After(electionTimeout, n.comeBack)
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

// minority returns members that the others can do without, whichever configuration takes effect. All machines must
// be running, so that the remains of an interrupted change are known.
func (s *simulation) minority() (away []*node) {
	hasQueued := func(n *node) bool { return n.driver != nil && n.driver.HasQueuedChanges() } // of a caller that has cancelled
	if s.world.Now() < s.members.unknownUntil || slices.ContainsFunc(s.nodes, hasQueued) {
		return nil
	}
	if s.changing() || slices.ContainsFunc(s.calls, func(c *procedureCall) bool { return !c.isForwarded && !c.ended && !c.isLost() }) {
		return nil
	}
	for _, n := range s.nodes {
		more := append(slices.Clip(away), n)
		stay := func(other *node) bool { return !other.lost && !slices.Contains(more, other) }
		if s.mayBelong(n) && !slices.ContainsFunc(s.possibleConfigurations(), func(one proto.Configuration) bool { return !s.isQuorum(one, stay) }) &&
			s.canElect(stay) {
			away = more
		}
	}
	return away
}

// canElect reports whether the nodes that satisfy is can elect one of them, with their current logs. A quorum in
// each configuration is not enough. The node with the longest log may not be a voter in its own configuration yet,
// while every other candidate needs its vote.
func (s *simulation) canElect(is func(*node) bool) bool {
	return slices.ContainsFunc(s.nodes, func(n *node) bool {
		if n.driver == nil || !is(n) {
			return false
		}
		c := n.driver
		return c.MayLead() && s.isQuorum(c.Configuration(), func(other *node) bool {
			return other.driver != nil && is(other) && !other.driver.IsAheadOf(*c)
		})
	})
}

// healthyMembers returns the members that must converge in the end.
func (s *simulation) healthyMembers() (healthy []*node) {
	leader := s.leader()
	if leader == nil {
		return nil
	}
	for _, m := range leader.driver.Configuration().Members {
		if n := s.nodes[leader.numberOf(m.ID)]; !n.lost && !n.keptAway && leader.driver.Configuration().Disk(m.ID) != proto.AwaitedDisk {
			healthy = append(healthy, n)
		}
	}
	return healthy
}

// isStable reports whether no change is under way.
func (s *simulation) isStable() bool {
	leader := s.leader()
	if leader == nil {
		return false
	}
	c := leader.driver
	return !c.Configuration().IsJoint() && c.Configuration().Index <= c.Commit()
}
