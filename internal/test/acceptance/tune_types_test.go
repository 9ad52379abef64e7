package raft_test

import (
	"math"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// oddFields has what == or reflect.DeepEqual cannot compare.
type oddFields struct {
	hook  func()
	ratio float64
	tags  map[string]any
	parts [1]any
}

func newOddFields() oddFields {
	calls := 0
	hook := func() { calls++ }
	return oddFields{hook, math.NaN(), map[string]any{"f": hook}, [1]any{[]func(){hook}}}
}

type oddStorage struct {
	raft.Storage
	odd oddFields
}

type oddError struct{ odd oddFields }

func (oddError) Error() string { return "odd" }

func TestTuneWorksWithAnyDynamicType(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		odd := newOddFields()
		c := startCluster(t, 1, clusterOptions{configure: func(config *raft.Config) {
			if config.ApplyErrors = []error{errHeld, oddError{odd}}; !isHosted() {
				config.Storage = oddStorage{config.Storage, odd}
			}
		}})
		node := c.node("a")
		require.NoError(t, node.Tune(func(config *raft.Config) { config.SnapshotEntries = 10 }))
		require.NoError(t, node.Tune(func(config *raft.Config) { *config = c.config("a") }), "equal values in other interfaces")

		otherHook := odd
		otherHook.hook = newOddFields().hook
		for _, change := range []func(*raft.Config){
			func(config *raft.Config) { config.ApplyErrors[1] = oddError{otherHook} },
			func(config *raft.Config) { config.ApplyErrors = config.ApplyErrors[:1] },
			func(config *raft.Config) { config.Storage = oddStorage{c.disk("a"), otherHook} },
			func(config *raft.Config) { config.Storage = oddStorage{newDisk(), odd} },
			func(config *raft.Config) { config.MaxClockDrift = math.NaN() },
		} {
			require.ErrorIs(t, node.Tune(change), raft.ErrConfig)
		}
	})
}
