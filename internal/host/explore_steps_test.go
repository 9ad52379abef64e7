package host_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store/vfs"
)

// What operators and faults do to a world.

// stepKind is a bit, so that a scope can name several.
type stepKind uint32

const (
	create          stepKind = 1 << iota // with the founders as peers
	createWaiting                        // without peers
	stop                                 // the replica
	remove                               // stop the replica, and delete it
	recreate                             // remove, and create at once
	recreateWaiting                      // remove, and createWaiting at once
	crashInDelete                        // at each operation of the disk; then create
	crashInStart                         // at each operation of the disk, for a new replica
	crash                                // and start again
	wipe                                 // and start again
	wipeAndCreate                        // at once
	isolate                              // the host, or end its isolation
	found                                // Node.Found with the founders
	addVoter                             // the host, at the leader
	ensureMember                         // the same
	removeMember                         // the same
	lose                                 // the next message
	delay                                // the next message, until others have overtaken it
	delayLong                            // the next message, until its sender has almost given up
	replay                               // each request that was ever sent, also across an isolation

	// Only with sleep.
	mute    // the host, or end that
	deafen  // likewise
	cut     // its link with the next host, or mend it
	freeze  // for about one election timeout, and for three
	drain   // or end that
	propose // at the leader
	read

	ofNetwork     = lose | delay | delayLong | replay
	identitySteps = replay<<1 - 1
)

var stepNames = map[stepKind]string{
	create: "create", createWaiting: "create without peers", stop: "stop", remove: "delete", recreate: "delete and create",
	recreateWaiting: "delete and create without peers", crashInDelete: "crash in Delete", crashInStart: "crash in the start",
	crash: "crash", wipe: "wipe", wipeAndCreate: "wipe and create", isolate: "isolate or connect", found: "Found",
	addVoter: "AddVoter", ensureMember: "EnsureMember", removeMember: "RemoveMember",
	lose: "lose", delay: "delay", delayLong: "delay for long", replay: "replay",
	mute: "mute or unmute", deafen: "deafen or let hear", cut: "cut or mend", freeze: "freeze", drain: "drain or undrain", propose: "propose", read: "read",
}

type step struct {
	after   int // events
	kind    stepKind
	machine int
	variant int // which request to replay, or where and how to crash
}

func (s step) String() string {
	if s.kind&ofNetwork != 0 {
		return stepNames[s.kind]
	}
	return fmt.Sprintf("%c: %s", 'a'+s.machine, stepNames[s.kind])
}

// steps returns the first variant of each step of these kinds that can be taken.
func (w *world) steps(kinds stepKind) (all []step) {
	for kind := stepKind(1); kind <= kinds; kind <<= 1 {
		for i, m := range w.machines {
			if kinds&kind != 0 && (i == 0 || kind&ofNetwork == 0) && w.allows(kind, m) {
				all = append(all, step{after: w.events, kind: kind, machine: i})
			}
		}
	}
	return all
}

func (w *world) allows(kind stepKind, m *machine) bool {
	d, runs := m.driver()
	isFounder := w.scope.founders[m.id] != ""
	switch kind {
	case create, createWaiting:
		return !runs && m.opening == nil
	case stop, read:
		return runs
	case propose:
		return runs && d.Role() == proto.Leader
	case remove, recreate, recreateWaiting, crashInDelete:
		return m.record.hasReplica && m.opening == nil
	case crashInStart:
		return m.opening != nil && !m.record.hasReplica
	case crash:
		return m.record.hasReplica || m.record.hasTombstone || m.opening != nil
	case wipe, wipeAndCreate:
		return m.record.hasReplica || m.record.hasTombstone
	case found:
		return runs && isFounder && d.Settings().Begins != proto.ByAsking && d.IsNew()
	case addVoter, ensureMember, removeMember:
		leader := w.leader()
		if leader == nil {
			return false
		}
		members := leader.run.replica.View().Configuration
		_, isMember := members.Member(m.id)
		return kind == addVoter && !isMember || kind == ensureMember && isMember && m != leader ||
			kind == removeMember && isMember && len(members.Members) > 1
	case lose, delay, delayLong:
		return w.isNoveltyDue()
	case replay:
		return len(w.sent) > 0
	default:
		return true
	}
}

