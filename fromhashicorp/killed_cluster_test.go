package fromhashicorp_test

import (
	"bytes"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	hashicorp "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/fromhashicorp"
)

// scenes bring a cluster into a state, and return its leader. A deposed leader keeps the longest log.
var scenes = map[string]func(*oldCluster) (leader string){
	"under load": func(*oldCluster) string { return "a" },
	"lagging follower": func(c *oldCluster) string {
		c.order("b", "cut")
		return "a"
	},
	"deposed leader": func(c *oldCluster) string {
		c.depose(1500)
		return "b"
	},
	"deposed leader after an installed snapshot": func(c *oldCluster) string {
		c.depose(1500)
		c.write("b", 240, 240) // several segments, because raft-wal still serves the compacted entries of its last one
		c.order("b", "snapshot")
		installed := c.stat("b", "last_snapshot_index")
		c.order("a", "heal")
		c.await("a to install the snapshot", func() bool { return c.stat("a", "last_snapshot_index") >= installed })
		return "b"
	},
}

func TestKilledClusterLosesNothing(t *testing.T) {
	for _, log := range []string{boltLog, walLog} {
		for name, scene := range scenes {
			t.Run(log+"/"+name, func(t *testing.T) {
				t.Parallel()
				c := startOldCluster(t, log)
				_, err := fromhashicorp.OpenCopy("a", filepath.Join(c.dir("a"), log), c.dir("a"))
				require.ErrorIs(t, err, raft.ErrDataDirInUse)
				c.write(scene(c), 1200, 300)
				c.kill()

				before := readTree(t, c.root)
				var sources []fromhashicorp.Source
				for _, id := range oldIDs {
					sources = append(sources, openCopy(t, hashicorp.ServerID(id), filepath.Join(c.dir(id), log)))
				}
				for i := range sources {
					_, err := fromhashicorp.Import(t.Context(), new(bytes.Buffer), new(ledger), sources[i:i+1], fromhashicorp.Options{})
					require.ErrorIs(t, err, fromhashicorp.ErrNoMajority)
					fsm := new(ledger)
					mustImport(t, fsm, slices.Delete(slices.Clone(sources), i, i+1)...)
					c.requireAcknowledged(t, fsm.list())
				}
				backup, report := mustImport(t, new(ledger), sources...)
				if log == boltLog && name == "deposed leader after an installed snapshot" {
					require.Regexp(t, `source a: entries \d+ to \d+ are left out`, fmt.Sprint(report.Warnings))
				}
				require.Equal(t, before, readTree(t, c.root))
				synctest.Test(t, func(t *testing.T) { c.requireContinued(t, backup, report) })
			})
		}
	}
}

// requireAcknowledged checks that records have each acknowledged command at its index, and none of a deposed leader.
func (c *oldCluster) requireAcknowledged(t *testing.T, records []record) {
	byIndex := map[uint64]string{}
	for _, r := range records {
		require.NotContains(t, r.Data, "lost")
		require.Empty(t, byIndex[r.Index], "entry %d is applied twice", r.Index)
		byIndex[r.Index] = r.Data
	}
	for index, command := range c.acknowledged {
		require.Equal(t, command, byIndex[index], "entry %d", index)
	}
}

// requireContinued starts three nodes from the backup, and checks their states after a new command.
func (c *oldCluster) requireContinued(t *testing.T, backup []byte, report fromhashicorp.Report) {
	require.Len(t, report.Members, 3)
	leader, ledgers := startRestored(t, backup, report.Members)
	result, err := leader.Propose(t.Context(), []byte("new"))
	require.NoError(t, err)
	require.Greater(t, result.Index, report.Last.Index)
	time.Sleep(time.Second) // of virtual time
	for _, l := range ledgers {
		records := l.list()
		c.requireAcknowledged(t, records)
		require.Equal(t, record{uint64(result.Index), uint64(result.Term), "new"}, records[len(records)-1])
	}
}
