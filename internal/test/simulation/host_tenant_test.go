package simulation

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store"
)

// The run of a replica on a simulated host, with the judge's bookkeeping.

// tenancy is the place of a node on a host. It is zero for a plain node.
type tenancy struct {
	host   *hostMachine
	group  proto.GroupID
	tenant *host.Tenant // that is opening or runs; nil: none

	isHealing bool // a leader's heartbeat has opened the tenant
	isBlocked bool // its state machine does not return

	capturingSince time.Duration // of its last snapshot, by the clock of its host

	// What LogBytes does not hold back, until the log is compacted up to an entry. See [node.noteExcess].
	excessBytes int64
	excessUpTo  proto.Index
	wasBare     bool        // it had nothing to compact after its last turn
	bareUpTo    proto.Index // the last entry that it has taken after such a turn, and may write later
	pinned      int64
	pinnedBy    *replica.Replica

	// About the disk of the host.
	hasKnownGroup bool // it has held entries of the group
	hasTombstone  bool // a deletion is known to be durable
	isDeleting    bool // a deletion has begun, and its outcome is unknown
	wasCounted    bool // the replica was not lost before that deletion
	leavesFiles   bool // a deletion has failed since the host started
}

var errNotOpened = errors.New("the application refuses")

// askFounders opens the tenant. Nothing may block here, so it gets the answers first, whether or not the tenant will ask for them.
func (n *node) askFounders(t *host.Tenant) {
	m, process, questions := n.host, n.host.process, t.Questions()
	if n.tenant != t || len(questions) == 0 {
		n.openTenant(t, nil, false)
		return
	}
	t.Routes.Name(proto.OnlyAt(t.Peers()))
	var answers []error
	for _, request := range questions {
		n.callPeer(request, heartbeatInterval, func(_ *proto.ForwardResponse, err error) {
			if m.process != process || m.shared == nil {
				return
			}
			if answers = append(answers, err); len(answers) == len(questions) {
				n.world.Count("founders that asked before Open")
				n.openTenant(t, answers, false)
			}
		})
	}
}

// openTenant does what HostConfig.Open does, which may take long or refuse, and runs the replica.
func (n *node) openTenant(t *host.Tenant, answers []error, isLate bool) {
	switch m := n.host; {
	case n.tenant != t || n.replica != nil: // an operator has not waited
	case n.world.Now() < m.opensFrom, n.isProof() && n.world.Now() < m.olderCopy.opensFrom:
		m.later(m.upTo(heartbeatInterval), func() { n.openTenant(t, answers, true) })
	case m.refusesOpen && !n.faultsOver, m.unopened == n, m.olderCopy != nil && t.IsNew(): // so that exactly the copied replicas are outdated
		n.world.Count("replicas that Open refused")
		n.refuseTenant(errNotOpened)
	default:
		if isLate {
			n.world.Count("replicas that were slow to open")
		}
		n.runTenant(answers)
	}
}

// runTenant opens the state machine, and runs the replica.
func (n *node) runTenant(answers []error) {
	t := n.tenant
	n.process++
	machine, err := t.OpenMachine(n.openMachine, func() []error { return answers })
	if errors.Is(err, errNotOpened) || n.refusesToBeginAnew(err) || n.excusesRefusedCreate(err) {
		n.refuseTenant(err)
		return
	}
	if err != nil {
		n.judge.Failf("a replica starts", "%s: %v", n.id, err)
		return
	}
	s, peers := n.replicaSettings(), t.Peers()
	s.Driver.Peers, s.Procedures.Peers = peers, peers
	t.Configure(&s)
	e := tenantEnv{env{n}}
	n.run(replica.New(s, machine, e), e)
}

// refuseTenant ends a tenant that has no replica.
func (n *node) refuseTenant(err error) {
	if n.isProof() && !errors.Is(err, proto.ErrOlderCopy) { // a state that cannot be opened proves nothing
		n.host.silence()
	}
	t := n.tenant
	n.tenant, n.isHealing = nil, false
	t.End(err)
}

// endTenancy ends the tenant of a replica that has stopped.
func (n *node) endTenancy() {
	n.replica.UnlockDirectory()
	n.reload()
	n.refuseTenant(n.replica.StopCause())
	if n.host.count(func(other *node) bool { return other.tenant != nil }) == 0 {
		n.host.checkReturned()
	}
}

