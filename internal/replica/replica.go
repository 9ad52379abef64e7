package replica

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/membership"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/session"
	"github.com/raft/raft/internal/replica/budget"
	"github.com/raft/raft/internal/route"
	"github.com/raft/raft/internal/store"
)

// Replica is one member of one cluster, without goroutines and without a clock. It is the only code
// that carries out the driver's work, in a raft.Node and in the simulations. Its owner calls these
// methods, one at a time:
//
//	Start    reads a storage
//	Serve    begins to take part in the cluster
//	Turn     whenever the env is woken or the alarm is due
//	Stop     unless a turn has failed
//	Release  once the env has finished all work
//
// If a turn fails over damage that is to be repaired, the replica is between disks. Its turns then
// refuse everything and step the repair, until it serves the new disk. They never touch diskState, so jobs
// may call Release and Start meanwhile.
type Replica struct {
	// Immutable.
	settings Settings
	machine  MachineFuncs
	env      Env
	share    *share // nil without a host; the turns own what it points to
	Routes   *route.List

	Inbox Inbox
	Gate  Gate

	callers    proposers
	leaderJobs leaderJobs
	finished   chan struct{} // closed by Finish

	state     replicaState
	tasks     tasks
	forwarder forwarder
	crowd     crowd

	// What outlives a damaged disk.
	sessions *session.Table // owned by the applier while there is one
	survived proto.Index    // what the state machine had applied when the last disk was released
	repairState

	hasUndoneTrial bool // see [Replica.undoTrial]

	divergence *proto.Divergence // the last disk's record about the state machine; nil if none could be read

	diskState

	// What other goroutines may read.
	lacksChecker  bool // never changes
	lease         leaseView
	values        valueLog
	responses     responseKeeper
	served        servedCalls
	isAsleep      atomic.Bool
	isInLine      atomic.Bool                          // for an election that nobody waits for, or on its way there from sleep
	shortfall     atomic.Pointer[membership.Shortfall] // nil: none
	knowsLeader   atomic.Bool
	leader        atomic.Pointer[knownLeader]
	hasLostDisk   atomic.Bool
	sleepingTurns atomic.Uint64
	tuning        atomic.Pointer[Tuning]       // nil: the settings hold
	identity      atomic.Pointer[proto.Header] // of a request to the leader
	sessionNames  atomic.Pointer[proto.SessionNames]
	namedUpTo     atomic.Uint64 // the commit index; it is stored after sessionNames

	isSaving   atomic.Bool              // the last write has not succeeded yet
	commonKind atomic.Uint32            // the last kind of entries that may be proposed
	repairs    atomic.Uint64            // how often data were set aside
	repairedAt atomic.Int64             // when that last happened
	backup     atomic.Pointer[progress] // the last one that was begun, until it ends

	firstDisk   atomic.Pointer[firstDisk]       // nil until the replica has begun to serve
	stagingArea atomic.Pointer[store.Snapshots] // of the last disk that was served

	mu    sync.Mutex   // guards what follows
	last  proto.Status // while the replica does not serve
	cause error        // of the stop; set before any call returns ErrStopped

	Meters Meters // any goroutine may read them
}

// Settings are the parts of Config that a replica needs.
type Settings struct {
	Core       core.Settings // without the fingerprint and the incarnation, which the storage has
	Driver     driver.Settings
	Procedures procedure.Settings
	Admit      func(context.Context, proto.JoinRequest) error

	MaxCommandBytes, MaxSessions, SessionReplyBytes int

	TransportReportsLosses bool // see served_calls.go

	ForwardProposals bool
	RequireExisting  bool
	Witness          bool
	MaxPendingBytes  int
	MaxBatchBytes    int         // of the commands that gather in the inbox
	Epoch            time.Time   // when the clock of the env was 0, for Status
	Budgets          *Budgets    // nil without a host
	Routes           *route.List // likewise: the replica then has a table of its own

	// Account is set with Budgets.
	Account *budget.Account
	// SendNotices is set with Budgets. It does not block.
	SendNotices func([]proto.RoutedNotice)
	// SetMembers is set with Budgets. It gets the members, and those whose disks are being replaced. The rest decides who is probed.
	SetMembers func(members []proto.NodeID, leader proto.NodeID, c proto.Configuration)

	// ReportCluster is set with Budgets. It gets the cluster of each disk, once its bootstrap is committed.
	ReportCluster func(proto.ClusterID)
	// ReportOlderCopy is set with Budgets. A start calls it if the log lacks entries that the state machine has applied.
	ReportOlderCopy func(finding error)

	// ReportLostState is set with it. A start calls it once it knows whether a durable state lacks entries that the log has dropped.
	ReportLostState func(isLost bool) error
	// Invitation names the leader whose request has made a host open this replica, and its cluster. It may be nil.
	Invitation *proto.Learned
}

