package rafttest

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/raft/raft"
)

// effect records whether commands have done anything. Machines that refuse or ignore all commands are always
// equal, so a test with such commands proves nothing.
type effect struct {
	accepted bool   // at least one command
	changed  bool   // the state, or it cannot be seen
	example  string // the first command and its reply
}

// probe applies commands to a new machine until they have had an effect. It uses no machine of the test, whose
// calls must not depend on earlier runs.
func (c *checker) probe(commands []raft.Command) error {
	e := &c.effect
	if e.err() == nil {
		return nil
	}
	return c.try(Case{}, nil, func(r *trial) {
		m := r.fresh()
		initial, _ := m.fingerprint()
		for i := 0; i < len(commands) && e.err() != nil; i++ {
			results := make([]raft.ApplyResult, 1)
			must("ApplyTransaction: ", m.apply(commands[i:i+1:i+1], results))
			state, err := m.fingerprint()
			e.accepted = e.accepted || results[0].Err == nil
			e.changed = e.changed || err != nil || state != initial
			e.example = cmp.Or(e.example, fmt.Sprintf("%.200q got %.400s", commands[i].Data, replyOf(results[0])))
		}
	})
}

func (e *effect) err() error {
	const advice = "Draw commands that the machine accepts, and that change its state"
	switch {
	case !e.accepted:
		return fmt.Errorf("nothing was tested: every command was refused. For example, %s. %s", e.example, advice)
	case !e.changed:
		return fmt.Errorf("nothing was tested: no command changed the checksum, or the snapshot of a machine without one. For example, %s. %s", e.example, advice)
	}
	return nil
}

// fingerprint returns a text that changes with the state. It prefers the checksum, because snapshots of equal states
// may differ.
func (m *machine) fingerprint() (string, error) {
	if sum, err := m.checksum(); !errors.Is(err, errNoChecksum) {
		return fmt.Sprint(sum), err
	}
	state, err := m.snapshot()
	return string(state), err
}
