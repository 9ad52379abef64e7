package fleet

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
)

type backupSet map[raft.GroupID][]byte

func (c *cluster) backUp(id raft.NodeID) (backupSet, error) {
	f, set := operated{c.host(id)}, backupSet{}
	plan, err := f.PlanBackup(c.ctx(time.Minute))
	for _, group := range plan.Groups {
		var b bytes.Buffer
		err = errors.Join(err, f.BackupGroup(c.ctx(time.Minute), plan.Version, group, &b))
		set[group] = b.Bytes()
	}
	return set, err
}

func (c *cluster) beginRestore(id raft.NodeID, set backupSet) admin.FleetRestore {
	c.t.Helper()
	restore, err := operated{c.host(id)}.BeginRestore(c.ctx(time.Minute), bytes.NewReader(set[catalogGroup]))
	require.NoError(c.t, err)
	return restore
}

func (c *cluster) restore(id raft.NodeID, set backupSet) {
	c.t.Helper()
	f, restore := operated{c.host(id)}, c.beginRestore(id, set)
	for table, groups := range restore.Tables {
		for shard, group := range groups {
			require.NoError(c.t, f.RestoreShard(c.ctx(time.Minute), restore.Source, table, shard, bytes.NewReader(set[group])))
		}
	}
	require.NoError(c.t, f.EndRestore(c.ctx(time.Minute), restore.Source, len(restore.Tables)))
}

const longKeys = 28

// longKey is large enough that longKeys need several pieces of a download, and several chunks of a restore.
func longKey(i int) string { return fmt.Sprint(i, strings.Repeat("x", 60<<10)) }

func TestBackupRestoresOntoOtherHosts(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		c.configure = func(config *Config) {
			config.Deliver = func(context.Context, []Event) error { return errors.New("down") }
		}
		c.begin(5, 2)
		require.NoError(t, c.host("h1").CreateTable(c.ctx(time.Minute), "never written", 3))
		for i := range longKeys {
			c.execute("h1", add(longKey(i), i))
		}
		once := add("once", 5)
		once.ID = uuid.NewV7()
		c.execute("h2", once)
		c.crash("h2")
		set, err := c.backUp("h5")
		require.NoError(t, err, "a host may be down")
		require.Len(t, set, 1+2+3)
		c.stop(c.running()...)

		c.configure, c.peers = func(*Config) {}, map[raft.NodeID]string{"n1": "n1", "n2": "n2", "n3": "n3"}
		c.start("n1", "n2", "n3")
		var latest uint64
		for range 2 { // the second restore loses what the first has emitted
			c.restore("n2", set)
			for i := range longKeys {
				require.Equal(t, fmt.Sprint(i), c.get("n3", longKey(i)))
			}
			require.Equal(t, "5", c.execute("n1", once), "its reply is in the backup")
			require.Equal(t, "6", c.execute("n1", add("once", 1)))
			for _, table := range c.settle("n1").Tables {
				require.Equal(t, table.Shards, table.Healthy)
			}
			require.NoError(t, c.host("n1").DropTable(c.ctx(time.Minute), "t"))
			require.NoError(t, c.host("n1").DropTable(c.ctx(time.Minute), "never written"))

			seen, newest := map[string]bool{}, latest
			for _, e := range c.delivered() {
				if seen[string(e.Data)] = true; string(e.Data) == "once 1" {
					require.Greater(t, e.Sequence, latest)
					newest = e.Sequence
				}
				newest = max(newest, e.Sequence)
			}
			require.Len(t, seen, longKeys+2, "the events that waited are in the backup")
			latest, c.events = newest, nil
		}
	})
}

func TestBackupHasEveryShardOrFails(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		c.begin(5, 10)
		c.settle("h1")
		f := operated{c.host("h1")}
		plan, err := f.PlanBackup(c.ctx(time.Minute))
		require.NoError(t, err)
		require.NoError(t, f.CreateTable(c.ctx(time.Minute), "later", 1))
		require.ErrorContains(t, f.BackupGroup(c.ctx(time.Minute), plan.Version, catalogGroup, new(bytes.Buffer)), "since the backup began")

		state, _ := f.catalog.State()
		hosts := state.Tables["later"].Shards[0].Hosts
		c.crash(hosts[0], hosts[1])
		_, err = c.backUp(hosts[2])
		require.ErrorContains(t, err, `no replica of shard 0 of table "later" gives a current backup`)
	})
}

