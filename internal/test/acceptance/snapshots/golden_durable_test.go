package snapshots_test

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Directories of durable state machines with a session that their logs do not have any more. Version 0.3.0 keeps it in snapshots,
// and later ones in a checkpoint. Member c has got its state from the leader.

// goldenCheckpoints is what -rewrite writes, unless it exists.
const goldenCheckpoints = "../testdata/golden/durable-checkpoint-1"

// goldenDatabases is what the state machines had kept, and what the client of the session knows.
type goldenDatabases struct {
	States map[raft.NodeID]fixture.DurableState
	Place  raft.SessionPlace
	Reply  raft.Result
}

func durableOnDisks(t *testing.T) fixture.Options {
	options := fixture.DurableMachines(fixture.FrequentSnapshots)
	options.Each = fixture.Directories(t).Each
	return options
}

func TestGoldenDurableMachinesKeepTheirSessions(t *testing.T) {
	fixture.PlainOnly(t, "the directories are those of nodes")
	writeGoldenDatabases(t)
	for _, golden := range []string{"../testdata/golden/durable-0.3.0", goldenCheckpoints} {
		t.Run(filepath.Base(golden), func(t *testing.T) {
			t.Parallel()
			data, err := os.ReadFile(golden + "/kept.json")
			require.NoError(t, err)
			var kept goldenDatabases
			require.NoError(t, json.Unmarshal(data, &kept))
			options := durableOnDisks(t)
			synctest.Test(t, func(t *testing.T) {
				c := fixture.NewCluster(t, 3, options)
				for id, state := range kept.States {
					require.NoError(t, os.CopyFS(c.Config(id).DataDir, os.DirFS(filepath.Join(golden, string(id)))))
					m := options.Machine(id).(*fixture.DurableMachine)
					m.Durable = state
					m.Crash()
				}
				for round := range 2 { // the second has only what this release has written
					c.Start(c.IDs...)
					for _, id := range c.IDs {
						c.MakeLeader(id)
						again, err := c.Node(id).ProposeInSession(fixture.TimeoutContext(t), kept.Place, []byte("once"))
						require.NoError(t, err)
						require.Equal(t, kept.Reply, again)
					}
					c.ProposeMany("c", 0, 40)
					require.Len(t, c.AwaitEqual(), len(kept.States["a"].Commands)+40*(round+1))
					c.Stop(c.IDs...)
					require.Empty(t, fixture.SnapshotsIn(t, c.ReplicaDir("a")))
				}
			})
		})
	}
}

func writeGoldenDatabases(t *testing.T) {
	if _, err := os.Stat(goldenCheckpoints); !*fixture.Rewrite || !errors.Is(err, fs.ErrNotExist) {
		return
	}
	options := durableOnDisks(t)
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, options)
		c.MakeLeader("a")
		kept := goldenDatabases{States: map[raft.NodeID]fixture.DurableState{}}
		kept.Place = raft.SessionPlace{Session: c.Session("a").ID(), Sequence: 1, FirstAwaited: 1}
		var err error
		kept.Reply, err = c.Node("a").ProposeInSession(t.Context(), kept.Place, []byte("once"))
		require.NoError(t, err)
		c.Stop("c")
		time.Sleep(2 * electionTimeout)
		c.ProposeMany("a", 0, 50)
		c.Start("c")
		c.AwaitEqual()
		c.Stop(c.IDs...)
		for _, id := range c.IDs {
			kept.States[id] = c.DurableMachine(id).Current
			fixture.KeepDirectory(t, c.Config(id).DataDir, filepath.Join(goldenCheckpoints, string(id)))
		}
		data, err := json.Marshal(kept)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(goldenCheckpoints+"/kept.json", append(data, '\n'), 0o644))
	})
}
