package rafttest

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// pickyTable executes only commands of two bytes. It answers others with its refusal, which may be nil.
type pickyTable struct {
	*table
	refusal error
}

func picky(refusal error) opener {
	return opens(func(m *table) (raft.StateMachine, error) { return pickyTable{m, refusal}, nil }, "")
}

func (m pickyTable) Apply(command []byte) ([]byte, error) {
	if len(command) != 2 {
		return []byte("what?"), m.refusal
	}
	return m.table.Apply(command)
}

func drawNonsense(*rand.Rand) []byte { return []byte("nonsense") }

func TestCommandsWithoutEffectFailTheTest(t *testing.T) {
	t.Parallel()
	for want, open := range map[string]opener{
		`every command was refused. For example, "nonsense" got "what?" with the error "too long"`: picky(errors.New("too long")),
		"no command changed": picky(nil),
	} {
		inVirtualTime(t, want, func(t *testing.T) {
			require.Contains(t, reportOf(t, func(t testing.TB) { briefChecker(t, open).test(t, drawNonsense) }), want)
			require.Contains(t, reportOf(t, func(t testing.TB) { Simulate(t, open, drawNonsense, Simulation{Lives: 1}) }), want)
		})
	}
}
