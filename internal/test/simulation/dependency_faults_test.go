package simulation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store/vfs"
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
		n.noFiles = true
		if random.IntN(4) == 0 {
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
			results[i].Value = c.Index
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
	var asError bool
	isLong := bytes.HasSuffix(c.Data, []byte(errorSuffix+padding))
	c.Data, asError = bytes.CutSuffix(bytes.TrimRight(c.Data, padding), []byte(errorSuffix))
	var results [1]replica.ApplyResult
	m.ApplyBatch([]replica.Command{c}, results[:])
	m.node.spent += time.Duration(m.node.slowApply * float64(2*replica.SlowChunk))
	if asError {
		text := string(results[0].Response)
		if isLong { // so that the outcomes of a list may exceed a message
			text += strings.Repeat(padding, min(m.node.settings.batchBytes, 60<<10))
		}
		return replica.ApplyResult{Err: errors.New(text)}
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
// up to a minute, which is longer than a run.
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
