package simulation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
)

// This file has the faults of what a node depends on: its state machine, file descriptors and streams.

// dependencyFaults holds these faults for one machine.
type dependencyFaults struct {
	failing     failingMethod
	noFiles     bool // files of snapshots cannot be opened or created
	fullStreams bool

	working     bool          // a task or a job runs; the judge and a start can always open files
	spent       time.Duration // in slow commands, which only the applier's clock shows
	snapshotDue bool          // an operator is about to ask for a snapshot
}

// failingMethod says which methods of a state machine fail.
type failingMethod uint8

const (
	failingNone    failingMethod = iota
	failingApply                 // stops the node
	failingRestore               // stops the node
	failingCapture               // also Sync and Checksum; the node goes on
)

var (
	errMachine = fmt.Errorf("the state machine cannot use its disk: %w", vfs.ErrIO)
	errNoFiles = errors.New("too many open files")
)

// FailDependency begins a fault, and returns the function that ends it.
func (m injector) FailDependency(f sim.Fault) (end func()) {
	n, random := m.node(f.Node), rand.New(rand.NewPCG(f.Seed, 4))
	restart := func() {
		if n.driver != nil {
			m.Kill(f.Node)
			m.Start(f.Node) // which restores a snapshot
		}
	}
	switch f.Kind {
	case sim.BadMachine:
		n.failing = []failingMethod{failingApply, failingRestore, failingCapture, failingCapture}[random.IntN(4)]
		if n.failing == failingRestore {
			restart()
		}
		return func() {
			n.failing = failingNone
			m.Start(f.Node)
		}
	case sim.NoFiles:
		if n.noFiles = true; random.IntN(4) == 0 {
			restart()
		}
		return func() { n.noFiles = false }
	case sim.FullStreams:
		n.fullStreams = true
		return func() { n.fullStreams = false }
	case sim.BadStart:
		if m.faultsOver || n.driver == nil || n.isUnsound() || n.snapshotCorrupted || n.ticket != nil {
			return nil
		}
		m.Kill(f.Node)
		n.tryBadStart(random)
		return func() { m.Start(f.Node) }
	default:
		panic(fmt.Sprintf("cannot inject %v", f.Kind))
	}
}

// withFaults returns the functions of the state machine with their faults. In some runs most machines have no
// ApplyBatch.
func (m *stateMachine) withFaults(f replica.MachineFuncs) replica.MachineFuncs {
	n, restore, broken := m.node, f.Restore, false
	fails := func(method failingMethod) bool {
		if broken {
			n.judge.Failf("a failed state machine is left alone", "%s calls it again", n.id)
		}
		if n.failing != method || n.faultsOver {
			return false
		}
		broken = method != failingCapture
		n.world.Count([]string{
			failingApply: "transactions that failed", failingRestore: "restores that failed", failingCapture: "captures that failed",
		}[method])
		return true
	}
	f.ApplyBatch = func(commands []replica.Command, results []replica.ApplyResult) error {
		if fails(failingApply) {
			return errMachine
		}
		for i, c := range commands {
			results[i] = m.execute(c)
		}
		return nil
	}
	if n.settings.appliesSingly && !n.settings.durable && n.number != 1 {
		f.ApplyBatch, f.Apply = nil, m.applyOne
	}
	f.Restore = func(ctx context.Context, state io.Reader, size int64) error {
		if fails(failingRestore) {
			return errMachine
		}
		return restore(ctx, state, size)
	}
	failsToCapture := func() bool {
		failed := fails(failingCapture)
		if failed {
			n.scheduleSnapshot()
		}
		return failed
	}
	f.Capture, f.Sync, f.Checksum = failing(f.Capture, failsToCapture), failing(f.Sync, failsToCapture), failing(f.Checksum, failsToCapture)
	return f
}

// failing returns method, which fails whenever fails says so. It returns nil for nil.
func failing[T any](method func() (T, error), fails func() bool) func() (T, error) {
	if method == nil {
		return nil
	}
	return func() (none T, _ error) {
		if fails() {
			return none, errMachine
		}
		return method()
	}
}

// execute applies a command, without what [client.submit] has appended to it.
func (m *stateMachine) execute(c replica.Command) replica.ApplyResult {
	if len(c.Data) == m.node.settings.largest {
		c.Data = bytes.TrimRight(c.Data, padding)
	}
	var asError bool
	c.Data, asError = bytes.CutSuffix(c.Data, []byte(errorSuffix))
	var results [1]replica.ApplyResult
	m.ApplyBatch([]replica.Command{c}, results[:])
	m.node.spent += time.Duration(m.node.slowApply * float64(2*replica.SlowChunk))
	if asError {
		return replica.ApplyResult{Err: errors.New(string(results[0].Response))}
	}
	return results[0]
}

// applyOne is Apply. The oracle needs the index of the command, which only the applier has.
func (m *stateMachine) applyOne(data []byte) ([]byte, error) {
	gathered := m.node.replica.Probe().Gathered()
	at := slices.IndexFunc(gathered, func(c replica.Command) bool { return &c.Data[0] == &data[0] })
	m.node.world.Count("commands applied singly")
	result := m.execute(gathered[at])
	return result.Response, result.Err
}

// applierTime is the clock of the applier, on which slow commands take time.
func (n *node) applierTime() time.Duration { return n.clock.Now() + n.spent }

