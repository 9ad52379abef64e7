package calls_test

import (
	"context"
	"math"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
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
		c := fixture.StartCluster(t, 1, fixture.Options{Configure: func(config *raft.Config) {
			config.ApplyErrors = []error{fixture.ErrHeld, oddError{odd}}
			if !fixture.IsHosted() {
				config.Storage = oddStorage{config.Storage, odd}
			}
		}})
		node := c.Node("a")
		require.NoError(t, node.Tune(func(config *raft.Config) { config.SnapshotEntries = 10 }))
		require.NoError(t, node.Tune(func(config *raft.Config) { *config = c.Config("a") }), "equal values in other interfaces")

		for _, change := range []func(*raft.Config){
			func(config *raft.Config) { config.ApplyErrors[1] = fixture.ErrHeld },
			func(config *raft.Config) { config.ApplyErrors = config.ApplyErrors[:1] },
			func(config *raft.Config) { config.Storage = fixture.NewDisk() },
			func(config *raft.Config) { config.Admit = func(context.Context, raft.JoinRequest) error { return nil } },
			func(config *raft.Config) { config.MaxClockDrift = math.NaN() },
		} {
			require.ErrorIs(t, node.Tune(change), raft.ErrConfig)
		}
	})
}
