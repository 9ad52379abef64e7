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

// Members come and go in a simulation, as operators want it, and machines lose their
// disks. Neither does what would be the end of any cluster: see sane and mayForget.

// simSpares is how many machines there are beside those of the founding members.
const simSpares = 3

// simMembers is what a simulation knows of its members.
type simMembers struct {
	settled      proto.Index                  // the latest configuration that was seen committed
	committed    proto.Configuration          // that one
	added        map[proto.NodeID]proto.Index // the configuration that added a member last
	changes      []*simCall                   // that may change which disks are needed
	unknownUntil time.Duration                // a forwarded one may still arrive
	named        map[proto.NodeID][]uint64    // the disks that the log has ever named
	recovered    []proto.Index                // the configurations of survivors
	largest      int                          // bytes of an entry with a configuration
	divided      bool                         // there are two clusters now, as nobody could know

	orders     map[proto.NodeID]simOrder
	permitted  map[proto.NodeID]time.Duration // until when a call that has ended, or Admit, may give an id a seat or a vote
	permitting map[proto.NodeID]int           // such calls that are under way
	hasMet     map[*simNode]bool              // see [simulation.loseFounders]; nil before that
}

// simMembership is what a machine is to the cluster.
type simMembership struct {
	employed bool     // it has a process, or is to have one
	retired  bool     // its process has ended, knowing that it is no member
	joins    bool     // with Config.Join
	emptied  bool     // its disk is not the first one
	unsure   bool     // nobody knows how much of its last write is on its disk
	keptAway bool     // at the end
	left     *simNode // the leader that leaves it as the only voter; nil: none does
	mute     bool     // it acknowledges no entries
	lost     bool     // a member has lost its disk, and was not taken out since
	lostAt   proto.Index
	since    time.Duration // when its process started, by its clock
	told     proto.Term    // from which on its process knows that another disk counts; 0: it does not

	seen   *core.Probe // the driver, and its change of the configuration, of which this is known
	change uint64
	noted  proto.Index // the commit index at which it was looked at last
	known  []sim.Configuration
}

// noteMembers looks at the configurations that the node knows.
func (n *simNode) noteMembers() {
	c := n.driver
	if n.seen != c || n.change != c.Reconfigured() || n.noted != c.Commit() {
		n.noted = c.Commit()
		n.settled(c)
	}
	if n.seen == c && n.change == c.Reconfigured() {
		return
	}
	n.seen, n.change, n.known = c, c.Reconfigured(), nil
	before := proto.Configuration{}
	for _, one := range n.configurations() {
		n.known = append(n.known, sim.Configuration{
			Index: uint64(one.Index), Voters: n.numbersOf(one.Incoming), Outgoing: n.numbersOf(one.Outgoing), Begins: slices.Contains(n.members.recovered, one.Index),
		})
		for _, m := range one.Members {
			n.findAgain(m.ID, one.Origins[m.ID].Disk)
			if disk := one.Origins[m.ID].Disk; disk > 0 && disk != proto.AwaitedDisk && !slices.Contains(n.members.named[m.ID], disk) {
				n.members.named[m.ID] = append(n.members.named[m.ID], disk)
			}
			if _, stays := before.Member(m.ID); !stays && before.Index > 0 {
				n.members.added[m.ID] = max(n.members.added[m.ID], one.Index)
			}
		}
		before, n.members.largest = one, max(n.members.largest, wire.EntrySize(len(one.Data)))
	}
	if c.Configuration().IsJoint() && !n.over && n.random.IntN(10) == 0 {
		n.failSoon()
	}
}

// settled takes note of what is committed. Who was taken out counts again, once it is
// taken in.
func (n *simNode) settled(c *core.Probe) {
	for _, one := range n.configurations() {
		if one.Index > c.Commit() {
			break
		}
		if one.Index >= n.members.settled {
			n.members.settled, n.members.committed = one.Index, one
		}
		n.judgeOrders(one)
		for _, other := range n.nodes {
			if _, member := one.Member(other.id); other.lost && (!member || one.Disk(other.id) == proto.AwaitedDisk) && one.Index > other.lostAt {
				other.lost = false
				n.judge.SetAside(other.number, false)
				n.world.Count("members without their disk taken out")
			}
		}
	}
	if joint := c.Configuration(); joint.IsJoint() && n.driver.Applied() >= joint.Index && !n.over && n.random.IntN(4) == 0 {
		n.takeSnapshot(func(proto.Index, error) {})
	}
}

// findAgain takes note that the log names the disk with which a member came back. Its addition with
// the disk before was lost, so nobody took it out.
func (s *simulation) findAgain(id proto.NodeID, disk uint64) {
	for _, n := range s.nodes {
		if n.id == id && n.lost && n.driver != nil && n.driver.Settings().Incarnation == disk {
			n.lost = false
			s.judge.SetAside(n.number, false)
		}
	}
}

// configurations returns those that the process knows, or the disk of one that is down.
func (n *simNode) configurations() []proto.Configuration {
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

// possible returns the configurations that are in force, or may come into force by
// themselves: also by the promotion of learners that are meant to vote.
func (s *simulation) possible() []proto.Configuration {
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
			if one.Index > 0 && one.Index >= s.members.settled {
				all = append(all, one)
			}
		}
	}
	return all
}

