package snapshot

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// optionsFor returns options for another cluster.
func optionsFor(fingerprint [16]byte) Options {
	options := smallOptions(9)
	options.Fingerprint = fingerprint
	return options
}

// Any damage to the snapshot prevents the copy.
func TestDamageIsNotCopied(t *testing.T) {
	f := newRemoteFile(t, at(30), 1)
	for offset := range f.bytes {
		if !testenv.Full() && offset%7 > 0 {
			continue
		}
		disk := diskWith(t, f.ID, f.bytes)
		s := open(t, disk, smallOptions(1))
		require.NoError(t, disk.Corrupt(dir+"/"+fileName(f.ID), int64(offset), 4))
		files := disk.Files()
		require.Error(t, s.CopyFor([16]byte{7}, f.ID), "offset %d", offset)
		require.Equal(t, files, disk.Files())
	}
}

// TestCopyIsAtomic cuts the power at each operation of CopyFor. The copy is complete or absent.
func TestCopyIsAtomic(t *testing.T) {
	other := [16]byte{7}
	original := vfs.NewMemory()
	mustTake(t, open(t, original, smallOptions(1)), at(30))
	made, seeds := 0, testenv.Size(2, 8)
	for _, mode := range []vfs.CrashMode{vfs.CrashLose, vfs.CrashKeep, vfs.CrashTear, vfs.CrashScatter} {
		for seed := range uint64(seeds) {
			for operation := 1; ; operation++ {
				disk := original.CrashClone(vfs.CrashKeep, 0)
				s := open(t, disk, smallOptions(2))
				disk.FailAfter(disk.Operations() + operation)
				err := s.CopyFor(other, at(30))
				left := disk.CrashClone(mode, seed)
				require.NoError(t, check(open(t, left.CrashClone(vfs.CrashKeep, 0), smallOptions(1)), at(30)))
				switch moved := open(t, left, optionsFor(other)); {
				case err == nil || moved.List()[0].Err == nil:
					made++
					require.NoError(t, check(moved, at(30)))
				default:
					require.ErrorContains(t, moved.List()[0].Err, "it belongs to another cluster")
				}
				if err == nil {
					break
				}
			}
		}
	}
	require.Greater(t, made, 4*seeds)
}
