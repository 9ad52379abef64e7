package sim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"
)

// Outcome is how an operation ended for the client.
type Outcome string

// The outcomes. Pending is also that of operations whose node has died.
const (
	Pending Outcome = "pending"
	Done    Outcome = "done"
	Refused Outcome = "refused" // it is certainly not in the log
	Unknown Outcome = "unknown"
)

// Operation is what a client did, and how it went.
type Operation struct {
	Client   int           `json:"client"`
	Node     int           `json:"node"`
	Call     time.Duration `json:"call"`
	Return   time.Duration `json:"return"` // 0: never
	Command  string        `json:"command"`
	Outcome  Outcome       `json:"outcome"`
	Index    uint64        `json:"index,omitempty"`
	Response string        `json:"response,omitempty"`

	Term      uint64 `json:"-"` // of its entry
	Executed  bool   `json:"-"` // it is known to be executed, although its result is unknown
	Weak      bool   `json:"-"` // a read that may be stale
	IsRestore bool   `json:"-"` // of a backup
}

// Oracle checks what the clients saw against what the cluster applied.
type Oracle struct {
	Operations []*Operation
	Reads      []*Operation // without the log

	applied  []Applied // in log order, as first applied by any node
	at       map[string]int
	sessions map[uint64]string // by index, the session table of the first node that got there
}

// Applied is a command in the order in which all state machines must apply them.
type Applied struct {
	Index   uint64
	Command string
}

// NewOracle returns an empty oracle.
func NewOracle() *Oracle { return &Oracle{at: map[string]int{}, sessions: map[uint64]string{}} }

// Begin records the call of a command.
func (o *Oracle) Begin(client, node int, at time.Duration, command string) *Operation {
	op := &Operation{Client: client, Node: node, Call: at, Command: command, Outcome: Pending}
	o.Operations = append(o.Operations, op)
	return op
}

// BeginRead records the call of a read that bypasses the log. A weak read may be stale.
func (o *Oracle) BeginRead(client, node int, at time.Duration, command string, weak bool) *Operation {
	op := &Operation{Client: client, Node: node, Call: at, Command: command, Outcome: Pending, Weak: weak}
	o.Reads = append(o.Reads, op)
	return op
}

// Misses returns the first command up to index that the state after n commands lacks, if there is one.
func (o *Oracle) Misses(n int, index uint64) (Applied, bool) {
	if n < len(o.applied) && o.applied[n].Index <= index {
		return o.applied[n], true
	}
	return Applied{}, false
}

// Before returns the commands that were applied before an index.
func (o *Oracle) Before(index uint64) []Applied {
	n, _ := slices.BinarySearchFunc(o.applied, index, func(a Applied, index uint64) int { return cmp.Compare(a.Index, index) })
	return o.applied[:n]
}

// IndexOf returns the index at which a command was applied, and whether it was.
func (o *Oracle) IndexOf(command string) (uint64, bool) {
	if n, ok := o.at[command]; ok {
		return o.applied[n].Index, true
	}
	return 0, false
}

// Sessions checks a node's session table after an entry. It is a function of the log, so all nodes have the same
// (§6.3).
func (o *Oracle) Sessions(node int, index uint64, table []byte) error {
	before, ok := o.sessions[index]
	if ok && before != string(table) {
		return fmt.Errorf("sessions are replicated: node %d has the sessions %x at entry %d, another node had %x", node, table, index, before)
	}
	o.sessions[index] = string(table)
	return nil
}

// Apply records that a node's state machine got its n-th command, counting from 0. All must get the same commands
// in the same order, each once (State Machine Safety, figure 3.2).
func (o *Oracle) Apply(node, n int, a Applied) error {
	switch {
	case n < len(o.applied):
		if o.applied[n] != a {
			return fmt.Errorf("state machine safety: node %d applies %q at %d as its command %d, another node applied %q at %d",
				node, a.Command, a.Index, n, o.applied[n].Command, o.applied[n].Index)
		}
	case n > len(o.applied):
		return fmt.Errorf("state machine safety: node %d applies its command %d, and only %d were ever applied", node, n, len(o.applied))
	default:
		if before, ok := o.at[a.Command]; ok {
			return fmt.Errorf("at most once: %q is applied at %d, and was at %d", a.Command, a.Index, o.applied[before].Index)
		}
		o.at[a.Command] = n
		o.applied = append(o.applied, a)
	}
	return nil
}

// Restored checks that a restored state machine has the state after the first n commands.
func (o *Oracle) Restored(node, n int, s *Store) error {
	if n > len(o.applied) {
		return fmt.Errorf("state machine safety: node %d restores a state of %d commands, and only %d were ever applied", node, n, len(o.applied))
	}
	want := NewStore()
	for _, a := range o.applied[:n] {
		want.Apply(a.Command)
	}
	if !maps.Equal(want.values, s.values) {
		return fmt.Errorf("state machine safety: node %d restores %v as the state of %d commands, which is %v", node, s.values, n, want.values)
	}
	return nil
}

