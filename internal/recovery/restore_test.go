package recovery

import (
	"bytes"
	"errors"
	"io"
	iofs "io/fs"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/backup"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
	"github.com/raft/raft/internal/test/testenv"
)

const restoredDir = "volume/data"

// backupOf returns a backup of entry 7.
func backupOf(t *testing.T, state string) io.Reader {
	var b bytes.Buffer
	w, err := backup.NewWriter(&b, proto.BackupMetadata{Index: 7, Term: 2}.Marshal())
	require.NoError(t, err)
	_, err = io.WriteString(w, state)
	require.NoError(t, errors.Join(err, w.Close()))
	return &b
}

func restoreOn(t *testing.T, disk vfs.FS, id proto.NodeID) error {
	return RestoreDir(disk, backupOf(t, "state"), restoredDir, proto.Member{ID: id, Address: "host:1"}, rand.Uint64)
}

func requireRestored(t *testing.T, disk *vfs.Memory, id proto.NodeID) {
	t.Helper()
	s, err := InspectDir(disk.CrashClone(vfs.CrashLose, 0), restoredDir, verifySnapshots)
	require.NoError(t, err)
	require.Equal(t, id, s.ID)
	require.Equal(t, 7+proto.GapIndexes, s.SnapshotIndex)
}

// restoreTargets returns disks on which a restore may begin.
func restoreTargets(t *testing.T) map[string]*vfs.Memory {
	volume, unfinished := vfs.NewMemory(), vfs.NewMemory()
	require.NoError(t, volume.MkdirAll(restoredDir+"/lost+found"))
	require.NoError(t, restoreOn(t, unfinished, "earlier"))
	require.NoError(t, unfinished.Put(restoredDir+"/"+wal.UnfinishedName, nil))
	return map[string]*vfs.Memory{"missing": vfs.NewMemory(), "volume": volume, "unfinished": unfinished}
}

// After a crash at any operation the directory is untouched, refused or complete.
func TestCrashedRestoreIsRefusedAndRepeated(t *testing.T) {
	for name, target := range restoreTargets(t) {
		refused := 0
		for operation, ended := 1, false; !ended; operation++ {
			disk := target.CrashClone(vfs.CrashLose, 0)
			disk.FailAfter(operation)
			ended = restoreOn(t, disk, "a") == nil
			for seed := range uint64(10) {
				if (int(seed)+operation)%testenv.Size(4, 1) != 0 {
					continue
				}
				after := disk.CrashClone(vfs.CrashMode(seed%5), seed)
				_, err := InspectDir(after, restoredDir)
				switch {
				case err == nil || ended:
					require.ErrorIs(t, restoreOn(t, after, "b"), iofs.ErrExist)
					require.NoError(t, after.SyncDir(restoredDir)) // as a start does
					requireRestored(t, after, "a")
					continue
				case len(after.Files()) > 0 || name == "unfinished":
					_, err := store.OpenDiskStorage(after, restoredDir, wal.Options{})
					require.ErrorIs(t, err, wal.ErrUnfinished, "%s, operation %d, seed %d", name, operation, seed)
					refused++
				}
				require.NoError(t, restoreOn(t, after, "b"))
				requireRestored(t, after, "b")
			}
		}
		require.Positive(t, refused)
	}
}

func TestRestoreIsUndoneAfterADiskError(t *testing.T) {
	for name, target := range restoreTargets(t) {
		before, missing := target.ListAll(restoredDir)
		for operation := 1; ; operation++ {
			disk := target.CrashClone(vfs.CrashLose, 0)
			disk.Inject(func(op vfs.Op) error {
				if op.Number == operation {
					return vfs.ErrIO
				}
				return nil
			})
			err := restoreOn(t, disk, "a")
			if disk.Operations() < operation {
				require.NoError(t, err)
				break
			}
			require.ErrorIs(t, err, vfs.ErrIO)
			after, err := disk.ListAll(restoredDir)
			require.Equal(t, missing, err)
			if name == "unfinished" {
				require.Contains(t, after, wal.UnfinishedName, "operation %d", operation)
			} else {
				require.Equal(t, before, after, "%s, operation %d", name, operation)
			}
		}
	}
}

// The second restore runs before each operation of the first in turn.
func TestOneOfTwoRestoresWins(t *testing.T) {
	for at := 1; ; at++ {
		disk, seen := vfs.NewMemory(), 0
		var second error
		disk.Inject(func(vfs.Op) error {
			if seen++; seen == at {
				second = restoreOn(t, disk, "b")
			}
			return nil
		})
		switch first := restoreOn(t, disk, "a"); {
		case seen < at:
			return
		case first == nil:
			require.Error(t, second)
			requireRestored(t, disk, "a")
		default:
			require.NoError(t, second)
			requireRestored(t, disk, "b")
		}
	}
}