// failHosted handles the error with which a replica has stopped. [hostRun.tend] starts it again.
func (n *node) failHosted(cause error) {
	switch {
	case errors.Is(cause, proto.ErrDiverged):
		n.failOverDivergence()
	case strings.Contains(cause.Error(), errNotOpened.Error()):
		n.world.Count("old states that Open did not discard")
	case n.refusesToBeginAnew(cause), n.excusesKeptState(cause):
	case errors.Is(cause, proto.ErrRemoved):
		n.checkRemoval()
	case errors.Is(cause, proto.ErrOtherDisk) && n.mayStop():
		n.world.Count("members that learned of their other disk")
	case strings.Contains(cause.Error(), "no leader has contacted"):
		n.judge.Failf("a repair keeps trying", "%v", cause)
	case store.IsDamage(cause) && n.isDamaged():
		n.world.Count("repairs given up")
	case !n.host.isFaultOfDisk(cause):
		n.judge.Failf("no node has to stop", "%v", cause)
	}
	n.world.Count("nodes that stopped by themselves")
	n.exit()
}

// reload compares what the log holds of the group with what it must hold, and passes it to the judge.
func (n *node) reload() {
	m := n.host
	if m.failure != nil || m.disk.Crashed() {
		n.lastWriteUnknown = true
		return
	}
	state, err := m.load(n.group)
	was, is := n.durable, state.HardState
	isNameless := n.isOutdated && was.Incarnation == 0 // damaged records hide its incarnation
	switch isLost := was.Incarnation > 0 && is.Incarnation != was.Incarnation || isNameless && m.shared.Log().Damage(uint64(n.group)) == nil; {
	case err != nil:
		n.judge.Failf("reading back", "%s cannot load its state: %v", n.id, err)
	case isLost && n.isDeleting:
		n.recordDeletion()
	case isLost && n.isDamaged():
		n.recordSetAside()
	case isLost || !n.lastWriteUnknown && (is.Incarnation != was.Incarnation || is.Term != was.Term || is.VotedFor != was.VotedFor || state.Last != n.last):
		n.judge.Failf("the log keeps what was written", "%s wrote %+v and entries up to %d, and finds %+v and %d", n.id, was, n.last, is, state.Last)
	case n.isDeleting && n.wasCounted: // the deletion has not happened
		n.lost = false
		n.judge.Exclude(n.number, false)
	}
	n.durable, n.lastWriteUnknown, n.isDeleting = is, false, false
	n.recordDisk()
	n.hasKnownGroup = n.hasKnownGroup || n.last > 0
}

// tenantEnv is the [replica.Env] of a replica on a simulated host.
type tenantEnv struct{ env }

func (e tenantEnv) DataDir() replica.Directory { return e.n.tenant.Directory() }

func (e tenantEnv) Listen() error {
	e.n.tenant.Listen(e.n.replica)
	return nil
}

func (e tenantEnv) OpenDisk(ctx context.Context) error {
	n := e.n
	n.epoch++
	storage, returning, err := n.tenant.OpenStorage()
	n.reload()
	if err != nil {
		return err
	}
	n.ticket, n.lastWriteUnknown = returning, true
	err = n.replica.Start(ctx, storage, returning)
	n.reload()
	if err != nil {
		return err
	}
	n.storage, n.ticket = storage, n.replica.Probe().Ticket()
	return e.Listen()
}

func (e tenantEnv) Save(batch proto.SaveBatch) {
	n := e.n
	n.checkBoundTerms(batch.Entries)
	n.noteExcess(batch.Entries)
	n.saving = &batch
	n.host.noteWrite()
	n.tenant.BeginSave(batch, func(err error) {
		n.saving, n.lastWriteUnknown = nil, n.host.failure != nil
		n.saved(batch, err)
		n.hasKnownGroup = n.hasKnownGroup || n.last > 0
	})
}

func (e tenantEnv) Apply(task driver.ApplyTask) { e.applyAfter(0, task) }

func (e tenantEnv) applyAfter(blocked time.Duration, task driver.ApplyTask) {
	n := e.n
	if task.Capture != nil && task.Capture.Kind != proto.ToChecksum && blocked == 0 { // a checksum may follow while the last snapshot is written
		n.capturingSince = n.clock.Now()
	}
	if !n.isBlocked {
		e.env.Apply(task)
		return
	}
	n.task = &task
	n.later(electionTimeout/2, func() { e.applyAfter(blocked+electionTimeout/2, task) })
}

func (e tenantEnv) Log(line core.LogLine, shortage error) {
	e.env.Log(line, shortage)
	switch {
	case line.Action == "bootstrap cluster":
		e.n.checkHostFounding()
	case line.Action == "join cluster" && e.n.isHealing:
		e.n.world.Count("wiped replicas that healed")
	}
}

