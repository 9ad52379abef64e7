package store

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/snapshot"
	"github.com/raft/raft/internal/store/vfs"
)

const trialDir = "snapshots"

func openSnapshots(t *testing.T, disk vfs.FS) *Snapshots {
	s := &Snapshots{FS: disk, Dir: trialDir}
	require.NoError(t, s.Open([16]byte{1}))
	require.NoError(t, s.Clean())
	return s
}

// patterned returns bytes whose period divides no size of a piece or a sector.
func patterned(size int) []byte {
	state := make([]byte, size)
	for i := range state {
		state[i] = byte(i % 251)
	}
	return state
}

// undone returns the state in the file of a trial, or nil if there is none, and ends the trial.
func undone(t *testing.T, disk vfs.FS) ([]byte, error) {
	trial, err := snapshot.FindTrial(disk, trialDir)
	if trial == nil {
		return nil, err
	}
	state, size, err := StateBefore(trial)
	if err != nil {
		return nil, errors.Join(err, trial.Close())
	}
	found, err := io.ReadAll(state)
	require.NoError(t, err)
	require.EqualValues(t, size, len(found))
	return found, trial.End()
}

func beginTrial(t *testing.T, disk vfs.FS, own []byte) {
	trial, err := openSnapshots(t, disk).BeginTrial(t.Context(), StateView(own))
	require.NoError(t, err)
	require.NoError(t, trial.Close())
}

// The file is whole or absent. Once it has ended, or a start has not found it, commands are applied and it must not
// come back.
func TestTrialWithACrashAtEveryOperation(t *testing.T) {
	own := patterned(3000)
	for crashAt, hasCrashed := 1, true; hasCrashed; crashAt++ {
		disk := vfs.NewMemory()
		s := openSnapshots(t, disk)
		disk.FailAfter(disk.Operations() + crashAt)
		trial, err := s.BeginTrial(t.Context(), StateView(own))
		isOver := err == nil && trial.End() == nil
		hasCrashed = disk.Crashed()
		require.Equal(t, hasCrashed, !isOver)
		for _, mode := range []vfs.CrashMode{vfs.CrashLose, vfs.CrashKeep, vfs.CrashTear, vfs.CrashScatter, vfs.CrashKill} {
			for seed := range uint64(8) {
				after := disk.CrashClone(mode, seed)
				reopened := &Snapshots{FS: after, Dir: trialDir}
				require.NoError(t, reopened.Open([16]byte{1}))
				found, err := undone(t, after)
				require.NoError(t, err, "%v at %d", mode, crashAt)
				require.True(t, found == nil || bytes.Equal(found, own) && !isOver, "%v at %d", mode, crashAt)
				require.NoError(t, reopened.Clean())
				require.Empty(t, after.Files())

				found, err = undone(t, after.CrashClone(vfs.CrashLose, 0)) // commands were applied meanwhile
				require.NoError(t, err)
				require.Nil(t, found, "%v at %d, and then a loss of power", mode, crashAt)
			}
		}
	}
}

func TestBegunTrialIsDurable(t *testing.T) {
	for _, own := range [][]byte{{}, patterned(600 << 10)} {
		disk := vfs.NewMemory()
		beginTrial(t, disk, own)
		found, err := undone(t, disk.CrashClone(vfs.CrashLose, 0))
		require.NoError(t, err)
		require.Equal(t, own, found)
	}
}

func TestDamagedTrialReachesNoStateMachine(t *testing.T) {
	disk := vfs.NewMemory()
	beginTrial(t, disk, patterned(100))
	require.Len(t, disk.Files(), 1)
	for name, content := range disk.Files() {
		for offset := range int64(len(content)) {
			flipped, cut := disk.CrashClone(vfs.CrashKeep, 0), disk.CrashClone(vfs.CrashKeep, 0)
			require.NoError(t, errors.Join(flipped.Corrupt(name, offset, 1), cut.Cut(name, offset)))
			for _, damaged := range []*vfs.Memory{flipped, cut} {
				found, err := undone(t, damaged)
				require.Error(t, err, "at %d", offset)
				require.Nil(t, found)
				require.Contains(t, damaged.Files(), name)
			}
		}
	}
}
