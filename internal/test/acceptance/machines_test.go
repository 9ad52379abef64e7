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

// State machines that several tests share.

// recorder is a state machine that records the commands it applies. Each response is the number of commands so
// far.
type recorder struct {
	// before, if set, is called before each command. It may block, panic or refuse the command.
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

// restores returns how many snapshots were restored.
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

// batcher is a BatchStateMachine that records the commands, their indexes and the size of each batch.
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

// refuseNo refuses the command "no".
func refuseNo(command string) error {
	if command == "no" {
		return errMachine
	}
	return nil
}

// durableMachine is a DurableStateMachine, like a database: what it has synced survives a restart of its node.
type durableMachine struct {
	mu         sync.Mutex
	current    durableState
	durable    durableState
	applied    []raft.Index // the indexes applied since the last crash
	syncs      int
	syncErr    error
	taken      int                         // snapshots taken
	restored   int                         // snapshots restored
	syncResult func(raft.Index) raft.Index // overrides the result of Sync
	applyErr   error                       // returned by AppliedIndex
}

type durableState struct {
	Commands []string
	Applied  raft.Index
}

// crash loses what was not synced.
func (a *durableMachine) crash() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.current = durableState{slices.Clone(a.durable.Commands), a.durable.Applied}
	a.applied = nil
}

func (a *durableMachine) Apply([]byte) ([]byte, error) { panic("not called") }

func (a *durableMachine) ApplyBatch(commands []raft.Command, results []raft.ApplyResult) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i, command := range commands {
		a.current.Commands = append(a.current.Commands, string(command.Data))
		a.current.Applied = command.Index
		a.applied = append(a.applied, command.Index)
		results[i].Response = []byte("noted")
	}
}

func (a *durableMachine) AppliedIndex() (raft.Index, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.current.Applied, a.applyErr
}

func (a *durableMachine) Sync() (raft.Index, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.syncs++
	if a.syncErr != nil {
		return 0, a.syncErr
	}
	a.durable = durableState{slices.Clone(a.current.Commands), a.current.Applied}
	if a.syncResult != nil {
		return a.syncResult(a.durable.Applied), nil
	}
	return a.durable.Applied, nil
}

func (a *durableMachine) Snapshot() ([]byte, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.taken++
	return json.Marshal(a.current)
}

// Restore makes the restored state durable, as it must, because the log before it is discarded.
func (a *durableMachine) Restore(snapshot []byte) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.restored++
	a.current, a.durable = durableState{}, durableState{}
	return errors.Join(json.Unmarshal(snapshot, &a.current), json.Unmarshal(snapshot, &a.durable))
}

func (a *durableMachine) seen() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.current.Commands)
}

// with calls f with the lock held.
func (a *durableMachine) with(f func(*durableMachine)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	f(a)
}

// durableMachines returns the options of a cluster whose state machines outlive their nodes.
func durableMachines(configure func(*raft.Config)) clusterOptions {
	all := map[raft.NodeID]*durableMachine{}
	return clusterOptions{configure: configure, machine: func(id raft.NodeID) raft.StateMachine {
		if all[id] == nil {
			all[id] = new(durableMachine)
		}
		return all[id]
	}}
}

func (c *cluster) durableMachine(id raft.NodeID) *durableMachine {
	return c.members[id].machine.(*durableMachine)
}

var errMachine = errors.New("the state machine failed")

// streamer is a recorder that streams its state and has a hook for each step.
type streamer struct {
	recorder
	capturing func() error                                               // called before a capture
	replaced  func(raft.SnapshotView) raft.SnapshotView                  // replaces the view
	writing   func(ctx context.Context, w io.Writer, state []byte) error // called instead of writing the state
	closing   func() error                                               // called when a view is closed
	restoring func(ctx context.Context) error                            // called before a restore
	captured  atomic.Int64                                               // views captured
	open      atomic.Int64                                               // views not closed yet
}

func (v *streamer) Snapshot() ([]byte, error) { panic("not called") }
func (v *streamer) Restore([]byte) error      { panic("not called") }

func (v *streamer) CaptureSnapshot() (raft.SnapshotView, error) {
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
		return v.replaced(&streamerView{v, state}), nil
	}
	v.captured.Add(1)
	v.open.Add(1)
	return &streamerView{v, state}, nil
}

func (v *streamer) RestoreFrom(ctx context.Context, r io.Reader) error {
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

type streamerView struct {
	vault *streamer
	state []byte
}

func (v *streamerView) WriteTo(ctx context.Context, w io.Writer) error {
	if write := v.vault.writing; write != nil {
		return write(ctx, w, v.state)
	}
	_, err := w.Write(v.state)
	return err
}

func (v *streamerView) Close() error {
	v.vault.open.Add(-1)
	if v.vault.closing != nil {
		return v.vault.closing()
	}
	return nil
}

func (c *cluster) streamer(id raft.NodeID) *streamer { return c.members[id].machine.(*streamer) }

func streamers(raft.NodeID) raft.StateMachine { return new(streamer) }

// sleep waits for d, or until ctx ends.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
