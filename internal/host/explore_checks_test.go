package host_test

import (
	"errors"
	"fmt"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
)

// The invariants of the exploration. The judge reads no label, and tells replicas apart by counting them.

// violation is the value of the panic that ends a world.
type violation string

// judge remembers what no host may contradict.
type judge struct {
	world     *world
	leaders   map[termOf]life
	voters    map[ballot]int // the life that has voted
	committed map[indexOf]proto.Term
	foundings map[uint64]bool // that have committed an entry
	history   uint64          // the sum of the hashes of all this

	highestCommit proto.Index

	// hasForgotten says that a replica has begun as a founder after a wipe. Terms may repeat from then on, in
	// another founding.
	hasForgotten bool
	reached      outcomes
}

// life is one replica of a machine, from its first state to its deletion or the wipe.
type life struct {
	id     proto.NodeID
	number int
}

type termOf struct {
	founding uint64
	term     proto.Term
}

type indexOf struct {
	founding uint64
	index    proto.Index
}

type ballot struct {
	voter proto.NodeID
	term  proto.Term
}

// machines is a set, with a bit for each machine.
type machines uint8

func only(id proto.NodeID) machines { return 1 << (id[0] - 'a') }

// record is what the judge knows about a machine.
type record struct {
	hasReplica, hasTombstone, wasWiped bool
	isBeginning, isDeleting            bool // so a crash may leave the replica, or none

	// knowsGroup says that the disk shows that the group exists or has existed. It has had a tombstone, a replica
	// that a leader has opened, or one that has seen an election.
	knowsGroup bool
	knowing    machines // at the beginning of its replica, without those that were wiped since

	isCalled bool        // a leader has opened the tenant that waits for its start
	checked  proto.Index // the commit index of the replica at the last check
	state    uint64      // the hash of the replica
	kept     promises
}

// promises are what a replica must still have after a restart.
type promises struct {
	incarnation    uint64
	term           proto.Term
	vote           proto.NodeID
	last, snapshot proto.Index
}

func promisesOf(d driver.Probe) promises {
	return promises{d.Settings().Incarnation, d.Term(), d.VotedFor(), d.Last(), d.Snapshot()}
}

// outcomes is a set of things that may happen. Each scope states which of them it reaches.
type outcomes uint16

const (
	openedByQuestion outcomes = 1 << iota
	openedByHeartbeat
	laterReplicaIsVoter
	foundedAgainAllWiped      // a second founding, after all of its founders were wiped
	foundedAgainMostWiped     // the same after a majority, while the others have seen no election
	foundedAgainBesideReplica // while a host that is no founder keeps a replica of the first
	readByLease
	readConfirmed
	sleepsWithoutOne
	sleepsInLaterTerm
)

func newJudge(w *world) judge {
	return judge{world: w, leaders: map[termOf]life{}, voters: map[ballot]int{}, committed: map[indexOf]proto.Term{}, foundings: map[uint64]bool{}}
}

func (j *judge) failf(format string, args ...any) { panic(violation(fmt.Sprintf(format, args...))) }

func (j *judge) recordWipe(m *machine) {
	m.record = record{wasWiped: true}
	for _, other := range j.world.machines {
		other.record.knowing &^= only(m.id)
	}
}

func (j *judge) recordBeginning(m *machine) {
	r := &m.record
	r.hasReplica, r.hasTombstone, r.knowsGroup = true, false, r.knowsGroup || r.isCalled
	for _, other := range j.world.machines {
		if other.record.knowsGroup {
			r.knowing |= only(other.id)
		}
	}
}

func (j *judge) recordDeletion(m *machine) {
	if m.record.isDeleting {
		m.record = record{hasTombstone: true, knowsGroup: true, wasWiped: m.record.wasWiped}
	}
}

// checkBoot requires that a crash loses no replica, and revives none. One that interrupts a deletion leaves the whole
// replica or no file of it.
func (j *judge) checkBoot(m *machine) {
	r, hasTenant := &m.record, m.opening != nil
	if !hasTenant {
		j.recordDeletion(m)
	} else if r.isBeginning {
		j.recordBeginning(m)
	}
	r.isBeginning, r.isDeleting, r.isCalled = false, false, false
	if hasTenant != r.hasReplica {
		j.failf("host %s has a replica after its start: %t, and had one before: %t", m.id, hasTenant, r.hasReplica)
	}
	if names, _ := m.disk.ListAll("host/groups"); !hasTenant && len(names) > 0 {
		j.failf("host %s has no replica, and keeps %v", m.id, names)
	}
}

