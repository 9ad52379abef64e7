package raft_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raft/raft"
)

// State machines and disks that several tests share.

// recorder is a state machine that remembers the commands that it applied. Its
// responses are how many they are.
type recorder struct {
	// before is called ahead of each command, if set: it may take its time,
	// panic, or refuse the command.
	before func(command string) error

	mu       sync.Mutex
	commands []string
	restored int // snapshots
}

func newRecorder() *recorder { return new(recorder) }

func (r *recorder) Apply(command []byte) ([]byte, error) {
	if r.before != nil {
		if err := r.before(string(command)); err != nil {
			return nil, err
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.commands = append(r.commands, string(command))
	return fmt.Append(nil, len(r.commands)), nil
}

func (r *recorder) Snapshot() ([]byte, error) { return json.Marshal(r.seen()) }

func (r *recorder) Restore(snapshot []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.restored++
	r.commands = nil
	return json.Unmarshal(snapshot, &r.commands)
}

// restores counts the snapshots that it was given.
func (r *recorder) restores() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.restored
}

func (r *recorder) seen() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.commands)
}

// recorders makes recorders that share a hook.
func recorders(before func(command string) error) func(raft.NodeID) raft.StateMachine {
	return func(raft.NodeID) raft.StateMachine { return &recorder{before: before} }
}

// counting is a state machine that counts its commands.
type counting struct{ n atomic.Int64 }

func (m *counting) Apply([]byte) ([]byte, error) { m.n.Add(1); return nil, nil }
func (*counting) Snapshot() ([]byte, error)      { return nil, nil }
func (*counting) Restore([]byte) error           { return nil }
func (m *counting) count() int                   { return int(m.n.Load()) }

func counters(raft.NodeID) raft.StateMachine { return new(counting) }

// batcher is a BatchStateMachine that remembers the commands and how they came.
type batcher struct {
	*recorder
	mu      sync.Mutex
	batches []int
	indexes []raft.Index
}

func (b *batcher) ApplyBatch(commands []raft.Command, results []raft.ApplyResult) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.batches = append(b.batches, len(commands))
	for i, command := range commands {
		b.indexes = append(b.indexes, command.Index)
		results[i].Response, results[i].Err = b.Apply(command.Data)
	}
}

// refuseNo refuses the command no.
func refuseNo(command string) error {
	if command == "no" {
		return errVault
	}
	return nil
}

// archive is a state machine that keeps its own state, as in a database: what was
// synced outlives its node.
type archive struct {
	mu       sync.Mutex
	present  archiveState
	durable  archiveState
	given    []raft.Index // since the start
	syncs    int
	syncErr  error
	taken    int                         // snapshots
	restored int                         // likewise
	says     func(raft.Index) raft.Index // what Sync returns instead
	applyErr error                       // of AppliedIndex
}

type archiveState struct {
	Commands []string
	Applied  raft.Index
}

// crash loses what was not synced.
func (a *archive) crash() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.present = archiveState{slices.Clone(a.durable.Commands), a.durable.Applied}
	a.given = nil
}

func (a *archive) Apply([]byte) ([]byte, error) { panic("not called") }

func (a *archive) ApplyBatch(commands []raft.Command, results []raft.ApplyResult) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i, command := range commands {
		a.present.Commands = append(a.present.Commands, string(command.Data))
		a.present.Applied = command.Index
		a.given = append(a.given, command.Index)
		results[i].Response = []byte("noted")
	}
}

func (a *archive) AppliedIndex() (raft.Index, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.present.Applied, a.applyErr
}

func (a *archive) Sync() (raft.Index, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.syncs++
	if a.syncErr != nil {
		return 0, a.syncErr
	}
	a.durable = archiveState{slices.Clone(a.present.Commands), a.present.Applied}
	if a.says != nil {
		return a.says(a.durable.Applied), nil
	}
	return a.durable.Applied, nil
}

func (a *archive) Snapshot() ([]byte, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.taken++
	return json.Marshal(a.present)
}

// Restore makes durable what it restores, as it should: the log before is gone.
func (a *archive) Restore(snapshot []byte) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.restored++
	a.present, a.durable = archiveState{}, archiveState{}
	return errors.Join(json.Unmarshal(snapshot, &a.present), json.Unmarshal(snapshot, &a.durable))
}

func (a *archive) seen() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.present.Commands)
}

// with lets a test look at an archive, or change it.
func (a *archive) with(f func(*archive)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	f(a)
}

// archives are the options of a cluster whose state machines outlive their nodes.
func archives(configure func(*raft.Config)) clusterOptions {
	all := map[raft.NodeID]*archive{}
	return clusterOptions{configure: configure, machine: func(id raft.NodeID) raft.StateMachine {
		if all[id] == nil {
			all[id] = new(archive)
		}
		return all[id]
	}}
}

func (c *cluster) archive(id raft.NodeID) *archive { return c.members[id].machine.(*archive) }

var errVault = errors.New("the vault is locked")

