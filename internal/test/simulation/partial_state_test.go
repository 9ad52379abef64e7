package simulation

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store/snapshot"
	"github.com/raft/raft/internal/store/vfs"
)

// A durable machine restores in steps, as a database does, and any machine pauses in the check of a backup. The
// applier's task is then a coroutine. Between two steps the replica turns, clients read, and the process may end.

// steppedTask is a task of the applier that has begun, and pauses inside the state machine.
type steppedTask struct {
	resume  func() (_ struct{}, hasPaused bool)
	abandon func()
	pause   func(struct{}) (continues bool)
}

var errProcessEnded = errors.New("the process has ended")

// takesSteps reports whether the state machine pauses in a task.
func (n *node) takesSteps(task *driver.ApplyTask) bool {
	return task.Check != nil || task.Restore != proto.EntryID{} && n.settings.durable
}

// stepTask runs the applier's task up to its next pause.
func (n *node) stepTask() {
	if n.stepped == nil {
		t, apply, task := new(steppedTask), n.replica.Apply, *n.task
		t.resume, t.abandon = iter.Pull(func(pause func(struct{}) bool) {
			t.pause = pause
			apply(task)
		})
		n.stepped = t
	}
	if _, hasPaused := n.stepped.resume(); !hasPaused {
		n.task, n.stepped = nil, nil
		return
	}
	pause := n.upTo(4*time.Millisecond) + time.Duration(n.slowApply*float64(n.upTo(electionTimeout)))
	n.later(n.upTo(pause+1), n.disturbTask)
	n.later(pause, n.runTask)
}

// disturbTask has a client read from a node whose task has paused, or ends the process for a while. That is
// likelier at the rare moments at which a durable machine has a restore that is not synced.
func (n *node) disturbTask() {
	machines, m := injector{n.simulation}, n.machine
	isUnsynced := n.kept != nil && n.kept.isPartial && !m.isPartial
	switch p := n.random.IntN(24); {
	case n.faultsOver:
		return
	case p == 0:
		n.stop()
	case p == 1:
		n.kill()
	case p == 2, p < 18 && isUnsynced:
		machines.PowerCut(n.number, n.random.Uint64())
	default:
		command := fmt.Sprintf("%s.%d get k0", n.id, n.world.Events())
		n.readRegister(-1, command, proto.ReadOptions{Level: pick(n.random, n.settings.levels...)}, clientTimeout, func() {})
		n.world.Count("reads amid a restore")
		return
	}
	n.world.After(n.upTo(electionTimeout), func() { machines.Start(n.number) })
}

// cutTaskShort sometimes crashes the machine at a file operation before the next pause, because the process ends.
func (n *node) cutTaskShort() {
	if n.task != nil && n.takesSteps(n.task) && !n.disk.Crashed() && n.random.IntN(2) == 0 {
		n.disk.FailAfter(n.disk.Operations() + 1 + int(6*n.random.ExpFloat64()))
		n.runTask()
	}
}

// dropTask forgets the task of a process that has ended. One that has begun returns once nothing uses its disk.
func (n *node) dropTask() {
	if n.stepped != nil {
		n.machine.hasEnded = true
		n.world.After(0, n.stepped.abandon)
	}
	n.task, n.stepped = nil, nil
}

// inSteps returns the functions of a state machine whose restores are not atomic.
func (m *stateMachine) inSteps(f replica.MachineFuncs) replica.MachineFuncs {
	n, restore, sync := m.node, f.Restore, f.Sync
	f.Restore = func(ctx context.Context, r io.Reader, size int64) error {
		switch {
		case m.hasEnded:
			return errProcessEnded
		case !n.settings.durable && n.stepped == nil:
			return restore(ctx, r, size)
		}
		state, err := m.beginRestore(ctx, r)
		if err == nil {
			err = restore(ctx, bytes.NewReader(state), size)
		}
		return errors.Join(err, m.endStep())
	}
	f.Sync = func() (index proto.Index, err error) {
		if m.hasEnded {
			return 0, errProcessEnded
		}
		index, err = sync()
		return index, errors.Join(err, m.endStep())
	}
	return f
}

// beginRestore drops the rows, reads a state and stores its index. Until then the index is PartialState, or as in programs for version 0.4.0.
func (m *stateMachine) beginRestore(ctx context.Context, r io.Reader) ([]byte, error) {
	n := m.node
	endStep := func() error {
		if err := m.endStep(); err != nil || n.random.IntN(4) == 0 { // it does not always look at its context
			return err
		}
		return ctx.Err()
	}
	m.store, m.index, m.isPartial = sim.NewStore(), pick(n.random, 0, m.index, proto.PartialState), true
	if err := endStep(); err != nil {
		return nil, err
	}
	state, err := n.readState(r)
	var head struct{ Index proto.Index }
	if err == nil {
		err = json.Unmarshal(state, &head)
	}
	if err != nil {
		return nil, err
	}
	m.index = head.Index
	return state, endStep()
}

// readState reads what a state machine is to restore. Now and then the disk fails that.
func (n *node) readState(r io.Reader) ([]byte, error) {
	if n.faultsOver || n.isRecovering || n.random.IntN(16) > 0 {
		return io.ReadAll(r)
	}
	n.disk.Inject(vfs.Nth(vfs.OpRead, 1, vfs.ErrIO))
	defer n.disk.Inject(nil)
	state, err := io.ReadAll(r)
	if err != nil {
		n.world.Count("restores that met a read error")
		n.world.After(n.upTo(electionTimeout), func() { injector{n.simulation}.Start(n.number) })
	}
	return state, err
}

// endStep may let the present state reach the disk without a sync, and pauses the task that is under way.
func (m *stateMachine) endStep() error {
	n := m.node
	if m.hasEnded {
		return errProcessEnded
	}
	if n.settings.durable && n.random.IntN(2) == 0 {
		n.kept = m.state()
	}
	if n.stepped != nil && !n.faultsOver && !n.stepped.pause(struct{}{}) {
		return errProcessEnded
	}
	return nil
}

// recordsRestore reports whether a restore or a trial is unfinished in a directory whose name has this part.
func recordsRestore(disk *vfs.Memory, part string) bool {
	return slices.ContainsFunc(proto.SortedKeys(disk.Files()), func(name string) bool {
		return strings.Contains(name, part) && (strings.HasSuffix(name, snapshot.RestoringName) || strings.HasSuffix(name, snapshot.BeforeTrialName))
	})
}

// checkUsable requires that the state is whole.
func (m *stateMachine) checkUsable(what string) {
	switch n := m.node; {
	case m.isPartial:
		n.judge.Failf("a partial state is not used", "%s %s after a part of a restore, at index %d", n.id, what, m.index)
	case m.isUnchecked:
		m.checkLoaded()
	}
}