// checkOpening is called if a request has opened a replica.
func (j *judge) checkOpening(m *machine, request proto.PeerRequest) {
	_, isHeartbeat := request.(*proto.Heartbeat)
	switch {
	case isQuestion(request):
		j.reached |= openedByQuestion
	case isHeartbeat && !m.record.hasTombstone:
		j.reached |= openedByHeartbeat
	default:
		j.failf("a %T opens a replica on %s, which has a tombstone: %t", request, m.id, m.record.hasTombstone)
	}
	if name := clusterIn(request); name != cluster {
		j.failf("a request of cluster %q opens a replica on %s", name, m.id)
	}
	m.record.isCalled = true
}

func clusterIn(request proto.PeerRequest) string {
	if r, ok := request.(*proto.VoteRequest); ok {
		return r.Cluster
	}
	return request.(*proto.Heartbeat).Cluster
}

// checkStart is called once a replica has read or saved its first state.
func (j *judge) checkStart(m *machine, isNew bool) {
	r := &m.record
	if isNew == r.hasReplica {
		j.failf("Open on %s gets isNew = %t, and the host has a replica: %t", m.id, isNew, r.hasReplica)
	}
	d, _ := m.driver()
	if isNew {
		j.recordBeginning(m)
	} else if r.kept != (promises{}) && r.kept != promisesOf(d) {
		j.failf("the replica of %s starts with %+v, and had %+v", m.id, promisesOf(d), r.kept)
	}
	r.isCalled, r.checked, r.kept = false, 0, promisesOf(d)
	if isNew && d.Last() > 0 {
		j.checkFounder(m)
	}
}

// checkFounder is called when a replica writes entry 1 by itself. No founder in that entry may have known the group when
// the replica began, unless it was wiped since.
func (j *judge) checkFounder(m *machine) {
	d, _ := m.driver()
	for _, founder := range d.Configuration().Members {
		if m.record.knowing&only(founder.ID) != 0 {
			j.failf("%s founds the group, although the disk of founder %s shows that it exists or has existed", m.id, founder.ID)
		}
		j.hasForgotten = j.hasForgotten || j.world.machine(founder.ID).record.wasWiped
	}
}

// checkAccepted requires that no replica follows a request of a leader or candidate that is older than the replica.
func (j *judge) checkAccepted(c *call) {
	if _, isCall := c.request.(*proto.ForwardRequest); !isCall && !isQuestion(c.request) && c.lives != c.to.lives &&
		!(j.hasForgotten && proto.HeaderOf(c.request).Disk == proto.AnyInitialMember) {
		j.failf("replica %d of %s accepts a request for replica %d: %v", c.to.lives, c.to.id, c.lives, c)
	}
}

// checkFailure is called if a replica stops by itself.
func (j *judge) checkFailure(m *machine, err error) {
	m.record.kept = promises{} // its last write may have changed them
	if !errors.Is(err, proto.ErrRemoved) && !(errors.Is(err, proto.ErrOtherDisk) && j.hasForgotten) {
		j.failf("the replica of %s stops: %v", m.id, err)
	}
}

// checkReplica is called after each turn.
func (j *judge) checkReplica(m *machine) {
	state := m.hashOfReplica()
	if state == m.record.state {
		return
	}
	d, _ := m.driver()
	m.record.state, m.record.kept = state, promisesOf(d)
	m.record.knowsGroup = m.record.knowsGroup || d.Term() > core.BootstrapTerm
	if d.VotedFor() != "" {
		j.checkVote(m, d.Term())
	}
	if d.Role() == proto.Leader {
		j.checkLeader(m, termOf{d.Configuration().Founding, d.Term()})
	}
	if d.Commit() > core.BootstrapIndex {
		j.checkCommitted(m, d)
	}
	if c := d.Configuration(); m.lives > 1 && !j.hasForgotten && d.Counts(c) && c.Votes(m.id) && c.Origins[m.id].Added > 0 {
		j.reached |= laterReplicaIsVoter
	}
}