// scheduleSnapshot has an operator ask for a snapshot after one has failed. The node itself waits for
// SnapshotRetryDelay, which is longer than a run.
func (n *node) scheduleSnapshot() {
	if !n.snapshotDue {
		n.snapshotDue = true
		n.world.After(electionTimeout/2, func() {
			n.snapshotDue = false
			n.takeSnapshot(func(_ proto.Index, err error) { n.count(err, "snapshots on demand", "snapshots on demand that failed") })
		})
	}
}

// snapshotFS is the disk as the store of snapshots sees it.
type snapshotFS struct {
	vfs.FS
	n *node
}

func (f snapshotFS) lacks() bool { return f.n.noFiles && f.n.working && !f.n.faultsOver }

func (f snapshotFS) Open(name string) (vfs.File, error) {
	if f.lacks() {
		return nil, errNoFiles
	}
	return f.FS.Open(name)
}

func (f snapshotFS) Create(name string) (vfs.File, error) {
	if f.lacks() {
		f.n.scheduleSnapshot()
		return nil, errNoFiles
	}
	return f.FS.Create(name)
}

// beginWork marks that a task or a job runs, until end is called.
func (n *node) beginWork() (end func()) {
	n.working = true
	return func() { n.working = false }
}

// hasNoRoomFor reports whether a full stream refuses the request, which only happens to entries.
func (n *node) hasNoRoomFor(r core.Request) bool {
	m, isAppend := r.Message.(*proto.AppendEntries)
	if !isAppend || !n.fullStreams || n.faultsOver || n.random.IntN(2) == 0 {
		return false
	}
	n.world.Count("entries that a stream had no room for")
	n.replica.AppendUnsent(r.To, m)
	return true
}

// badStart is a start with wrong data or settings, and a part of the error that must refuse it.
type badStart struct {
	disk     *vfs.Memory
	storage  store.Storage
	settings replica.Settings
	machine  replica.MachineFuncs
	refusal  string
}

// splitStorage has its snapshots in another place than its log.
type splitStorage struct {
	store.Storage
	snapshots *store.SnapshotStore
}

func (s splitStorage) Snapshots() *store.SnapshotStore { return s.snapshots }

// tryBadStart starts a copy of the disk with a mistake. The start must be refused for that reason, and must change
// no file.
func (n *node) tryBadStart(random *rand.Rand) {
	m := &badStart{disk: n.disk.CrashClone(vfs.CrashKill, 0), settings: n.replicaSettings()}
	if err := m.prepare(random); err != nil {
		n.judge.Failf("recovery", "the disk of %s cannot be used: %v", n.id, err)
		return
	}
	before := m.disk.Files()
	_, err := replica.New(m.settings, m.machine, env{n}).Start(context.Background(), m.storage, nil)
	switch {
	case err == nil || !strings.Contains(err.Error(), m.refusal):
		n.judge.Failf("bad starts are refused", "%s starts with the error %v, want %q", n.id, err, m.refusal)
	case !maps.EqualFunc(before, m.disk.Files(), bytes.Equal):
		n.judge.Failf("bad starts are refused", "%s changes files before it says: %v", n.id, err)
	}
	n.world.Count("bad starts refused")
}

// prepare draws one of the mistakes that the disk allows for, and makes it.
func (m *badStart) prepare(random *rand.Rand) (err error) {
	open := func(disk *vfs.Memory) (err error) {
		m.disk = disk
		m.storage, err = store.OpenDiskStorage(disk, "data", wal.Options{SegmentBytes: 1 << 10, Inline: true, Random: random.Uint64})
		return err
	}
	if err := open(m.disk); err != nil {
		return err
	}
	state, err := m.storage.Load()
	m.settings.Core.Join = m.settings.Core.Join || state.HardState.Removed
	snapshots := slices.DeleteFunc(proto.SortedKeys(m.disk.Files()), func(name string) bool { return !isSnapshot(name) })
	hasApplied := func(index proto.Index, err error) {
		m.machine.AppliedIndex = func() (proto.Index, error) { return index, err }
		m.machine.Sync = m.machine.AppliedIndex
	}
	switch p := random.IntN(8); {
	case p < 2 && state.Compacted.Index > 0:
		for _, name := range snapshots {
			err = errors.Join(err, m.disk.Remove(name))
		}
		if m.refusal = "a snapshot is missing"; p == 0 {
			hasApplied(state.Compacted.Index-1, nil)
			known := new(proto.Learned)
			if known.Unmarshal(state.HardState.Learned) == nil && !known.KeepsSessions { // so it may never have had a snapshot
				m.refusal = "has lost data"
			}
		}
	case p == 2 && len(snapshots) > 0: // a Storage may keep its log elsewhere
		kept := m.storage.Snapshots()
		err = errors.Join(err, open(vfs.NewMemory()))
		m.storage, m.refusal = splitStorage{m.storage, kept}, "the log of this snapshot is missing"
	case p == 3:
		err = errors.Join(err, open(vfs.NewMemory()))
		m.settings.RequireExisting, m.refusal = true, "has RequireExisting set"
	case p == 4:
		hasApplied(state.Last+1<<20, nil)
		m.refusal = "one of them is another node's"
	case p == 5:
		hasApplied(0, errMachine)
		m.refusal = errMachine.Error()
	case p == 6:
		m.disk.Inject(vfs.Nth(vfs.OpList, 1, vfs.ErrIO))
		m.refusal = "cannot open its snapshots"
	default:
		m.settings.Core.ID, m.refusal = "stranger", "was given the storage of node"
	}
	return err
}
