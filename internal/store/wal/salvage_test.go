package wal

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
)

// longLog returns a closed log of 40 entries whose first segments are removed, and the names of the others.
func longLog(t *testing.T) (disk *vfs.Memory, names []string) {
	disk = vfs.NewMemory()
	log := openLog(t, disk, inline(1<<10))
	for i := uint64(1); i <= 40; i++ {
		require.NoError(t, log.Append(Batch{Runs: []Run{rawRun(1+i/7, i, fmt.Sprintf("%60d.", i))}}))
	}
	require.NoError(t, log.Append(Batch{Compact: Position{10, 2}}))
	for _, s := range log.index.segments {
		names = append(names, s.name)
	}
	require.NoError(t, log.Close())
	return disk, names
}

// readUpToDamage checks the entries that can be read, and returns the last one, or 0.
func readUpToDamage(t *testing.T, disk vfs.FS) (last uint64) {
	log := UpToDamage(disk, "log")
	c := log.Contents()
	for i := c.Compacted.Index + 1; i <= c.Last.Index; i++ {
		runs, err := log.Read(i, i, 1)
		require.NoError(t, err)
		require.Equal(t, []Run{{Term: 1 + i/7, First: i, Count: 1, Total: 1, Body: fmt.Appendf(nil, "%60d.", i)}}, runs)
		last = i
	}
	require.NoError(t, log.Abandon())
	return last
}

func TestLogIsReadUpToItsDamage(t *testing.T) {
	good, names := longLog(t)
	for i := uint64(11); i <= 40; i++ {
		for n, name := range names {
			at := bytes.Index(good.Files()[name], fmt.Appendf(nil, "%60d.", i))
			if at < 0 {
				continue
			}
			disk := good.CrashClone(vfs.CrashKeep, 0)
			require.NoError(t, disk.Corrupt(name, int64(at), 1))
			require.Equal(t, i-1, readUpToDamage(t, disk))
			require.NoError(t, disk.Corrupt(name, 20, 1))
			before := readUpToDamage(t, disk)
			require.Less(t, before, i)
			require.NoError(t, disk.Remove(name))
			if n == 0 {
				before = 40
			}
			require.Equal(t, before, readUpToDamage(t, disk))
		}
	}
}

func TestSalvage(t *testing.T) {
	disk := vfs.NewMemory()
	log := openSmall(t, disk)
	grow(t, log, 12)
	first, last := log.index.segments[0], log.active()
	require.NoError(t, log.Close())
	require.Equal(t, "12", string(Salvage(disk, "log")))
	require.NoError(t, disk.Corrupt(last.name, 20, 1))
	require.Equal(t, fmt.Sprint(first.end), string(Salvage(disk, "log")))
	require.NoError(t, disk.Corrupt(first.name, 20, 1))
	require.Nil(t, Salvage(disk, "log"))
}
