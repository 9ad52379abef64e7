package fleet

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// diskDamage changes the files of a database that match a pattern. One is removed if change returns nil.
type diskDamage struct {
	pattern string
	change  func(t *testing.T, data []byte) []byte
}

func flipInTable(offset func(*sstable.Layout) uint64) diskDamage {
	return diskDamage{"*.sst", func(t *testing.T, data []byte) []byte {
		table, err := sstable.NewMemReader(data, sstable.ReaderOptions{})
		require.NoError(t, err)
		defer table.Close()
		layout, err := table.Layout()
		require.NoError(t, err)
		data[offset(layout)+2] ^= 1
		return data
	}}
}

var diskDamages = map[string]diskDamage{
	"data":          flipInTable(func(l *sstable.Layout) uint64 { return l.Data[0].Offset }),
	"index":         flipInTable(func(l *sstable.Layout) uint64 { return l.Index[0].Offset }),
	"footer":        flipInTable(func(l *sstable.Layout) uint64 { return l.Footer.Offset }),
	"missing table": {"*.sst", func(*testing.T, []byte) []byte { return nil }},
	"manifest":      {"MANIFEST-*", func(_ *testing.T, data []byte) []byte { data[10] ^= 1; return data }},
}

func (d diskDamage) strike(t *testing.T, dir string) {
	names, err := filepath.Glob(filepath.Join(dir, d.pattern))
	require.NoError(t, err)
	for _, name := range names {
		data, err := os.ReadFile(name)
		require.NoError(t, err)
		if data = d.change(t, data); data == nil {
			require.NoError(t, os.Remove(name))
		} else {
			require.NoError(t, os.WriteFile(name, data, 0o600))
		}
	}
}

func (c *cluster) firstDatabase(id raft.NodeID) string {
	return filepath.Join(c.dir, string(id), storeDir, "1")
}

// countUntil adds to counters through a host, and reads them. Each call must succeed soon, and have the right answer.
func (c *cluster) countUntil(id raft.NodeID, keys, sum int, isDone func() bool) int {
	for end := time.Now().Add(2 * time.Minute); !isDone(); time.Sleep(time.Second) {
		require.True(c.t, time.Now().Before(end), "%+v", c.host(id).Status(c.t.Context()))
		sum++
		for i := range keys {
			began, key := time.Now(), fmt.Sprint("k", i)
			require.Equal(c.t, strconv.Itoa(sum), c.execute(id, add(key, 1)))
			require.Equal(c.t, strconv.Itoa(sum), c.get(id, key))
			require.Less(c.t, time.Since(began), 5*time.Second)
		}
	}
	return sum
}

func TestDamagedDatabaseIsReplacedUnaided(t *testing.T) {
	t.Parallel()
	for what, damage := range diskDamages {
		for _, hosts := range []int{3, 4} {
			if !slices.Contains([]string{"data 4", "manifest 3"}, fmt.Sprint(what, " ", hosts)) && sized(true, false) {
				continue
			}
			t.Run(fmt.Sprint(what, " ", hosts), func(t *testing.T) {
				parallelBubble(t, 3, func(t *testing.T, c *cluster) {
					const keys = 8
					c.begin(hosts, 3)
					c.addToEach("h2", keys, 1)
					c.stop("h2")
					damage.strike(t, c.firstDatabase("h2"))
					c.start("h2")
					sum := c.countUntil("h2", keys, 1, func() bool { _, err := os.Stat(c.firstDatabase("h2")); return err != nil })
					c.requireTidy("h2")
					require.False(t, operated{c.host("h2")}.Gauges().StoreDamaged)
					c.stop("h1")
					c.addToEach("h2", keys, sum+1)
				})
			})
		}
	}
}

// The loss of a manifest's end looks like a crash, so the state is behind what Sync has promised.
func TestDatabaseThatHasGoneBackGivesNoWrongAnswer(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.alsoConfigure(func(config *Config) { config.Host.SnapshotEntries, config.Host.TrailingEntries = 8, 1 })
		c.begin(3, 1)
		c.addToEach("h2", 20, 1)
		c.stop("h2")
		diskDamage{"MANIFEST-*", func(_ *testing.T, data []byte) []byte { return data[:len(data)/3] }}.strike(t, c.firstDatabase("h2"))
		c.start("h2")
		c.addToEach("h2", 20, 2)
		c.requireTidy("h2")
		c.stop("h1")
		c.addToEach("h2", 20, 3)
	})
}

func TestDamageOnTwoOfThreeHostsCostsNoIntactShardItsMajority(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		noise := make([]byte, 64<<10) // which gets a block to itself, and does not compress
		_, _ = rand.Read(noise)
		c.alsoConfigure(func(config *Config) {
			config.Apply = func(tx Tx, command []byte) ([]byte, error) {
				if tx.Table() == "t" {
					return applyCounter(tx, command)
				}
				tx.Set([]byte("a"), make([]byte, len(noise)))
				tx.Set([]byte("b"), noise)
				return nil, nil
			}
		})
		c.begin(3, 1)
		require.NoError(t, c.host("h1").CreateTable(c.ctx(time.Minute), "other", 1))
		c.execute("h1", add("k0", 1))
		c.execute("h1", Request{Table: "other"})
		require.NoError(t, c.host("h1").Pause(c.ctx(time.Minute), true)) // until both know of their damage
		time.Sleep(time.Second)
		for _, id := range ids(2, 3) {
			c.stop(id)
			diskDamage{"*.sst", func(_ *testing.T, data []byte) []byte {
				return bytes.ReplaceAll(data, noise[1000:1016], make([]byte, 16))
			}}.strike(t, c.firstDatabase(id))
			c.start(id)
		}
		for _, id := range ids(2, 3) {
			value, err := c.host(id).Query(c.ctx(time.Minute), Request{Table: "other", Data: []byte("b")}, raft.ReadOptions{Level: raft.ReadLocal})
			require.NoError(t, err)
			require.True(t, bytes.Equal(noise, value), "another replica answers")
			require.True(t, c.host(id).store().IsDamaged())
		}
		require.NoError(t, c.host("h1").Pause(c.ctx(time.Minute), false))
		end := time.Now().Add(10 * time.Second)
		c.countUntil("h2", 1, 1, func() bool { return time.Now().After(end) })
	})
}

func TestOnlyHostKeepsItsDamagedDatabase(t *testing.T) {
	parallelBubble(t, 1, func(t *testing.T, c *cluster) {
		c.begin(1, 1)
		c.execute("h1", add("k", 1))
		c.stop("h1")
		diskDamages["manifest"].strike(t, c.firstDatabase("h1"))
		c.start("h1")
		_, err := c.host("h1").Execute(c.ctx(30*time.Second), add("k", 1))
		requireNotAccepted(t, err, raft.ErrNotAccepted)
		require.True(t, operated{c.host("h1")}.Gauges().StoreDamaged)
		tables, err := filepath.Glob(filepath.Join(c.firstDatabase("h1"), "*.sst"))
		require.NoError(t, err)
		require.NotEmpty(t, tables)
	})
}
