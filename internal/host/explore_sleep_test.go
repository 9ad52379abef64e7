package host_test

import (
	"flag"
	"slices"
	"testing"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/test/testenv"
)

// The exploration of sleep is that of identity with pulses, and with steps that disturb them. After every event no lease may
// allow a stale read. At rest, which no caller helps to reach, nobody may rely on a peer that is gone.

var isDeep = flag.Bool("deep", false, "explore sleep with two steps, which takes minutes")

// asleep begins once all founders sleep.
func asleep(w *world) {
	founded(w)
	w.advanceUntil(func() bool { return !slices.ContainsFunc(w.machines, (*machine).isAwake) })
	w.settle()
}

// drowsy begins with a command, after which the group falls asleep again.
func drowsy(w *world) {
	asleep(w)
	w.take(step{kind: propose, machine: slices.Index(w.machines, w.leader())})
}

// asleepWithoutOne begins when a follower is cut off, and the others have fallen asleep after a further command.
func asleepWithoutOne(w *world) {
	asleep(w)
	w.leader().next().isIsolated = true
	w.take(step{kind: propose, machine: slices.Index(w.machines, w.leader())})
	w.settle()
}

func sleepScopes() []scope {
	const (
		ofLinks = isolate | mute | deafen | cut | freeze | lose | delayLong | replay
		all     = ofLinks | propose | read | drain | stop | create | crash | wipe | removeMember | addVoter
	)
	deep := int(proto.BoolToUint(*isDeep))
	scopes := []scope{
		{name: "falling asleep", begin: drowsy, kinds: all, budget: budget{1, deep}, reaches: sleepsWithoutOne | sleepsInLaterTerm},
		{name: "falling asleep with leases", leases: true, begin: drowsy, kinds: all, budget: budget{1, size(deep, 1)}, reaches: readByLease},
		{name: "asleep with leases", leases: true, begin: asleep, kinds: all, budget: budget{1 + deep, 0}, reaches: readConfirmed | laterReplicaIsVoter},
		{name: "reads amid broken links", leases: true, begin: asleep, kinds: isolate | freeze | read, budget: budget{1 + deep, deep}, reaches: readConfirmed},
		{name: "asleep without one", begin: asleepWithoutOne, kinds: all, budget: budget{1 + deep, 0}, reaches: sleepsWithoutOne},
	}
	for i := range scopes {
		s := &scopes[i]
		s.hosts, s.founders, s.admits, s.sleeps = 3, founders("a", "b", "c"), true, true
	}
	if testenv.Full() || *isDeep {
		return scopes
	}
	return scopes[1:4]
}

// Scenario W8.
func TestExplorationOfSleep(t *testing.T) { exploreAll(t, sleepScopes()) }

func (m *machine) WakePulser()                   { m.pulseAt = 0 }
func (m *machine) ReportPeer(proto.NodeID, bool) {}

func (m *machine) ReportLink(proto.NodeID, string) {}

func (m *machine) SendPulse(request *proto.ForwardRequest, timeout time.Duration, done proto.Responder) {
	sender := m.host
	m.world.send(m, request, 0, timeout, func(response proto.PeerResponse, err error) {
		if m.host == sender {
			done(response, err)
		}
	})
}

// alarm returns when the machine has something to do.
func (m *machine) alarm() time.Duration {
	at := replica.NoAlarm
	if m.world.scope.sleeps {
		at = m.pulseAt
	}
	if m.run != nil {
		at = min(at, m.run.alarm)
	}
	return max(at, m.frozenUntil)
}

func (m *machine) isAwake() bool  { return m.run == nil || !m.run.replica.IsAsleep() }
func (m *machine) isFrozen() bool { return m.Now() < m.frozenUntil }

func (m *machine) next() *machine {
	return m.world.machines[(slices.Index(m.world.machines, m)+1)%len(m.world.machines)]
}

// reaches reports whether its messages arrive at another machine.
func (m *machine) reaches(to *machine) bool {
	return !m.isIsolated && !to.isIsolated && !m.isMute && !to.isDeaf && !(m.isCut && m.next() == to) && !(to.isCut && to.next() == m)
}

// talksTo reports whether both replicas run, and reach each other.
func (m *machine) talksTo(other *machine) bool {
	return m.run != nil && other.run != nil && (m == other || m.reaches(other) && other.reaches(m))
}