// vault is a recorder that streams its state, and does what a test wants on the way.
type vault struct {
	recorder
	capturing func() error                                               // ahead of a capture
	replaced  func(raft.SnapshotView) raft.SnapshotView                  // makes a view another one
	writing   func(ctx context.Context, w io.Writer, state []byte) error // instead of writing the state
	closing   func() error                                               // while a view is closed
	restoring func(ctx context.Context) error                            // ahead of a restore
	captured  atomic.Int64                                               // views
	open      atomic.Int64                                               // of them, those that are not closed
}

func (v *vault) Snapshot() ([]byte, error) { panic("not called") }
func (v *vault) Restore([]byte) error      { panic("not called") }

func (v *vault) CaptureSnapshot() (raft.SnapshotView, error) {
	if v.capturing != nil {
		if err := v.capturing(); err != nil {
			return nil, err
		}
	}
	state, err := v.recorder.Snapshot()
	if err != nil {
		return nil, err
	}
	if v.replaced != nil {
		return v.replaced(&vaultView{v, state}), nil
	}
	v.captured.Add(1)
	v.open.Add(1)
	return &vaultView{v, state}, nil
}

func (v *vault) RestoreFrom(ctx context.Context, r io.Reader) error {
	if v.restoring != nil {
		if err := v.restoring(ctx); err != nil {
			return err
		}
	}
	state, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	return v.recorder.Restore(state)
}

type vaultView struct {
	vault *vault
	state []byte
}

func (v *vaultView) WriteTo(ctx context.Context, w io.Writer) error {
	if write := v.vault.writing; write != nil {
		return write(ctx, w, v.state)
	}
	_, err := w.Write(v.state)
	return err
}

func (v *vaultView) Close() error {
	v.vault.open.Add(-1)
	if v.vault.closing != nil {
		return v.vault.closing()
	}
	return nil
}

func (c *cluster) vault(id raft.NodeID) *vault { return c.members[id].machine.(*vault) }

// vaults makes vaults.
func vaults(raft.NodeID) raft.StateMachine { return new(vault) }

// sleep waits for a time in the bubble, or for the end of a ctx.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// disk is a MemoryStorage that can be slow, hang and fail. It outlives the
// nodes that it serves.
type disk struct {
	memory *raft.MemoryStorage

	mu      sync.Mutex
	delay   time.Duration // of each write
	gate    chan struct{} // closed to let writes go on; nil: they do not wait
	lost    bool          // what waits at the gate is not written
	saves   int
	failAt  int // the write that fails; 0: none
	loadErr error

	readGate chan struct{} // closed to let reads go on; nil: they do not wait
	readErr  error         // what reads end with
	reads    int
}

var errDisk = errors.New("input/output error")

func newDisk() *disk { return &disk{memory: raft.NewMemoryStorage()} }

func (d *disk) Load() (raft.StorageState, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.loadErr != nil {
		return raft.StorageState{}, d.loadErr
	}
	return d.memory.Load()
}

func (d *disk) Save(batch raft.SaveBatch) error {
	d.mu.Lock()
	d.saves++
	delay, gate, fails := d.delay, d.gate, d.saves == d.failAt
	d.mu.Unlock()
	if delay > 0 {
		time.Sleep(delay)
	}
	if gate != nil {
		<-gate
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.lost {
			return errDisk
		}
	}
	if fails {
		return errDisk
	}
	return d.memory.Save(batch)
}

func (d *disk) Entries(first, last raft.Index, maxBytes int) (raft.Entries, error) {
	d.mu.Lock()
	d.reads++
	gate, err := d.readGate, d.readErr
	d.mu.Unlock()
	if gate != nil {
		<-gate
	}
	if err != nil {
		return raft.Entries{}, err
	}
	return d.memory.Entries(first, last, maxBytes)
}

func (d *disk) Snapshots() *raft.SnapshotStore { return d.memory.Snapshots() }

// stallReads makes reads hang from now on, until resumeReads.
func (d *disk) stallReads() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.readGate = make(chan struct{})
}

func (d *disk) resumeReads() {
	d.mu.Lock()
	defer d.mu.Unlock()
	close(d.readGate)
	d.readGate = nil
}

// failReads makes every read fail from now on; nil: none.
func (d *disk) failReads(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.readErr = err
}

// readCount counts the reads so far.
func (d *disk) readCount() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.reads
}

// slow makes every write take a time.
func (d *disk) slow(delay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.delay = delay
}

// stall makes writes hang from now on, until resume.
func (d *disk) stall() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.gate == nil {
		d.gate, d.lost = make(chan struct{}), false
	}
}

// resume lets writes go on.
func (d *disk) resume() { d.open(false) }

// lose ends the writes that hang without writing anything.
func (d *disk) lose() { d.open(true) }

func (d *disk) open(lost bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.gate != nil {
		d.lost = lost
		close(d.gate)
		d.gate = nil
	}
}

// failNext makes a write fail: the nth from now.
func (d *disk) failNext(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failAt = d.saves + n
}

// writes counts the writes so far.
func (d *disk) writes() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.saves
}