// Lose records a recovery that lost all entries after last. It returns the acknowledged operations that were lost.
// Earlier reads and resolved outcomes are void from then on.
func (o *Oracle) Lose(last uint64) (lost []*Operation) {
	o.applied = slices.DeleteFunc(o.applied, func(a Applied) bool { return a.Index > last })
	o.at = map[string]int{}
	for n, a := range o.applied {
		o.at[a.Command] = n
	}
	maps.DeleteFunc(o.sessions, func(index uint64, _ string) bool { return index > last })
	for _, op := range o.Operations {
		if op.Outcome == Done && op.Index > last {
			lost = append(lost, op)
		}
		if op.Outcome != Done && op.Index > 0 || op.Outcome == Done && op.Index > last {
			op.Outcome = Unknown
		}
		op.Executed = false
	}
	for _, op := range o.Reads {
		op.Weak = true
	}
	return lost
}

// AwaitsApply reports whether a client was told of the commit of a command that no node has applied yet.
func (o *Oracle) AwaitsApply() bool {
	return slices.ContainsFunc(o.Operations, func(op *Operation) bool {
		_, appears := o.at[op.Command]
		return op.Executed && !appears
	})
}

// Check compares what the clients saw with what was applied. Each response must match a replay of the log, and no
// refused command may appear. An operation that began after another had ended must come later in the log. Together
// this is linearizability, where an operation of unknown outcome may or may not happen.
func (o *Oracle) Check() error {
	responses := o.replay()
	asked := map[string]bool{}
	for _, op := range o.Operations {
		asked[op.Command] = true
	}
	for _, a := range o.applied {
		if !asked[a.Command] {
			return fmt.Errorf("nothing comes from nowhere: %q is applied at %d, and no client of this cluster has asked for it", a.Command, a.Index)
		}
	}
	for _, op := range o.Operations {
		n, appears := o.at[op.Command]
		switch {
		case op.Outcome == Refused && appears:
			return fmt.Errorf("exact outcomes: %q was refused, and applied at %d", op.Command, o.applied[n].Index)
		case op.Executed && !appears:
			return fmt.Errorf("exact outcomes: %q was executed, as its client was told, and was never applied", op.Command)
		case op.Outcome == Done && !appears:
			return fmt.Errorf("durability: %q was acknowledged at %d, and is gone", op.Command, op.Index)
		case op.Outcome == Done && o.applied[n].Index != op.Index:
			return fmt.Errorf("exact outcomes: %q was acknowledged at %d, and applied at %d", op.Command, op.Index, o.applied[n].Index)
		case op.Outcome == Done && responses[n] != op.Response:
			return fmt.Errorf("exact outcomes: %q was answered with %q, and is %q by the log", op.Command, op.Response, responses[n])
		}
	}
	return o.checkRealTime()
}

func (o *Oracle) replay() []string {
	store := NewStore()
	responses := make([]string, len(o.applied))
	for i, a := range o.applied {
		responses[i] = store.Apply(a.Command)
	}
	return responses
}

// checkRealTime checks that an operation called after another had returned comes later in the log. Operations is
// sorted by the time of the call.
func (o *Oracle) checkRealTime() error {
	returned := slices.DeleteFunc(slices.Clone(o.Operations), func(op *Operation) bool { return op.Outcome != Done })
	slices.SortStableFunc(returned, func(a, b *Operation) int { return cmp.Compare(a.Return, b.Return) })
	next, latest := 0, -1
	var previous *Operation
	for _, op := range o.Operations {
		for next < len(returned) && returned[next].Return < op.Call {
			if n := o.at[returned[next].Command]; n > latest {
				latest, previous = n, returned[next]
			}
			next++
		}
		if n, appears := o.at[op.Command]; appears && n < latest {
			return fmt.Errorf("real-time order: %q was called at %v and is applied at %d, before %q at %d, which had returned at %v",
				op.Command, op.Call, o.applied[n].Index, previous.Command, o.applied[latest].Index, previous.Return)
		}
	}
	return nil
}

// Acknowledged returns how many operations were done.
func (o *Oracle) Acknowledged() (n int) {
	for _, op := range o.Operations {
		if op.Outcome == Done {
			n++
		}
	}
	return n
}

// WriteHistory writes all operations but weak reads and restores as JSON, one per line.
func (o *Oracle) WriteHistory(w io.Writer) error {
	encoder := json.NewEncoder(w)
	for _, op := range slices.Concat(o.Operations, o.Reads) {
		if op.Weak || op.IsRestore {
			continue
		}
		if err := encoder.Encode(op); err != nil {
			return err
		}
	}
	return nil
}