func (j *judge) checkVote(m *machine, term proto.Term) {
	b := ballot{m.id, term}
	switch earlier, ok := j.voters[b]; {
	case !ok:
		j.voters[b] = m.lives
		j.history += hash(1, uint64(only(m.id)), uint64(term), uint64(m.lives))
	case earlier != m.lives && !j.hasForgotten:
		j.failf("replicas %d and %d of %s both vote in term %d", earlier, m.lives, m.id, term)
	}
}

func (j *judge) checkLeader(m *machine, t termOf) {
	leader := life{m.id, m.lives}
	if j.leaders[t] == leader {
		return
	}
	for other, earlier := range j.leaders {
		if other == t || other.term == t.term && !j.hasForgotten {
			j.failf("%v and %v both lead term %d", earlier, leader, t.term)
		}
	}
	j.leaders[t] = leader
	j.history += hash(2, t.founding, uint64(t.term), uint64(only(m.id)))
}

func (j *judge) checkCommitted(m *machine, d driver.Probe) {
	founding := d.ConfigurationAt(d.Commit()).Founding
	if !j.foundings[founding] {
		if len(j.foundings) > 0 {
			j.checkSecondFounding(m)
		}
		j.foundings[founding] = true
	}
	for index := max(m.record.checked, d.Compacted().Index, 1); index <= d.Commit(); index++ {
		at, term := indexOf{founding, index}, d.TermAt(index)
		switch earlier, ok := j.committed[at]; {
		case !ok:
			j.committed[at] = term
			j.history += hash(3, founding, uint64(index), uint64(term))
		case earlier != term:
			j.failf("%s commits entry %d of term %d, and that of term %d was committed", m.id, index, term, earlier)
		}
	}
	m.record.checked, j.highestCommit = d.Commit(), max(j.highestCommit, d.Commit())
}

// checkSecondFounding requires that a majority of the founders was wiped. [judge.checkFounder] has seen to the others.
func (j *judge) checkSecondFounding(m *machine) {
	wiped, founders := 0, j.world.scope.founders
	for id := range founders {
		wiped += int(proto.BoolToUint(j.world.machine(id).record.wasWiped))
	}
	for _, other := range j.world.machines {
		if founders[other.id] == "" && other.record.kept.last > core.BootstrapIndex {
			j.reached |= foundedAgainBesideReplica
		}
	}
	switch {
	case wiped == len(founders):
		j.reached |= foundedAgainAllWiped
	case 2*wiped > len(founders):
		j.reached |= foundedAgainMostWiped
	default:
		j.failf("%s commits in a second founding, and only %d of %d founders were wiped", m.id, wiped, len(founders))
	}
}

// checkRest requires progress of a world at rest. Founders that know of no group have founded it. A leader with Admit
// has replaced the lost disk of each member that it reaches, unless the application has decided otherwise.
func (j *judge) checkRest() {
	w, waiting := j.world, 0
	if w.scope.sleeps {
		j.checkSleepAtRest()
	}
	for id := range w.scope.founders {
		m := w.machine(id)
		if d, runs := m.driver(); runs && !m.isIsolated && !m.record.knowsGroup && d.Settings().Begins == proto.ByAsking {
			waiting++
		}
	}
	if waiting == len(w.scope.founders) && len(j.leaders) == 0 {
		j.failf("all founders run, and have not founded the group")
	}
	leader := w.leader()
	if leader == nil || leader.isIsolated || !w.scope.admits || j.hasForgotten {
		return
	}
	members := leader.run.replica.View().Configuration
	for _, member := range members.Members {
		m := w.machine(member.ID)
		switch d, runs := m.driver(); {
		case !m.reaches(leader) || !leader.reaches(m):
		case !m.record.hasReplica && !m.record.hasTombstone:
			j.failf("member %s has no replica, and %s leads", m.id, leader.id)
		case runs && d.Settings().Begins == proto.ByAsking && members.Incarnation(m.id) != d.Settings().Incarnation:
			j.failf("member %s asks to join, and leader %s does not count it: %s", m.id, leader.id, m.run.replica.Probe().BlockedReason())
		}
	}
}
