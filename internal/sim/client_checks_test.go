package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func applyAll(o *Oracle, commands ...string) error {
	for n, command := range commands {
		if err := o.Apply(0, n, Applied{uint64(n + 1), command}); err != nil {
			return err
		}
	}
	return nil
}

func addOperation(o *Oracle, call, end time.Duration, command string, outcome Outcome, index uint64, response string) {
	op := o.Begin(0, 0, call, command)
	op.Return, op.Outcome, op.Index, op.Response = end, outcome, index, response
}

func TestOracleFindsEachViolation(t *testing.T) {
	type scenario func(o *Oracle) error
	scenarios := map[string]scenario{
		"durability": func(o *Oracle) error {
			addOperation(o, 1, 2, "1 put k v", Done, 1, "-")
			return o.Check()
		},
		"was refused": func(o *Oracle) error {
			addOperation(o, 1, 2, "1 put k v", Refused, 0, "")
			_ = applyAll(o, "1 put k v")
			return o.Check()
		},
		"was answered with": func(o *Oracle) error {
			addOperation(o, 1, 2, "1 put k v", Done, 1, "-")
			addOperation(o, 3, 4, "2 get k", Done, 2, "-")
			_ = applyAll(o, "1 put k v", "2 get k")
			return o.Check()
		},
		"acknowledged at": func(o *Oracle) error {
			addOperation(o, 1, 2, "1 put k v", Done, 2, "-")
			_ = applyAll(o, "1 put k v")
			return o.Check()
		},
		"real-time order": func(o *Oracle) error {
			addOperation(o, 1, 2, "1 put k v", Done, 2, "w")
			addOperation(o, 3, 4, "2 put k w", Done, 1, "-")
			_ = applyAll(o, "2 put k w", "1 put k v")
			return o.Check()
		},
		"and was never applied": func(o *Oracle) error {
			addOperation(o, 1, 2, "1 put k v", Unknown, 0, "")
			o.Operations[0].Executed = true
			return o.Check()
		},
		"sessions are replicated": func(o *Oracle) error {
			_ = o.Sessions(0, 7, []byte("a table"))
			return o.Sessions(1, 7, []byte("another"))
		},
		"comes from nowhere": func(o *Oracle) error {
			_ = applyAll(o, "1 put k v")
			return o.Check()
		},
		"at most once": func(o *Oracle) error { return applyAll(o, "1 put k v", "1 put k v") },
		"state machine safety": func(o *Oracle) error {
			_ = applyAll(o, "1 put k v")
			return o.Apply(1, 0, Applied{1, "2 put k v"})
		},
	}
	for what, play := range scenarios {
		t.Run(what, func(t *testing.T) { require.ErrorContains(t, play(NewOracle()), what) })
	}
}

func TestOracleAcceptsACorrectHistory(t *testing.T) {
	o := NewOracle()
	addOperation(o, 1, 5, "1 put k v", Done, 2, "w")
	addOperation(o, 2, 4, "2 put k w", Done, 1, "-")
	addOperation(o, 3, 0, "3 put k x", Unknown, 0, "")
	addOperation(o, 3, 0, "4 put k y", Pending, 0, "")
	require.NoError(t, applyAll(o, "2 put k w", "1 put k v", "3 put k x"))
	o.Operations[2].Executed = true
	require.NoError(t, o.Check())
	require.Equal(t, 2, o.Acknowledged())

	for index := uint64(1); index < 3; index++ { // each index has its own table
		require.NoError(t, o.Sessions(0, index, []byte{byte(index)}))
		require.NoError(t, o.Sessions(1, index, []byte{byte(index)}))
	}
}

// Misses finds the command that a state lacks up to an index. Reads are part of the history unless they are weak.
func TestOracleKnowsWhatReadsMiss(t *testing.T) {
	o := NewOracle()
	for n, index := range []uint64{2, 5} {
		o.Begin(0, 0, 1, fmt.Sprint(n, " get k"))
		require.NoError(t, o.Apply(0, n, Applied{index, fmt.Sprint(n, " get k")}))
	}
	for _, test := range []struct {
		n      int
		index  uint64
		misses bool
	}{{0, 1, false}, {0, 2, true}, {1, 4, false}, {1, 5, true}, {2, 9, false}} {
		missing, misses := o.Misses(test.n, test.index)
		require.Equal(t, test.misses, misses, "%+v", test)
		if misses {
			require.Equal(t, o.applied[test.n], missing)
		}
	}
	o.BeginRead(1, 2, 3, "1.1 get k", false)
	o.BeginRead(1, 2, 3, "1.2 get k", true)
	var history strings.Builder
	require.NoError(t, o.WriteHistory(&history))
	require.Contains(t, history.String(), "1.1 get k")
	require.NotContains(t, history.String(), "1.2 get k")
	require.NoError(t, o.Check())
	require.Zero(t, o.Acknowledged())
}
