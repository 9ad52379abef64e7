package wal

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
)

var keepingReserve = Options{Inline: true, KeepsReserve: true}

// openOnVolume opens a log that keeps a reserve on a volume of a size.
func openOnVolume(t *testing.T, size int64, options Options) (*Log, *vfs.Memory) {
	disk := vfs.NewMemory()
	disk.SetCapacity(size)
	log := openLog(t, disk, options)
	return log, disk
}

func appendNext(log *Log, size int) error {
	return log.Append(batchOf(log.Contents().Last.Index+1, size).batch)
}

// appendUntilFull appends entries of a size until one is refused, and returns how many bytes it has appended.
func appendUntilFull(t *testing.T, log *Log, size int) (bytes int64) {
	for {
		if err := appendNext(log, size); err != nil {
			require.ErrorIs(t, err, ErrNoSpace)
			require.ErrorIs(t, err, vfs.ErrNoSpace)
			return bytes
		}
		bytes += int64(size)
	}
}

func fillVolume(t *testing.T, disk *vfs.Memory) {
	require.NoError(t, disk.Put("filler", make([]byte, disk.Space("log").Free)))
}

func TestFilesAndReserveFitTheVolume(t *testing.T) {
	for _, c := range []struct{ volume, reserve, segment int64 }{
		{128 << 10, 4 << 10, 16 << 10},
		{8 << 20, 64 << 10, 256 << 10},
		{256 << 20, 128 << 10, 8 << 20},
		{1 << 40, 128 << 10, 32 << 20},
	} {
		log, _ := openOnVolume(t, c.volume, keepingReserve)
		room := log.MeasureSpace(false)
		require.Equal(t, []int64{c.volume, c.reserve, c.segment}, []int64{room.Total, room.Reserve, room.Segment})
		require.Equal(t, min(c.segment, firstSegmentBytes), room.Files)
		require.Equal(t, c.volume-room.Files, room.Free)
		require.NoError(t, log.Close())
	}
}

// Wherever the log stands in its file when another program fills the volume, the reserve is there after a crash.
//
// Scenario D10.
func TestReserveOutlastsAFullVolume(t *testing.T) {
	for entries := range 40 {
		log, disk := openOnVolume(t, 256<<10, keepingReserve)
		for range entries {
			require.NoError(t, appendNext(log, 700))
		}
		disk = disk.CrashClone(vfs.CrashLose, 0)
		fillVolume(t, disk)
		log = openLog(t, disk, keepingReserve)
		room := log.MeasureSpace(false)
		require.GreaterOrEqual(t, room.Secured, room.Reserve)
		require.NoError(t, appendNext(log, int(room.Secured)-200), "after %d entries", entries)
	}
}

// Scenario D10.
func TestBatchWithoutRoomChangesNothing(t *testing.T) {
	for _, isInline := range []bool{true, false} {
		options := Options{Inline: isInline, KeepsReserve: true, Prewrite: true}
		log, disk := openOnVolume(t, 256<<10, options)
		require.Greater(t, appendUntilFull(t, log, 1000), int64(128<<10))
		before := log.Contents()
		require.ErrorIs(t, log.Append(Batch{State: []byte("vote"), Runs: batchOf(before.Last.Index+1, 64<<10).batch.Runs}), ErrNoSpace)
		require.Equal(t, before, log.Contents())
		_, found, err := Open(disk.CrashClone(vfs.CrashKeep, 0), "log", keepingReserve)
		require.NoError(t, err)
		require.Equal(t, before, found)

		disk.SetCapacity(1 << 20)
		require.NoError(t, appendNext(log, 64<<10))
		require.NoError(t, log.Close())
		_, found, err = Open(disk, "log", keepingReserve)
		require.NoError(t, err)
		require.Equal(t, before.Last.Index+1, found.Last.Index)
	}
}