// mayBelong reports whether a machine is a member, or may come to be one.
func (s *simulation) mayBelong(n *simNode) bool {
	return slices.ContainsFunc(s.inForce(), func(one proto.Configuration) bool { return one.Slot(n.id).ID != "" })
}

// isAgreed reports whether those who are so are enough in a configuration.
func (s *simulation) isAgreed(one proto.Configuration, is func(*simNode) bool) bool {
	c := sim.Configuration{Voters: s.numbersOf(one.Incoming), Outgoing: s.numbersOf(one.Outgoing)}
	return c.Agree(func(node int) bool { return is(s.nodes[node]) })
}

// sane reports whether a cluster can go on with a configuration.
func (s *simulation) sane(next proto.Configuration) bool {
	return s.isAgreed(next, func(n *simNode) bool { return !n.isUnsound() })
}

// changing reports whether a change may still begin.
func (s *simulation) changing() bool {
	s.members.changes = slices.DeleteFunc(s.members.changes, func(c *simCall) bool { return c.ended || c.isLost() })
	return len(s.members.changes) > 0 || s.world.Now() < s.members.unknownUntil && !s.over
}

// mayForget reports whether a machine may lose its disk: the log says that this is the one
// that counts, or it has promised nothing yet. Between, a founding member that loses its disk
// may vote again, and nobody can tell. As a founding member it may return only once everybody
// who has heard of the cluster has read that name.
func (s *simulation) mayForget(n *simNode, joins bool) bool {
	isUnsure := func(other *simNode) bool { return other.unsure } // its disk may know of a change that adds this one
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

// isNamelessAt reports whether another disk has heard of a cluster that has been led, and takes
// any disk of this founding member for the one that counts.
func (n *simNode) isNamelessAt(other *simNode) bool {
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
func (s *simulation) isNamed(n *simNode) bool {
	return slices.ContainsFunc(s.inForce(), func(one proto.Configuration) bool {
		return n.durable.Incarnation > 0 && one.Index <= s.committed() && one.Origins[n.id].Disk == n.durable.Incarnation
	})
}

// mayStop reports whether a node may end because another disk counts in its place: one was
// named at some time, and none that is committed names its own.
func (n *simNode) mayStop() bool {
	others := slices.DeleteFunc(slices.Clone(n.members.named[n.id]), func(disk uint64) bool { return disk == n.durable.Incarnation })
	return len(others) > 0 && !n.isNamed(n)
}

// noteTold takes note that a request which the node has answered was for another disk: from
// then on it knows that the cluster has been founded, and that it does not count.
func (n *simNode) noteTold(from *simNode, request proto.PeerRequest) {
	var h proto.Header
	switch m := request.(type) {
	case *proto.VoteRequest:
		h = m.Header
	case *proto.Heartbeat:
		h = m.Header
	case *proto.AppendEntries:
		h = m.Header
	}
	if met := n.members.hasMet; met != nil && h.Disk%2 == 1 && from.number >= n.settings.nodes && n.last == 0 {
		life := n.life
		n.world.After(simHeartbeat, func() { met[n] = met[n] || n.life == life }) // it is on its disk by then
	}
	if n.driver != nil && n.told == 0 && h.Disk%2 == 1 && h.Disk != n.durable.Incarnation {
		n.told = n.driver.Term() + proto.Term(proto.BoolToUint(n.driver.VotedFor() != "")) // no vote is taken back
	}
}

// foundsAgain reports whether a node has just founded a second cluster, as nobody can keep
// it from: a founding member has lost its disk, nobody has told it so in the time of three
// heartbeats since it started, or ever, and it finds enough others that have no entry of the first
// cluster.
func (n *simNode) foundsAgain() bool {
	c := n.driver
	if first := c.TermAt(2); c.Role() != proto.Leader || first != c.Term() || n.committed() < 2 {
		return false
	}
	voters, lost := 0, 0
	for _, other := range n.nodes[:n.settings.nodes] {
		switch {
		case other.durable.Term != c.Term() || other.durable.VotedFor != n.id || other.durable.Joined || other != n && other.last > 1:
		case other.emptied && (other.told > 0 && other.told <= c.Term() || other.clock.Now() < other.since+3*simHeartbeat):
			return false
		default:
			voters++
			lost += int(proto.BoolToUint(other.emptied))
		}
	}
	return 2*voters > n.settings.nodes && lost > 0
}

// empty gives a machine an empty disk.
func (n *simNode) empty() {
	if n.replica != nil {
		n.kill()
	}
	n.disk, n.kept, n.simRepair = vfs.NewMemory(), nil, simRepair{}
	n.forgetDisk()
}

// forgetDisk records that the log and the snapshots are gone.
func (n *simNode) forgetDisk() {
	n.emptied, n.joins, n.told, n.unsure, n.rotten, n.compacted = true, true, 0, false, false, 0
	n.durable, n.last = proto.HardState{}, 0
	n.judge.Forget(n.number)
	n.world.Note(sim.Line{Kind: "lose disk", Node: n.number, Peer: -1})
}

// mayLose reports whether a member may lose its disk now, without that being the end of the cluster.
func (s *simulation) mayLose(n *simNode, joins bool) bool {
	isVital := slices.ContainsFunc(s.possible(), func(one proto.Configuration) bool {
		return !s.isAgreed(one, func(other *simNode) bool { return other != n && !other.isUnsound() })
	})
	maySwap := s.settings.removeDeadAfter > 0 && len(s.possible()) > len(s.inForce()) // which may remove any voter
	return !s.over && n.employed && !n.retired && !n.lost && s.mayBelong(n) && !isVital && !maySwap && !s.changing() && s.mayForget(n, joins)
}

// Wipe has a member lose its disk. It comes back to wait for a leader, or as the
// founding member that it once was.
func (m simMachines) Wipe(i int, seed uint64) {
	n := m.node(i)
	isMisled := m.twin != nil && m.twin.places[n.address] == n // the other cluster would take in a founder without entries
	isOver := len(m.members.recovered) > 0                     // since a recovery Peers found another cluster
	joins := seed%2 == 1 || i >= m.settings.nodes || isMisled || isOver || m.settings.alike
	if !m.mayLose(n, joins) {
		m.world.Count("disks that were not lost")
		return
	}
	if n.joins || joins || m.isNamed(n) {
		n.lose()
	}
	n.empty()
	n.joins = joins
	m.world.Count("disks lost")
	if !joins {
		m.world.Count("founding members that came back with an empty disk")
	}
}

// lose takes note that a machine has another disk than the one that counts.
func (n *simNode) lose() {
	n.lost, n.lostAt = true, n.members.settled
	n.judge.SetAside(n.number, true)
}

// leave ends a process that knows that it is no member. It comes back if it is one
// again, or once it is: somebody sees that it is away.
func (n *simNode) leave() {
	c := n.driver
	if c.Counts(c.ConfigurationAt(c.Commit())) && c.Counts(n.members.committed) { // a leader may have told it
		n.judge.Accuse("who stays goes on", "%s ends as one that was taken out, and knows configuration %d: %v", n.id, c.Configuration().Index, c.Configuration())
	}
	n.world.Count("removed nodes that ended")
	n.retired = !n.mayBelong(n)
	n.joins = n.joins || n.ticket != nil // as the error advises
	n.world.After(simElectionTimeout, n.comeBack)
}

func (n *simNode) comeBack() {
	if n.replica != nil || n.members.hasMet != nil {
		return
	}
	if n.retired = !n.mayBelong(n); n.retired {
		n.world.After(simElectionTimeout, n.comeBack)
		return
	}
	n.world.Count("removed nodes that were taken in again")
	n.start()
}

// At the end.

// minority draws members that the others can do without, whatever comes into force. All
// machines run: what a crash has left of a change is known.
func (s *simulation) minority() (away []*simNode) {
	hasQueued := func(n *simNode) bool { return n.driver != nil && n.driver.HasQueuedChanges() } // for a caller that has left
	if s.world.Now() < s.members.unknownUntil || slices.ContainsFunc(s.nodes, hasQueued) {
		return nil
	}
	if s.changing() || slices.ContainsFunc(s.calls, func(c *simCall) bool { return !c.isForwarded && !c.ended && !c.isLost() }) {
		return nil
	}
	for _, n := range s.nodes {
		more := append(slices.Clip(away), n)
		stay := func(other *simNode) bool { return !other.lost && !slices.Contains(more, other) }
		if s.mayBelong(n) && !slices.ContainsFunc(s.possible(), func(one proto.Configuration) bool { return !s.isAgreed(one, stay) }) && s.canElect(stay) {
			away = more
		}
	}
	return away
}

// canElect reports whether some can make one of them leader, by the logs that they have now.
// That their votes are enough in each configuration does not say so: who has the longest log
// may be no voter in it yet, but be needed as one in the configuration of whoever else may
// campaign.
func (s *simulation) canElect(is func(*simNode) bool) bool {
	return slices.ContainsFunc(s.nodes, func(n *simNode) bool {
		if n.driver == nil || !is(n) {
			return false
		}
		c := n.driver
		return c.MayLead() && s.isAgreed(c.Configuration(), func(other *simNode) bool {
			return other.driver != nil && is(other) && !other.driver.IsAheadOf(*c)
		})
	})
}

// whole returns the members that are to be equal in the end.
func (s *simulation) whole() (whole []*simNode) {
	leader := s.leader()
	if leader == nil {
		return nil
	}
	for _, m := range leader.driver.Configuration().Members {
		if n := s.nodes[leader.numberOf(m.ID)]; !n.lost && !n.keptAway && leader.driver.Configuration().Disk(m.ID) != proto.AwaitedDisk {
			whole = append(whole, n)
		}
	}
	return whole
}

// isSettled reports whether no change is under way.
func (s *simulation) isSettled() bool {
	leader := s.leader()
	if leader == nil {
		return false
	}
	c := leader.driver
	return !c.Configuration().IsJoint() && c.Configuration().Index <= c.Commit()
}