func TestRestoreServesNothingUntilItIsWhole(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		c.begin(3, 2)
		for i := range longKeys {
			c.execute("h1", add(longKey(i), i))
		}
		set, err := c.backUp("h1")
		require.NoError(t, err)
		f, ctx := operated{c.host("h1")}, c.ctx(10*time.Minute)
		_, err = f.BeginRestore(ctx, bytes.NewReader(set[catalogGroup]))
		require.ErrorIs(t, err, ErrInvalid, "the table exists")
		require.NoError(t, f.Fleet.DropTable(ctx, "t"))

		restore := c.beginRestore("h1", set)
		first, second := set[restore.Tables["t"][0]], set[restore.Tables["t"][1]]
		_, err = f.InspectBackup(bytes.NewReader(first))
		require.ErrorIs(t, err, ErrInvalid)
		fill := func(shard int, backup []byte) error {
			return f.RestoreShard(ctx, restore.Source, "t", shard, bytes.NewReader(backup))
		}
		require.NoError(t, fill(0, first))
		require.ErrorIs(t, fill(2, second), ErrInvalid)
		require.Error(t, fill(1, second[:len(second)-1]))
		damaged := bytes.Clone(second)
		damaged[1000+rand.New(rand.NewPCG(1, 1)).IntN(len(damaged)/2)] ^= 1
		require.Error(t, fill(1, damaged))
		require.ErrorIs(t, fill(1, first), ErrInvalid, "it is that of another shard")
		require.ErrorContains(t, f.EndRestore(ctx, restore.Source, 1), "shard 1")
		require.ErrorIs(t, f.EndRestore(ctx, restore.Source, 2), ErrNoTable, "as if one had been dropped")
		_, err = f.Execute(c.ctx(5*time.Second), add("k", 1))
		require.ErrorIs(t, err, raft.ErrNotAccepted)
		require.ErrorContains(t, err, "restoring")

		c.crash("h1")
		c.network.Drop("", "", 0.02)
		c.restore("h2", set)
		c.network.Heal()
		keys := 0
		c.configure = func(config *Config) {
			config.Query = func(r Reader, _ []byte) (count []byte, _ error) {
				for range r.Scan(nil, nil) {
					count = append(count, 1)
				}
				return count, nil
			}
		}
		c.start("h1")
		c.settle("h1")
		for count, err := range c.host("h1").QueryAll(ctx, "t", nil, raft.ReadOptions{Level: raft.ReadLocal}) {
			require.NoError(t, err)
			keys += len(count)
		}
		require.Equal(t, longKeys, keys, "nothing is left of the attempts that failed")
	})
}

// That is what raftctl replace-state does to one group.
func TestRestoreIntoARunningGroupRepeatsNoNumber(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		c.begin(1, 1)
		c.execute("h1", add("k", 1))
		time.Sleep(time.Second)
		set, err := c.backUp("h1")
		require.NoError(t, err)
		c.execute("h1", add("k", 2))
		time.Sleep(time.Second)
		for group, node := range c.host("h1").host.Nodes() {
			if _, err := node.Restore(c.ctx(time.Minute), bytes.NewReader(set[group])); group == catalogGroup {
				require.ErrorContains(t, err, "never replaced")
			} else {
				require.NoError(t, err)
			}
		}
		require.Equal(t, "4", c.execute("h1", add("k", 3)))
		time.Sleep(time.Second)
		events := c.delivered()
		require.Len(t, events, 3)
		require.Greater(t, events[2].Sequence, events[1].Sequence)
	})
}

func TestBackupFailsBesideDataThatTheCatalogDoesNotKnow(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		c.begin(1, 1)
		_, err := c.host("h1").host.Create(c.ctx(time.Minute), 7, c.peers)
		require.NoError(t, err)
		_, err = c.backUp("h1")
		require.ErrorContains(t, err, "would lack group 7")
	})
}
