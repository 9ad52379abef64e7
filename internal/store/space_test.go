package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

const smallVolume = 1 << 20

func openOnSmallVolume(t *testing.T) (*DiskStorage, *vfs.Memory) {
	disk := vfs.NewMemory()
	disk.SetCapacity(smallVolume)
	s, err := OpenDiskStorage(disk, "data", wal.Options{Inline: true, KeepsReserve: true})
	require.NoError(t, err)
	require.NoError(t, SnapshotsOf(s).Open([16]byte{1}))
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return s, disk
}

func writeView(t *testing.T, s Storage, last proto.Index, view proto.SnapshotView) proto.WriteResult {
	return SnapshotsOf(s).Write(t.Context(), proto.SnapshotJob{Metadata: proto.SnapshotMetadata{EntryID: proto.EntryID{Index: last, Term: 1}}, View: view})
}

func TestSpoolLeavesRoomForTheLogAndTheNextSnapshot(t *testing.T) {
	s, _ := openOnSmallVolume(t)
	require.NoError(t, writeView(t, s, 1, make(StateView, smallVolume/4)).Err)
	file, err := SnapshotsOf(s).CreateSpoolFile()
	require.NoError(t, err)
	var size int64
	for ; err == nil; size += 1000 {
		_, err = file.WriteAt(make([]byte, 1000), size)
	}
	require.ErrorIs(t, err, vfs.ErrNoSpace)
	require.Greater(t, size, int64(smallVolume/4), "the state fits")
	room := MeasureSpace(s, false)
	require.GreaterOrEqual(t, room.Free, room.Newest+room.Margin+3*room.Segment)
	require.NoError(t, file.Close())
}
