package raft

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/session"
)

// replica is one member of one cluster, without goroutines and without a clock. It is the only code
// that carries out the driver's work, in a [Node] and in the simulations. Its owner calls these
// methods, one at a time:
//
//	start    reads a storage
//	serve    begins to take part in the cluster
//	turn     whenever the env is woken or the alarm is due
//	stop     unless a turn has failed
//	release  once the env has finished all work
//
// If a turn fails over damage that is to be repaired, the replica is between disks. Its turns then
// refuse everything and step the repair, until it serves the new disk. They never touch onDisk, so jobs
// may call release and start meanwhile.
type replica struct {
	// Immutable.
	settings replicaSettings
	machine  machineFuncs
	env      env
	inbox    *inbox

	state replicaState
	tasks tasks

	// What outlives a damaged disk.
	sessions *session.Table // owned by the applier while there is one
	survived Index          // what the state machine had applied when the last disk was released
	repairState

	divergence *divergence // the last disk's record about the state machine; nil if none could be read

	onDisk

	// What other goroutines may read.
	meters     meters
	lease      leaseView
	identity   atomic.Pointer[Header]         // of a request to the leader
	commonKind atomic.Uint32                  // the last kind of entries that may be proposed
	repairs    atomic.Uint64                  // how often data were set aside
	repairedAt atomic.Int64                   // when that last happened
	backup     atomic.Pointer[backupProgress] // the last one that was begun, until it ends

	mu    sync.Mutex // guards what follows
	last  Status     // while the replica does not serve
	cause error      // of the stop; set before any call returns ErrStopped
}

// replicaSettings are the parts of Config that a replica needs.
type replicaSettings struct {
	core       coreSettings // without the fingerprint and the incarnation, which the storage has
	driver     driverSettings
	procedures procedureSettings
	admit      func(context.Context, JoinRequest) error

	founders        map[NodeID]string // with whom an empty storage founds a cluster, unless core.join is set
	requireExisting bool
	maxPendingBytes int
	maxBatchBytes   int       // of the commands that gather in the inbox
	epoch           time.Time // when the clock of the env was 0, for Status
}

type replicaState uint8

const (
	stateStarting replicaState = iota
	stateServing
	stateBetweenDisks
	stateStopped
)

// onDisk is the part of a replica that start makes anew for each disk.
type onDisk struct {
	storage   Storage
	files     logFiles
	snapshots *SnapshotStore // those of the storage, which may be busy when it is asked again
	driver    *driver
	applier   *applier
	receiving receiving

	ticket         *ticket // nil unless this disk replaces a damaged one
	recording      *task   // the last one that writes a keepsake; nil: none
	hasStaleTicket bool    // of the cluster that the directory has left
	offer          *task   // the last one to give this disk up
	hindrance      string  // why the node is not taken in or repaired

	jobs       context.Context // ends when the replica leaves the disk
	cancelJobs context.CancelFunc
	outdate    context.CancelCauseFunc // ends the last view that is being written

	events    []driverEvent // for the inbox to reuse
	alarm     time.Duration // when the next turn is due at the latest
	turnMeter turnMeter

	// What others were last told.
	leadership  Leadership
	watched     Term
	fingerprint [16]byte // the snapshot store
}

func newReplica(settings replicaSettings, machine machineFuncs, env env) *replica {
	r := &replica{
		settings: settings, machine: machine, env: env,
		inbox: newInbox(settings.maxPendingBytes, settings.maxBatchBytes, env),
		last:  Status{ID: settings.core.id},
	}
	r.lease.clock, r.tasks.alarm = env, noAlarm
	r.commonKind.Store(uint32(lastKind))
	r.identity.Store(new(Header))
	return r
}

func (r *replica) id() NodeID { return r.settings.core.id }

// view returns what the driver of the last start knows.
func (r *replica) view() view { return r.driver.view() }

// post leaves an event for the next turn. If the replica has stopped, it refuses the event. It
// ignores nil. Any goroutine may call it.
func (r *replica) post(event driverEvent) {
	if event != nil && !r.inbox.post(event) {
		r.refuseEvent(event, stoppedBy(r.id(), nil))
	}
}

// status returns what the driver knows. Its AppliedIndex includes entries whose callers the applier
// has answered since.
func (r *replica) status(now time.Duration) Status {
	s := r.driver.statusWith(now, Index(r.applier.answered.Load()), r.files.Shortage())
	if s.Leader != "" {
		s.LeaderSince = r.settings.epoch.Add(r.turnMeter.leaderSince)
	}
	s.addReason(CauseNotAdmitted, r.hindrance)
	return s
}

// lastStatus returns the status of a replica that does not serve. Any goroutine may call it.
func (r *replica) lastStatus() Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.last
}

// showInactive sets what lastStatus returns.
func (r *replica) showInactive(last Status, cause Cause, reason string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last = last.inactive(cause, reason)
}

// stopCause returns why the replica has stopped, or nil. Any goroutine may call it.
func (r *replica) stopCause() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.cause
}

// completeStatus adds what outlives a disk to a status. Any goroutine may call it.
func (r *replica) completeStatus(s *Status) {
	if s.Backup, s.Repairs = r.backupStatus(), r.repairs.Load(); s.Repairs > 0 {
		s.LastRepair = r.settings.epoch.Add(time.Duration(r.repairedAt.Load()))
	}
}

// header returns the header of a request to the leader. It is zero without a disk. Any goroutine may call it.
func (r *replica) header() Header { return *r.identity.Load() }

// lastCommonKind returns the last kind of entries that may be proposed. Any goroutine may call it.
func (r *replica) lastCommonKind() EntryKind { return EntryKind(r.commonKind.Load()) }

// hasStopped reports whether the replica has stopped. Only its owner may call it.
func (r *replica) hasStopped() bool { return r.state == stateStopped }