// hasQuorum reports whether the replica talks to a majority that has its configuration.
func (m *machine) hasQuorum() bool {
	own, runs := m.driver()
	return runs && own.Configuration().Index > 0 && own.Configuration().QuorumValue(func(id proto.NodeID) uint64 {
		d, _ := m.world.machine(id).driver()
		return proto.BoolToUint(m.talksTo(m.world.machine(id)) && d.Counts(own.Configuration()) && d.Configuration().Index == own.Configuration().Index)
	}) > 0
}

// read makes a linearizable read, which must cover all that is committed by now.
func (m *machine) read() {
	j, committed := &m.world.judge, m.world.judge.highestCommit
	m.run.replica.ReadAlone(proto.ReadOptions{}, func(index proto.Index, err error) {
		if err == nil {
			j.checkRead(m, index, committed, readConfirmed)
		}
	})
}

// checkLeases reads wherever a lease allows it, also in a frozen process, which might continue at this moment.
func (j *judge) checkLeases() {
	for _, m := range j.world.machines {
		if m.run == nil {
			continue
		}
		if index, ok := m.run.replica.ReadByLease(proto.ReadOptions{}); ok {
			j.checkRead(m, index, j.highestCommit, readByLease)
		}
	}
}

func (j *judge) checkRead(m *machine, index, committed proto.Index, kind outcomes) {
	j.reached |= kind
	if index < committed {
		j.failf("%s reads at entry %d, and entry %d was committed before", m.id, index, committed)
	}
}

// checkSleepAtRest requires a leader exactly where a majority is, and that it has brought all members that it reaches to sleep.
func (j *judge) checkSleepAtRest() {
	leader := j.world.leader()
	for _, m := range j.world.machines {
		d, runs := m.driver()
		switch {
		case !runs:
		case leader == nil && m.hasQuorum() && d.Counts(d.Configuration()) && d.Configuration().Votes(m.id):
			j.failf("%s talks to a majority, and nobody leads", m.id)
		case d.Role() == proto.Leader && (m != leader || !m.hasQuorum()):
			j.failf("%s leads without a majority", m.id)
		case !m.isAwake() && (leader == nil || !m.talksTo(leader) || d.Leader() != leader.id):
			j.failf("%s sleeps without a leader", m.id)
		}
	}
	if leader != nil {
		j.checkMembersAtRest(leader)
	}
}

func (j *judge) checkMembersAtRest(leader *machine) {
	led := leader.run.replica.View()
	isWhole := len(led.Configuration.Members) == len(j.world.machines)
	for _, member := range led.Configuration.Members {
		m := j.world.machine(member.ID)
		if !leader.talksTo(m) {
			isWhole = false
		} else if v := m.run.replica.View(); v.Applied != led.Last || v.Term != led.Term {
			j.failf("%s has applied entry %d in term %d, and its leader has entry %d in term %d", m.id, v.Applied, v.Term, led.Last, led.Term)
		}
	}
	switch {
	case isWhole && slices.ContainsFunc(j.world.machines, (*machine).isAwake):
		j.failf("all members talk to %s, and not all sleep", leader.id)
	case led.IsAsleep && len(j.leaders) > 1:
		j.reached |= sleepsInLaterTerm
	case led.IsAsleep && !isWhole:
		j.reached |= sleepsWithoutOne
	}
}

// hashOfSleep omits the numbers of links and offers, which grow for ever while answers are lost.
func (m *machine) hashOfSleep() uint64 {
	state := m.host.Budgets.Host.Load()
	h := flags(m.isMute, m.isDeaf, m.isCut, m.isFrozen(), m.isAwake(), state.IsDraining)
	for _, peer := range m.world.machines {
		out := state.Links.To(peer.id)
		h = hash(h, flags(out.ID != 0, out.IsAbsent, out.IsDraining, slices.ContainsFunc(state.Links.In, func(l proto.Link) bool { return l.Peer == peer.id })))
	}
	return h
}

func classOfNotices(link uint64, notices []proto.SleepNotice) uint64 {
	h := flags(link != 0)
	for _, n := range notices {
		h = hash(h, uint64(n.Term), uint64(n.Last), flags(n.Sleeps))
	}
	return h
}

func isPulse(request proto.PeerRequest) bool {
	r, ok := request.(*proto.ForwardRequest)
	return ok && r.Kind == proto.ForwardPulse
}
