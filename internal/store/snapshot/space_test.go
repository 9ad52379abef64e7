package snapshot

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
)

func TestDropOlderRemovesNothingForADamagedSnapshot(t *testing.T) {
	disk := vfs.NewMemory()
	s := open(t, disk, smallOptions(1))
	mustTake(t, s, at(10), at(20))
	require.NoError(t, disk.Corrupt(dir+"/"+fileName(at(20)), s.List()[0].Size/2, 1))
	var corrupt *vfs.CorruptError
	require.ErrorAs(t, s.DropOlder(t.Context(), at(20)), &corrupt)
	require.NoError(t, check(s, at(10)))
	require.Equal(t, Usage{Newest: s.List()[1].Size}, s.Usage(func() {}), "nothing can be dropped")
}

// withStream returns a store that has received a stream of several times SyncBytes.
func withStream(t *testing.T) (*vfs.Memory, *Store, Info) {
	disk := vfs.NewMemory()
	options := smallOptions(1)
	options.SyncBytes = 50
	s, remote := open(t, disk, options), newRemoteFile(t, at(10), 1)
	r, err := s.Receive(Info{ID: remote.ID, Identity: remote.Identity})
	require.NoError(t, err)
	require.NoError(t, r.SetSize(remote.Size))
	require.NoError(t, remote.sendUpTo(r, remote.Size, 100))
	info, err := r.Commit()
	require.NoError(t, err)
	return disk, s, info
}

func TestCrashLeavesNoCutStream(t *testing.T) {
	for operations, hasCrashed := 0, true; hasCrashed; operations++ {
		disk, s, _ := withStream(t)
		disk.FailAfter(disk.Operations() + operations)
		_ = s.RemoveOlder(t.Context(), at(11))
		hasCrashed = disk.Crashed()
		after := disk.CrashClone(vfs.CrashLose, 0)
		left := checkedIDs(t, open(t, after, smallOptions(1)))
		require.Equal(t, namesOf(left...), fileNames(after))
	}
}

func TestRemovedStreamStaysReadable(t *testing.T) {
	disk, s, info := withStream(t)
	r, err := s.Open(info.ID)
	require.NoError(t, err)
	require.NoError(t, s.RemoveOlder(t.Context(), at(11)))
	require.Empty(t, fileNames(disk))
	_, err = io.Copy(io.Discard, r)
	require.NoError(t, err)
	require.NoError(t, r.Close())
}
