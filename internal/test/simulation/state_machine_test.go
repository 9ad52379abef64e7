package simulation

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
)

// stateMachine is the state machine of a process.
type stateMachine struct {
	node   *node
	store  *sim.Store
	n      int
	index  proto.Index // of the last command
	recent []string    // commands
	wrong  bool        // see [injector.Diverge]

	lastSynced  *machineSnapshot // at the last Sync; nil: none since the state was loaded
	synced      proto.Index      // the last result of Sync, or the index at the start
	isPartial   bool             // a restore has begun, and has not stored its rows
	isUnchecked bool             // see [stateMachine.checkLoaded]
	hasView     bool             // a capture has returned one, which is not written or closed yet
	hasEnded    bool             // its process has, in the middle of a task
}

func (m *stateMachine) ApplyBatch(commands []replica.Command, results []replica.ApplyResult) {
	m.checkUsable("applies a command")
	for i, c := range commands {
		command := string(c.Data)
		if err := m.node.oracle.Apply(m.node.number, m.n, sim.Applied{Index: uint64(c.Index), Command: command}); err != nil {
			m.node.judge.Failf("the clients' view", "%v", err)
		}
		m.n++
		m.index = c.Index
		results[i].Response = []byte(m.store.Apply(command))
		if m.recent = append(m.recent, command); len(m.recent) > 200 {
			m.recent = m.latest(100)
		}
	}
}

// latest returns the last count commands, preceded by the earlier fresh commands, which awaitConvergence looks
// for.
func (m *stateMachine) latest(count int) []string {
	first := max(0, len(m.recent)-count)
	fresh := slices.DeleteFunc(slices.Clone(m.recent[:first]), func(command string) bool { return !strings.HasPrefix(command, "fresh") })
	return append(fresh, m.recent[first:]...)
}

// machineSnapshot is a snapshot of a simulated state machine.
type machineSnapshot struct {
	Applied int // commands
	Values  map[string]string
	Recent  []string
	Index   proto.Index   // of the last command
	Wrong   bool          `json:",omitempty"`
	Foreign *foreignState `json:",omitempty"`

	isPartial bool // only in what a durable machine keeps
}

// state returns a copy of the present state.
func (m *stateMachine) state() *machineSnapshot {
	return &machineSnapshot{m.n, m.store.Values(), m.latest(20), m.index, m.wrong, nil, m.isPartial}
}

// load replaces the state.
func (m *stateMachine) load(state *machineSnapshot) {
	m.n, m.store, m.recent, m.index = state.Applied, sim.StoreOf(state.Values), slices.Clone(state.Recent), state.Index
	m.wrong, m.isPartial = state.Wrong, state.isPartial
	m.isUnchecked, m.lastSynced = true, nil
}

// checkLoaded requires that a loaded state is that of its commands. A resumed state is checked at its first use,
// because one that only waits to be discarded may belong to a lost history.
func (m *stateMachine) checkLoaded() {
	m.isUnchecked = false
	if err := m.node.oracle.Restored(m.node.number, m.n, m.store); err != nil {
		m.node.judge.Failf("the clients' view", "%v", err)
	}
}

func (m *stateMachine) Snapshot() ([]byte, error) {
	m.checkUsable("takes a snapshot")
	if m.hasView {
		m.node.judge.Failf("one view at a time", "%s captures a second one", m.node.id)
	}
	m.checkCaptured()
	m.hasView = m.node.running != nil && m.node.running.Capture != nil // a replica that stops captures without a task
	state, err := json.Marshal(m.state())
	return append(state, bytes.Repeat([]byte(" "), m.node.ballast)...), err
}

// checkCaptured checks that the state has all commands up to the entry after which its snapshot is named.
func (m *stateMachine) checkCaptured() {
	n := m.node
	index := proto.Index(math.MaxUint64) // a start captures the state after its whole log
	if n.driver != nil {
		index, _ = n.driver.CapturedSnapshot()
	}
	if n.running != nil && n.running.Capture != nil {
		index = n.running.Capture.Metadata.Index
	}
	if missing, misses := n.oracle.Misses(m.n, uint64(index)); misses {
		n.judge.Failf("a snapshot is whole", "%s captures its state as that of entry %d, without %v", n.id, index, missing)
	}
}

func (m *stateMachine) Restore(snapshot []byte) error {
	var state machineSnapshot
	if err := json.Unmarshal(snapshot, &state); err != nil {
		return err
	}
	if state.Foreign != nil {
		return m.restoreForeign(state)
	}
	m.load(&state)
	m.checkLoaded()
	m.node.world.Count("snapshots restored")
	return nil
}

// restoredIndex returns the entry of the snapshot that the state machine is restoring. The first start after a recovery has no task for
// that, and begins where the log does.
func (n *node) restoredIndex() proto.Index {
	if n.running != nil {
		return n.running.Restore.Index
	}
	dir := nodeDir
	if n.host != nil {
		dir = host.GroupPath(hostDir, fmt.Sprint(n.group))
	}
	state, _ := n.survivingLog(dir)
	return state.Compacted.Index
}

// AppliedIndex and Sync are used only in runs whose machines keep their own state, as a database does.
func (m *stateMachine) AppliedIndex() (proto.Index, error) { return m.index, nil }

// Sync makes durable what was applied. Amid the faults it may cover only what the one before it has seen, or nothing new, even after
// a restore.
func (m *stateMachine) Sync() (proto.Index, error) {
	n, earlier := m.node, m.lastSynced
	n.world.Count("state machines synced")
	m.lastSynced = m.state()
	switch lags := !n.faultsOver && !n.isRecovering && n.random.IntN(3) == 0; {
	case lags && earlier != nil && earlier.Index < m.index:
		n.world.Count("syncs that lagged")
		n.kept, m.synced = earlier, earlier.Index
	case lags && earlier == nil && m.synced < m.index:
		n.world.Count("syncs that covered nothing new")
	default:
		n.kept, m.synced = m.lastSynced, m.index
	}
	return m.synced, nil
}

// resume returns the functions that the machine has in this run. A durable machine continues with its saved state.
func (m *stateMachine) resume() replica.MachineFuncs {
	if m.node.isWitness {
		return replica.MachineFuncs{}
	}
	n, funcs := m.node, m.inSteps(m.withFaults(m.Funcs()))
	funcs.CheckBackup = m.checkBackup
	if !n.settings.durable {
		funcs.AppliedIndex, funcs.Sync = nil, nil
	} else if n.kept != nil {
		m.load(n.kept)
		m.synced = m.index
		m.countResumed()
	}
	return funcs
}

// countResumed counts the kind of state that a durable machine finds at its start.
func (m *stateMachine) countResumed() {
	w := m.node.world
	w.Count("state machines resumed")
	switch {
	case m.isPartial && m.index == 0:
		w.Count("partial states resumed without an index")
	case m.isPartial:
		w.Count("partial states resumed with an index")
	}
}

// keepState saves the state of a durable machine whose process ends. A power cut may lose what was not synced.
func (n *node) keepState(powerCut bool) {
	switch {
	case n.replica == nil || !n.settings.durable || n.isWitness:
	case !powerCut || n.random.IntN(2) == 0:
		n.kept = n.machine.state()
	case n.kept != nil && n.kept.isPartial && !n.machine.isPartial:
		n.world.Count("restores that a power cut made partial again")
	}
}
