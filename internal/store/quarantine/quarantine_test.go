package quarantine

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
)

var data = []string{"0000000000000001.wal", "0000000000000002.wal", "begun", "snapshots/one.snap"}

func newDataDir(t *testing.T) *vfs.Memory {
	disk := vfs.NewMemory()
	require.NoError(t, disk.MkdirAll("d/snapshots"))
	require.NoError(t, disk.MkdirAll("d/damaged"))
	for _, name := range append([]string{"application.db", "damaged/earlier.wal"}, data...) {
		require.NoError(t, disk.Put("d/"+name, []byte(name)))
	}
	return disk
}

// After a crash at any operation, either no file has moved, or all have and there is a ticket.
func TestMoveIsAllOrNothing(t *testing.T) {
	outcomes := map[string]int{}
	for operations, ended := 0, false; !ended; operations++ {
		disk := newDataDir(t)
		disk.FailAfter(disk.Operations() + operations)
		ended = Move(disk, "d", []byte("ticket"), "corrupt", nil) == nil && operations > 0
		for seed := range uint64(40) {
			after := disk.CrashClone(vfs.CrashMode(seed%5), seed)
			ticket, err := Resume(after, "d", nil)
			require.NoError(t, err)
			files, at, notAt := after.CrashClone(vfs.CrashLose, 0).Files(), "d/", "d/damaged/"
			if ticket != nil || ended {
				require.Equal(t, "ticket", string(ticket))
				require.NotContains(t, files, "d/damaged/earlier.wal")
				at, notAt = notAt, at
			}
			for _, name := range data {
				require.Equal(t, name, string(files[at+name]), "after %d operations, seed %d", operations, seed)
				require.NotContains(t, files, notAt+name)
			}
			require.Contains(t, files, "d/application.db")
			outcomes[at]++
		}
	}
	require.Len(t, outcomes, 2)
}

// The next move would delete them among the damaged files.
func TestRetainedEntriesStay(t *testing.T) {
	const name = "d/snapshots/0000000000000005-0000000000000009.retained"
	disk := newDataDir(t)
	require.NoError(t, disk.Put(name, []byte("entries")))
	require.NoError(t, Move(disk, "d", []byte("ticket"), "corrupt", nil))
	require.Contains(t, disk.Files(), name)
}

func TestTicketIsCheckedAndRemoved(t *testing.T) {
	disk := newDataDir(t)
	require.NoError(t, Move(disk, "d", []byte("ticket"), "corrupt", nil))
	require.Equal(t, "corrupt\n", string(disk.Files()["d/damaged/REASON"]))
	require.NoError(t, disk.Corrupt("d/repair", 2, 1))
	_, err := Resume(disk, "d", nil)
	require.ErrorAs(t, err, new(*vfs.CorruptError))
	require.NoError(t, Finish(disk, "d"))
	ticket, err := Resume(disk.CrashClone(vfs.CrashLose, 0), "d", nil)
	require.NoError(t, err)
	require.Nil(t, ticket)
}

func TestMoveAcrossMountsIsRefusedBeforeItBegins(t *testing.T) {
	crossDevice := errors.New("invalid cross-device link")
	for _, mount := range []string{"d/snapshots/", "d/damaged/"} {
		disk := newDataDir(t)
		before := disk.Files()
		disk.Inject(func(op vfs.Op) error {
			if op.Kind == vfs.OpRename && strings.HasPrefix(op.Name, mount) != strings.HasPrefix(op.To, mount) {
				return crossDevice
			}
			return nil
		})
		err := Move(disk, "d", []byte("ticket"), "corrupt", nil)
		require.ErrorIs(t, err, crossDevice)
		require.ErrorContains(t, err, "one mount")
		require.Equal(t, before, disk.Files())
	}
}
