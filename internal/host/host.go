package host

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/host/pulse"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/reach"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/route"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// Host is an open directory of many groups. Its methods may be called from any goroutine.
type Host struct {
	// Immutable.
	settings Settings
	env      Env
	log      *wal.Shared
	Budgets  *replica.Budgets
	openedAt time.Duration

	DamageAtStart error // for which it has given up its log; nil: it had none

	writer   writer
	gauge    wal.Gauge
	routes   *route.Table
	pulses   pulses
	rosters  rosters
	unerased unerased

	isIntroduced atomic.Bool // all groups of the linked peers have sent their heartbeats since the start
	freeWatch    freeWatch
	watchedSpace atomic.Pointer[wal.Room]

	mu           sync.RWMutex // guards what follows, and the states of the tenants
	tenants      map[proto.GroupID]*Tenant
	closed       error                   // why no replica begins any more
	refusals     map[proto.GroupID]error // why the application has not opened these lately
	refusedUntil time.Duration
	check        stateCheck
	hasPeers     bool
	listensUntil time.Duration                   // see hasListened
	missed       map[proto.GroupID]time.Duration // until when a leader is taken to count on a replica that is not here

	heldBy     map[proto.GroupID][]proto.NodeID // the peers that have listed a group whose replica is missing here
	outdated   map[proto.GroupID]identity       // see markOf
	outdatedBy string                           // the proof
}

// Settings are the parts of HostConfig that a host needs.
type Settings struct {
	ID      proto.NodeID
	Address string
	Cluster string
	Peers   map[proto.NodeID]string // further addresses to try

	FS  vfs.FS
	Dir string
	Log wal.Options

	Repairs bool // see damaged_log.go

	HeartbeatInterval, ElectionTimeout, DiskStallLimit time.Duration
	BalanceLeaders                                     bool
	Random                                             uint64 // differs for each start

	MemoryBytes, LogBytes, MaxGroups int
	SnapshotRate                     int
}

// Env is all that a [Host] knows of the world. No method blocks, and any goroutine may call them.
type Env interface {
	Now() time.Duration // on a monotonic clock
	// Start has the application open a tenant, and starts its replica. [Tenant.End] must follow some day.
	Start(*Tenant)
	// WakeWriter has [Host.Write] called until it returns false.
	WakeWriter()
	// WakePulser has [Host.Pulse] called soon.
	WakePulser()
	// SendPulse sends a pulse or a probe, and passes its outcome to done, later.
	SendPulse(request *proto.ForwardRequest, timeout time.Duration, done proto.Responder)
	// ReportPeer logs that the link to a peer has ended, or that there is one again.
	ReportPeer(peer proto.NodeID, isLinked bool)
	// ReportLink logs what probes have found wrong with the link to a peer.
	ReportLink(peer proto.NodeID, finding string)

	// UpdatePeers replaces the addresses of other hosts. It must not call the host.
	UpdatePeers(map[proto.NodeID]string)
	// Fail stops the host with all its replicas, because its log has failed.
	Fail(error)
}

// Open opens a directory, creates it if needed, and locks it until Close. The tenants that it holds
// are opening, and the caller must start each of them, as [Env.Start] does.
func Open(settings Settings, env Env) (*Host, error) {
	if err := checkNoNodeDirs(settings.FS, settings.Dir); err != nil {
		return nil, err
	}
	if settings.Log.KeepsReserve {
		settings.FS = vfs.VolumeOf(settings.FS, settings.Dir)
	}
	log, damage, err := openOrRepairLog(settings)
	if err != nil {
		return nil, err
	}
	h := &Host{
		settings: settings, env: env, log: log, DamageAtStart: damage, Budgets: replica.NewBudgets(settings.MemoryBytes, settings.SnapshotRate),
		tenants: map[proto.GroupID]*Tenant{}, refusals: map[proto.GroupID]error{}, missed: map[proto.GroupID]time.Duration{},
		heldBy: map[proto.GroupID][]proto.NodeID{}, outdated: map[proto.GroupID]identity{}, outdatedBy: "the host detected that before its last start",
		unerased: unerased{erasing: make(chan struct{}, 1)},
		pulses: pulses{
			exchange: pulse.New(pulse.Settings{HeartbeatInterval: settings.HeartbeatInterval, ElectionTimeout: settings.ElectionTimeout, MaxGroups: settings.MaxGroups}, settings.Random),
			prober:   reach.New(reach.Settings{HeartbeatInterval: settings.HeartbeatInterval, ElectionTimeout: settings.ElectionTimeout}),
			rolls:    map[proto.NodeID]*roll{}, lost: map[proto.NodeID]bool{}, shared: map[proto.NodeID]int{}, needed: map[proto.NodeID]int{},
		},
	}
	h.Budgets.Host.Store(&replica.HostState{Links: h.pulses.exchange.Links()})
	h.writer.init()
	h.gauge.Measure, h.Budgets.LogBytes = h.measure, int64(settings.LogBytes)
	h.routes = route.New(route.Settings{
		ElectionTimeout: settings.ElectionTimeout, Now: env.Now, Publish: env.UpdatePeers, Self: settings.ID, Peers: settings.Peers, IsLinked: h.isLinked,
	})
	h.rosters = rosters{own: map[proto.GroupID]proto.RosterEntry{}, version: settings.Random | 1, peers: map[proto.NodeID]*peerRoster{}}
	if err := h.load(); err != nil {
		return nil, errors.Join(store.DiskError(err), log.Abandon())
	}
	h.openedAt = env.Now()
	h.check = stateCheck{len(h.tenants), h.openedAt + patientTimeouts*settings.ElectionTimeout}
	if len(settings.Peers) > 0 {
		env.UpdatePeers(h.routes.Choice()) // nobody else has the host yet
	}
	for _, t := range h.Tenants() {
		t.standIn()
	}
	return h, nil
}

