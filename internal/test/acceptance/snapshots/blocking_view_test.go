package snapshots_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// lockedDatabase has a method that waits until its view is closed. bbolt does so before it grows its file.
type lockedDatabase struct {
	*fixture.Database
	waitsIn string
}

func (d lockedDatabase) enter(method string) {
	for method == d.waitsIn && d.OpenViews.Load() > 0 {
		time.Sleep(heartbeat)
	}
}

func (d lockedDatabase) ApplyBatch(commands []raft.Command, results []raft.ApplyResult) {
	d.enter("Apply")
	d.Database.ApplyBatch(commands, results)
}

func (d lockedDatabase) Sync() (raft.Index, error) {
	d.enter("Sync")
	return d.Database.Sync()
}

func TestCommandsDoNotWaitForTheFollowerOfABlockingView(t *testing.T) {
	t.Parallel()
	const pieces = 8 * streamPieces
	for name, test := range map[string]struct {
		waitsIn           string
		perPiece, longest time.Duration
	}{
		"Sync waits":                  {"Sync", 0, heartbeat},
		"Apply waits":                 {"Apply", 0, 2 * electionTimeout},
		"Apply waits for a slow view": {"Apply", 16 * electionTimeout / pieces, 18 * electionTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			database := fixture.Databases(fixture.Options{}, pieces).Machine
			of := func(id raft.NodeID) *fixture.Database { return database(id).(*fixture.Database) }
			of("a").OnWrite(func(ctx context.Context, _ int) error { return fixture.Sleep(ctx, test.perPiece) })
			locked := func(o *fixture.Options) {
				o.Machine = func(id raft.NodeID) raft.StateMachine { return lockedDatabase{of(id), test.waitsIn} }
			}
			inStreamCluster(t, locked, func(t *testing.T, c streamCluster) {
				added := c.add("d")
				for ; len(added) == 0; time.Sleep(electionTimeout) {
					began := time.Now()
					c.Propose("a", "x")
					require.LessOrEqual(t, time.Since(began), test.longest)
				}
				require.NoError(t, <-added)
				require.EqualValues(t, 1, of("a").Views.Load())
				require.Zero(t, c.copies("a"))
			})
		})
	}
}