type replicaState uint8

const (
	stateStarting replicaState = iota
	stateServing
	stateBetweenDisks
	stateStopped
)

// diskState is the part of a replica that Start makes anew for each disk.
type diskState struct {
	storage   store.Storage
	files     store.LogFiles
	snapshots *store.Snapshots // those of the storage, which may be busy when it is asked again
	core      *core.Core
	driver    *driver.Driver
	applier   *applier
	receiving receiving
	stream    *store.ViewStream // nil: none

	ticket    *proto.Ticket // nil unless this disk replaces a damaged one
	recording *Task         // the last one that writes the cluster record; nil: none

	isClusterReported bool   // to the host
	hasStaleTicket    bool   // of the cluster that the directory has left
	repairRequest     *Task  // the last RequestRepair; nil: none
	blockedReason     string // why the node is not admitted or repaired

	jobs       context.Context // ends when the replica leaves the disk
	cancelJobs context.CancelFunc
	cancelView context.CancelCauseFunc // ends the last view that is being written

	spare     reusable      // for the inbox
	alarm     time.Duration // when the next turn is due at the latest
	turnMeter turnMeter
	hangWatch hangWatch
	tuned     *Tuning // what the driver has

	// The values that were last published.
	header       proto.Header
	leadership   Leadership
	watched      proto.Term
	sendsIn      proto.Term
	probedUnder  proto.NodeID
	reconfigured uint64   // plus 1, so that the first turn publishes the members
	fingerprint  [16]byte // to the snapshot store
}

// New returns a replica without a disk. Start gives it one.
func New(settings Settings, machine MachineFuncs, env Env) *Replica {
	r := &Replica{
		settings: settings, env: env, lacksChecker: machine.CheckBackup == nil && !settings.Witness,
		last: proto.Status{ID: settings.Core.ID}, finished: make(chan struct{}), Routes: settings.Routes,
	}
	if r.Routes == nil {
		r.Routes = &route.List{Table: route.New(route.Settings{ElectionTimeout: settings.Core.ElectionTimeout, Now: env.Now, Publish: env.UpdatePeers})}
	}
	r.machine, r.Gate.left.L = machine.guarded().behind(&r.Gate), &r.Gate.mu
	r.Inbox.init(settings.MaxPendingBytes, settings.MaxBatchBytes, env)
	if b := settings.Budgets; b != nil {
		r.share, r.Inbox.proposed.Pool, r.Inbox.received.Pool = newShare(b, settings.Account, env.Wake), &b.Proposals, &b.Received
	}
	r.lease.clock, r.tasks.alarm = env, NoAlarm
	r.commonKind.Store(uint32(proto.LastKind))
	r.callers.waiters.New = func() any { return r.Inbox.NewWaiter() }
	r.leader.Store(&knownLeader{changed: make(chan struct{})})
	r.identity.Store(new(proto.Header))
	r.sessionNames.Store(new(proto.SessionNames))
	return r
}

// ID returns the ID of the node.
func (r *Replica) ID() proto.NodeID { return r.settings.Core.ID }

// View returns what the driver of the last start knows.
func (r *Replica) View() driver.View { return r.driver.View() }

