package wal

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
)

// The damage is in the active segment, and is found before or after the compaction.
func TestCompactionRemovesKnownDamage(t *testing.T) {
	read := func(log *Log) error { _, err := log.Read(1, 3, 1<<10); return err }
	scrub := func(log *Log) error { return log.Scrub(noPause) }
	for _, c := range []struct {
		find        func(*Log) error
		isCompacted bool
	}{{read, false}, {scrub, false}, {scrub, true}} {
		disk := vfs.NewMemory()
		log := openSmall(t, disk)
		grow(t, log, 3)
		name := segmentsOf(disk.Files())[0]
		require.NoError(t, disk.Corrupt(name, int64(bytes.Index(disk.Files()[name], []byte("entry 2"))), 1))
		compaction := Batch{Compact: log.Contents().Last}
		if c.isCompacted {
			require.NoError(t, log.Append(compaction))
		}
		require.ErrorAs(t, c.find(log), new(*CorruptError))
		require.NoError(t, log.Append(compaction))
		require.NoError(t, scrub(log))

		want := log.Contents()
		after := openSmall(t, disk.CrashClone(vfs.CrashKill, 0))
		require.Equal(t, want, after.Contents())
	}
}
