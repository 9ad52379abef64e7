package simulation

import (
	"encoding/json"
	"slices"
	"strings"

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

	tried       *foreignState // the state is that of a backup on trial; nil: it is the node's own
	endsInTrial bool          // the process ends before the machine has its own state again
}

func (m *stateMachine) ApplyBatch(commands []replica.Command, results []replica.ApplyResult) {
	m.node.checkOwnState("applies a command")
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
}

func (m *stateMachine) Snapshot() ([]byte, error) {
	return json.Marshal(machineSnapshot{m.n, m.store.Values(), m.latest(20), m.index, m.wrong, m.tried})
}

func (m *stateMachine) Restore(snapshot []byte) error {
	var state machineSnapshot
	if err := json.Unmarshal(snapshot, &state); err != nil {
		return err
	}
	if state.Foreign != nil {
		return m.restoreForeign(state)
	}
	if m.endsInTrial {
		return errMachine
	}
	m.n, m.store, m.recent, m.index = state.Applied, sim.StoreOf(state.Values), state.Recent, state.Index
	m.wrong, m.tried = state.Wrong, nil
	if err := m.node.oracle.Restored(m.node.number, m.n, m.store); err != nil {
		m.node.judge.Failf("the clients' view", "%v", err)
	}
	m.node.kept = snapshot
	m.node.world.Count("snapshots restored")
	return nil
}

// AppliedIndex and Sync are used only in runs whose machines keep their own state, as a database does.
func (m *stateMachine) AppliedIndex() (proto.Index, error) { return m.index, nil }

// Sync makes durable what was applied.
func (m *stateMachine) Sync() (proto.Index, error) {
	m.node.world.Count("state machines synced")
	var err error
	m.node.kept, err = m.Snapshot()
	return m.index, err
}

// resume returns the functions that the machine has in this run. A durable machine continues with its saved state.
func (m *stateMachine) resume() replica.MachineFuncs {
	funcs := m.withFaults(m.Funcs())
	if !m.node.settings.durable {
		funcs.AppliedIndex, funcs.Sync = nil, nil
	} else if kept := m.node.kept; kept != nil {
		if err := m.Restore(kept); err != nil {
			panic(err)
		}
		m.node.world.Count("state machines resumed")
	}
	return funcs
}

// keepState saves the state of a durable machine whose process ends. A power cut may lose what was not synced.
func (n *node) keepState(powerCut bool) {
	if n.replica == nil || !n.settings.durable || powerCut && n.random.IntN(2) == 0 {
		return
	}
	var err error
	if n.kept, err = n.machine.Snapshot(); err != nil {
		panic(err)
	}
}