// Post leaves an event for the next turn. If the replica has stopped, it refuses the event. It
// ignores nil. Any goroutine may call it.
func (r *Replica) Post(event core.Event) {
	if event != nil && !r.Inbox.post(event) {
		r.refuseEvent(event, proto.StoppedError(r.ID(), nil))
	}
}

// IsCrowded reports whether commands or reads have lately come several at a time, here or on the host.
// The next turn then gets a larger batch if other goroutines run first.
// For a lone caller that would only be a delay.
func (r *Replica) IsCrowded() bool {
	return r.crowd.isPresent || r.isHostBusy()
}

func (r *Replica) isHostBusy() bool { return r.share != nil && r.share.IsBusy.Load() }

// Status returns what the driver knows. Its AppliedIndex includes entries whose callers the applier
// has answered since.
func (r *Replica) Status(now time.Duration) proto.Status {
	s := r.driver.Status(now, proto.Index(r.applier.answered.Load()), r.files.Shortage())
	if s.Leader != "" {
		s.LeaderSince = r.settings.Epoch.Add(r.turnMeter.leaderSince)
	}
	if at, ok := r.core.LeaderContact(now); ok {
		s.LeaderContact = r.settings.Epoch.Add(at)
	}
	if at, ok := r.driver.OneCopySince(); ok {
		s.OneCopySince = r.settings.Epoch.Add(at)
	}
	s.Restoring = r.applier.restoring.Load().status(now)
	s.AddReason(proto.CauseNotAdmitted, r.blockedReason)
	s.AddReason(proto.CauseCommandHangs, r.hangWatch.describe(now))
	r.hasLostDisk.CompareAndSwap(false, r.ticket != nil || r.driver.HasLostDisk())
	var shortfall *membership.Shortfall
	if found := r.driver.Shortfall(now); found.Vacant+found.NewVoter+found.Awaited != "" || found.Missing != nil {
		shortfall = new(membership.Shortfall)
		*shortfall = found
	}
	r.shortfall.Store(shortfall)
	return s
}

// Shortfall returns what the last call of Status has found. Any goroutine may call it.
func (r *Replica) Shortfall() membership.Shortfall {
	if s := r.shortfall.Load(); s != nil {
		return *s
	}
	return membership.Shortfall{}
}

// HasLostDisk reports whether a call of Status has found that the cluster counted on an earlier incarnation.
// Any goroutine may call it.
func (r *Replica) HasLostDisk() bool { return r.hasLostDisk.Load() || r.repairs.Load() > 0 }

// KnowsLeader reports whether the replica knew a leader after its last turn. Any goroutine may call it.
func (r *Replica) KnowsLeader() bool { return r.knowsLeader.Load() }

// LastStatus returns the status of a replica that does not serve. Any goroutine may call it.
func (r *Replica) LastStatus() proto.Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.last
}

// ShowInactive sets what LastStatus returns.
func (r *Replica) ShowInactive(last proto.Status, cause proto.Cause, reason string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last = last.Inactive(cause, reason)
}

// StopCause returns why the replica has stopped, or nil. Any goroutine may call it.
func (r *Replica) StopCause() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.cause
}

// CompleteStatus adds what outlives a disk to a status. Any goroutine may call it.
func (r *Replica) CompleteStatus(s *proto.Status) {
	s.ApplicationVersion = r.settings.Driver.Version
	if s.Backup, s.Repairs = r.backup.Load().status(r.env.Now()), r.repairs.Load(); s.Repairs > 0 {
		s.LastRepair = r.settings.Epoch.Add(time.Duration(r.repairedAt.Load()))
	}
}

// Header returns the header of a request to the leader. It is zero without a disk. Any goroutine may call it.
func (r *Replica) Header() proto.Header { return *r.identity.Load() }

// HasStopped reports whether the replica has stopped. Only its owner may call it.
func (r *Replica) HasStopped() bool { return r.state == stateStopped }

// Tune changes settings from the next turn on, also for the disks that follow a repair.
func (r *Replica) Tune(t Tuning) {
	r.tuning.Store(&t)
	r.env.Wake()
}