// receiveHosted has the host route a request. The network may deliver it again much later.
func (n *node) receiveHosted(request proto.PeerRequest, respond proto.Responder) {
	if beat, isBeat := request.(*proto.Heartbeat); isBeat && n.tenant == nil && n.random.IntN(8) == 0 {
		n.tryOtherCluster(*beat)
	} else if isBeat && !n.faultsOver && n.driver != nil && n.driver.Commit() > core.BootstrapIndex && n.random.IntN(32) == 0 {
		n.tryTwin(*beat)
	}
	n.route(request, respond)
	odds := 50
	if vote, isVote := request.(*proto.VoteRequest); isVote && !vote.PreVote {
		odds = 3
	} else if _, isForward := request.(*proto.ForwardRequest); isForward {
		return // a transport delivers these at most once
	}
	if n.faultsOver || n.random.IntN(odds) > 0 {
		return
	}
	n.world.After(n.upTo(4*time.Second), func() {
		if n.host.shared != nil && !n.faultsOver {
			n.world.Count("requests replayed")
			n.route(request, func(response proto.PeerResponse, err error) {
				if err == nil {
					n.checkAnswer(proto.HeaderOf(request).From, response)
				}
			})
		}
	})
}

// tryOtherCluster routes a heartbeat as a leader with another Cluster name would send it.
func (n *node) tryOtherCluster(beat proto.Heartbeat) {
	beat.Cluster = "other"
	n.route(&beat, func(_ proto.PeerResponse, err error) {
		if errors.Is(err, proto.ErrWrongCluster) {
			n.world.Count("leaders of another cluster refused")
		}
	})
	if n.tenant != nil {
		n.judge.Failf("only a leader's call opens a replica", "that of another cluster does on %s", n.id)
	}
}

// tryTwin routes a heartbeat as the leader of a twin would send it, which has the same names and was founded on its own.
func (n *node) tryTwin(beat proto.Heartbeat) {
	beat.Founding, beat.Term, beat.Match = beat.Founding+2, beat.Term+100, beat.Match+100
	beat.Disk, beat.Incarnation, beat.Contacts, beat.Members = n.salts.Uint64()|1, n.salts.Uint64()|1, nil, nil
	if n.driver.Configuration().Founding == 0 { // a group of version 0.4.0 has none
		return
	}
	n.route(&beat, func(_ proto.PeerResponse, err error) {
		if err == nil {
			n.judge.Failf("clusters stay apart", "%s follows the leader of a twin", n.id)
		} else if errors.Is(err, proto.ErrWrongCluster) {
			n.world.Count("leaders of a twin refused")
		}
	})
}

// route passes a request to the host, and checks whether that may open a replica.
func (n *node) route(request proto.PeerRequest, respond proto.Responder) {
	m, before := n.host, n.tenant
	_, isHeartbeat := request.(*proto.Heartbeat)
	if entries, isAppend := request.(*proto.AppendEntries); isAppend {
		m.largestBatch = max(m.largestBatch, entries.Entries.Size())
	}
	question, _ := request.(*proto.VoteRequest)
	isQuestion := question != nil && question.Disk == proto.WhichIncarnation
	m.isInvited = isQuestion && question.Added == 0
	m.shared.Receive(request, func(response proto.PeerResponse, err error) {
		if errors.Is(err, proto.ErrOverloaded) {
			n.world.Count("requests refused over a budget")
		}
		respond(response, err)
	})
	n.isCreated = n.isCreated && n.tenant == before
	switch {
	case n.tenant == before:
	case m.isInvited:
		n.world.Count("replicas opened by a question")
	case isQuestion:
		n.world.Count("replicas opened for a vacancy")
	case isHeartbeat:
		n.isHealing = true
		n.world.Count("replicas opened by a heartbeat")
	default:
		n.judge.Failf("only a leader's call opens a replica", "a %T does on %s", request, n.id)
	}
	m.isInvited = false
}

// admitForwarded reports whether a forwarded call reaches the replica, and returns what must answer it.
func (n *node) admitForwarded(request *proto.ForwardRequest, respond proto.Responder) (proto.Responder, bool) {
	if n.host == nil {
		return respond, true
	}
	t, err := n.host.shared.BeginForwarded(request)
	if err != nil {
		respond(nil, err)
		return nil, false
	}
	return func(response proto.PeerResponse, err error) {
		t.EndForwarded(request)
		respond(response, err)
	}, true
}
