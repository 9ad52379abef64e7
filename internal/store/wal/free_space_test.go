package wal

import (
	"errors"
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

func fillVolume(t *testing.T, disk *vfs.Memory) {
	require.NoError(t, disk.Put("filler", make([]byte, disk.Space("log").Free)))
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

func TestMeasurementThatIsRefusedASpareShowsTheQuota(t *testing.T) {
	t.Parallel()
	log, disk := openOnVolume(t, 1<<30, keepingReserve)
	require.NoError(t, appendNext(log, firstSegmentBytes/4))
	log.MeasureSpace(false)
	require.NoError(t, appendNext(log, firstSegmentBytes/3))
	used, _ := disk.Used()
	disk.SetQuota(used)
	require.Zero(t, log.MeasureSpace(false).Free)
}

// Without fallocate a file of the right size may have no space, and NFS may say so only in the sync of a batch.
func TestLogWritesTheFilesThatItCannotAllocate(t *testing.T) {
	disk, written := vfs.NewMemory(), map[string]int64{}
	disk.SetCapacity(1 << 30)
	disk.Inject(func(op vfs.Op) error {
		switch used, _ := disk.Used(); {
		case op.Kind == vfs.OpAllocate:
			return errors.ErrUnsupported
		case op.Kind == vfs.OpSync && used > 40<<10:
			return vfs.ErrQuota
		case op.Kind == vfs.OpWrite:
			written[op.Name] += op.Length
		}
		return nil
	})
	log := openLog(t, disk, Options{SegmentBytes: 16 << 10, Inline: true, KeepsReserve: true})
	require.GreaterOrEqual(t, written["log/"+fileName(1, spareSuffix)], log.active().size)
	var err error
	for err == nil {
		err = appendNext(log, 1000)
	}
	require.ErrorIs(t, err, ErrNoSpace)
	require.InDelta(t, 4<<10, log.MeasureSpace(true).Free, 4<<10)
	require.NoError(t, log.Close())
}