var errLogIsMissing = errors.New("the log of these groups is missing")

// openLog makes no log beside the directories of groups, whose own log must then be lost.
func openLog(s Settings) (*wal.Shared, error) {
	orphans, err := groupDirs(s.FS, s.Dir)
	if err != nil {
		return nil, err
	}
	s.Log.MustExist = s.Log.MustExist || len(orphans) > 0
	log, err := wal.OpenShared(s.FS, s.Dir, s.Log)
	if errors.Is(err, wal.ErrNoLog) && len(orphans) > 0 {
		return nil, proto.WithSentinel(&proto.CorruptError{File: s.Dir + groupsDir,
			Reason: errLogIsMissing.Error() + ": bring it back. If it is lost, keep this directory, " +
				"whose snapshots may be the last copies, and start the host in another one"}, errLogIsMissing)
	}
	return log, store.DiskError(err)
}

// groupDirs lists the directories of replicas.
func groupDirs(fs vfs.FS, dir string) ([]string, error) {
	names, err := fs.ListAll(dir + groupsDir)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, nil
	}
	return slices.DeleteFunc(names, func(name string) bool { _, _, ok := parseDirName(name); return !ok }), err
}

// load checks whose log it is, and finds its replicas.
func (h *Host) load() error {
	id, owner := h.settings.ID, h.log.Owner()
	if owner != nil && proto.NodeID(owner) != id {
		return fmt.Errorf("it is the directory of host %s: each host needs its own", owner)
	}
	for _, key := range h.log.Keys() {
		l, err := h.label(proto.GroupID(key))
		if err != nil {
			return err
		}
		h.countLog(key)
		if l.hasReplica() {
			h.setTenant(proto.GroupID(key), h.newTenant(proto.GroupID(key), l, byStart))
		}
		if l.state == labelDeleted {
			h.unerased.add(key)
		}
		if l.outdated != (identity{}) {
			h.outdated[proto.GroupID(key)] = l.outdated
		}
	}
	if owner == nil {
		if err := h.log.SetOwner([]byte(id)); err != nil {
			return err
		}
	}
	if err := h.removeDeletedDirs(); err != nil {
		return err
	}
	return h.resumeErasures()
}

// label returns the durable label of a group.
func (h *Host) label(group proto.GroupID) (label, error) {
	return readLabel(h.log, h.settings.Dir, group)
}

func readLabel(log *wal.Shared, dir string, group proto.GroupID) (label, error) {
	l, err := decodeLabel(log.Label(uint64(group)))
	switch {
	case errors.Is(err, proto.ErrUnsupported):
		return l, fmt.Errorf("the record of group %d: %w", group, err)
	case err != nil:
		return l, &proto.CorruptError{File: dir, Reason: fmt.Sprintf("the record of group %d cannot be read: %v", group, err)}
	}
	return l, nil
}

// removeDeletedDirs completes the deletions that a crash has interrupted.
func (h *Host) removeDeletedDirs() error {
	names, err := groupDirs(h.settings.FS, h.settings.Dir)
	for _, name := range names {
		group, generation, _ := parseDirName(name)
		if l, _ := h.label(group); generation < l.successor().generation { // load has checked the labels
			err = errors.Join(err, vfs.RemoveAll(h.settings.FS, h.settings.Dir+groupsDir+"/"+name))
		}
	}
	return err
}

// Tenant returns the tenant of a group, in any state, or nil.
func (h *Host) Tenant(group proto.GroupID) *Tenant {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.tenants[group]
}

// setTenant replaces the tenant of a group, or removes it if t is nil. mu is held.
func (h *Host) setTenant(group proto.GroupID, t *Tenant) {
	h.tenants[group] = t
	if t == nil {
		delete(h.tenants, group)
	}
	h.Budgets.SetReplicas(len(h.tenants))
}

// Tenants returns all tenants, in the order of their groups.
func (h *Host) Tenants() []*Tenant {
	h.mu.RLock()
	defer h.mu.RUnlock()
	all := make([]*Tenant, 0, len(h.tenants))
	for _, group := range proto.SortedKeys(h.tenants) {
		all = append(all, h.tenants[group])
	}
	return all
}

func (h *Host) groups() []proto.GroupID {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return proto.SortedKeys(h.tenants)
}

// Groups returns how many tenants there are.
func (h *Host) Groups() int {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return len(h.tenants)
}

// Log returns the shared log, for what any goroutine may do with it.
func (h *Host) Log() *wal.Shared { return h.log }

// Stop takes the steps of a host that stops, in their order. cause is its failure, or nil. handOver waits while the
// replicas give up their leadership, and stopReplicas tells each to stop. Close follows once all have ended.
func (h *Host) Stop(cause error, handOver, stopReplicas func()) {
	h.mu.Lock()
	h.closed = proto.StoppedError(h.settings.ID, cause)
	h.mu.Unlock()
	h.withLinks(func(p *pulses, _ time.Duration) { p.isStopping = true }) // so the peers hand no leadership to this host
	handOver()
	h.pulses.mu.Lock()
	h.pulses.isEnded = true // so the leaders of its replicas sleep on, and do not each send heartbeats in vain
	h.pulses.mu.Unlock()
	stopReplicas()
	h.log.CancelWaits()
}

// Close marks the log as complete and releases the directory. All tenants must have ended.
func (h *Host) Close() error {
	h.writer.lock()
	defer h.writer.unlock()
	h.writeLabels()
	h.writer.closed = proto.StoppedError(h.settings.ID, nil)
	return store.DiskError(h.log.Close())
}