// take takes a step, and returns its next variant, or 0 if it has no other.
func (w *world) take(s step) (next int) {
	defer w.work()
	m := w.machines[s.machine]
	member := proto.Member{ID: m.id, Address: addressOf(m.id)}
	if w.trace != nil {
		w.trace("at %v, %v", w.now, s)
	}
	if w.scope.sleeps && s.kind != replay {
		w.round = hash(w.round, uint64(s.kind), uint64(s.machine), uint64(s.variant), uint64(w.now))
	}
	switch s.kind {
	case mute:
		m.isMute = !m.isMute
	case deafen:
		m.isDeaf = !m.isDeaf
	case cut:
		m.isCut = !m.isCut
	case freeze:
		m.frozenUntil, next = w.now+time.Duration(1+2*s.variant)*electionTimeout-time.Millisecond, 1-s.variant
	case drain:
		m.host.SetDraining(!m.host.IsDraining())
	case propose:
		_ = m.run.replica.Inbox.Enqueue(proto.EntryCommand, []byte("command"), replica.Callback(func(proto.Result, error) {})) // a refusal changes nothing
	case read:
		m.read()
	case stop:
		m.stop()
	case remove, recreate, recreateWaiting:
		m.delete()
	case crashInDelete:
		m.stop()
		next = m.crashIn(m.delete, s.variant)
	case crashInStart:
		next = m.crashIn(m.startReplica, s.variant)
	case crash:
		m.crash(vfs.CrashLose)
	case wipe, wipeAndCreate:
		m.wipe()
	case isolate:
		m.isIsolated = !m.isIsolated
	case found:
		m.found()
	case addVoter:
		w.leader().begin(procedure.NewLeaderCall(proto.ForwardAddVoter, proto.NewMemberCall(member), 0))
	case ensureMember:
		w.leader().begin(procedure.NewEnsureMember(member, 0))
	case removeMember:
		w.leader().begin(procedure.NewRemoveMember(m.id, 0))
	case lose:
		w.flights = slices.Delete(w.flights, w.due(), w.due()+1)
	case delay:
		w.flights[w.due()].at = w.now + time.Millisecond
	case delayLong:
		f := w.flights[w.due()]
		f.at = max(w.now+time.Millisecond, f.deadline-time.Millisecond)
	case replay:
		next = w.replayFrom(s.variant)
	}
	switch s.kind {
	case create, recreate, crashInDelete, wipeAndCreate:
		m.create(w.scope.founders)
	case createWaiting, recreateWaiting:
		m.create(nil)
	}
	return next
}

func (m *machine) found() {
	var members []proto.Member
	for id, address := range m.world.scope.founders {
		members = append(members, proto.Member{ID: id, Address: address})
	}
	m.begin(procedure.NewFound(members, false))
}

// crashIn cuts the power at an operation of the disk, which keeps or loses what was not synced. It returns the next
// variant, or 0 if the work has ended before.
func (m *machine) crashIn(work func(), variant int) (next int) {
	m.disk.FailAfter(m.disk.Operations() + variant/2)
	work()
	if m.disk.Crashed() || variant%2 == 0 {
		next = variant + 1
	}
	m.crash([]vfs.CrashMode{vfs.CrashLose, vfs.CrashKeep}[variant%2])
	return next
}

// replayFrom delivers old requests again until one has an effect, and returns the position of the next.
func (w *world) replayFrom(first int) (next int) {
	before, sent := w.hash(), w.sent
	for i := first; i < len(sent); i++ {
		late := *sent[i] // its sender waits for no answer
		if late.to.run == nil {
			late.to.receive(withoutName(late.request), func(proto.PeerResponse, error) {})
		}
		w.deliver(&late)
		w.work()
		if w.hash() != before {
			if w.trace != nil {
				w.trace("    %v", &late)
			}
			return (i + 1) % len(sent)
		}
	}
	return 0
}

// withoutName returns a request as a cluster without a name would send it.
func withoutName(request proto.PeerRequest) proto.PeerRequest {
	switch r := request.(type) {
	case *proto.VoteRequest:
		other := *r
		other.Cluster = ""
		return &other
	case *proto.Heartbeat:
		other := *r
		other.Cluster = ""
		return &other
	default:
		return request
	}
}
