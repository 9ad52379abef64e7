package snapshot

import (
	"errors"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
)

func writing(state []byte, result error) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(state)
		return errors.Join(err, result)
	}
}

func TestFileOfATrialOutlastsSnapshotsAndCleaning(t *testing.T) {
	disk := vfs.NewMemory()
	s := open(t, disk, smallOptions(1))
	trial, err := s.BeginTrial(writing([]byte("own"), nil))
	require.NoError(t, err)
	require.NoError(t, trial.Close())
	mustTake(t, s, at(10), at(20), at(30))
	s = open(t, disk, smallOptions(2))
	require.Equal(t, []ID{at(30), at(20)}, checkedIDs(t, s))
	trial, err = FindTrial(disk, s.dir)
	require.NoError(t, err)
	own, err := io.ReadAll(io.NewSectionReader(trial, 0, 100))
	require.NoError(t, errors.Join(err, trial.End()))
	require.Equal(t, "own", string(own))

	trial, err = FindTrial(disk, s.dir)
	require.NoError(t, err)
	require.Nil(t, trial)
	require.ElementsMatch(t, namesOf(at(20), at(30)), fileNames(disk))
}

func TestFailedTrialLeavesNoFile(t *testing.T) {
	disk, failure := vfs.NewMemory(), errors.New("failed")
	s := open(t, disk, smallOptions(1))
	_, err := s.BeginTrial(writing([]byte("half"), failure))
	require.ErrorIs(t, err, failure)
	disk.SetCapacity(100)
	_, err = s.BeginTrial(writing(noise(1, 1000), nil))
	require.ErrorIs(t, err, vfs.ErrNoSpace)
	require.Empty(t, disk.Files())
}

// The node applies further commands after any other error, so a later start must not find the file.
func TestFailedTrialSaysIfItsFileMayRemain(t *testing.T) {
	failure, remained := errors.New("failed"), 0
	for _, failures := range []int{1, 100} {
		for first, hasFailed := 1, true; hasFailed; first++ {
			disk, count := vfs.NewMemory(), 0
			s := open(t, disk, smallOptions(1))
			disk.Inject(func(vfs.Op) error {
				if count++; count >= first && count < first+failures {
					return failure
				}
				return nil
			})
			_, err := s.BeginTrial(writing([]byte("own"), nil))
			hasFailed = err != nil
			if errors.Is(err, ErrTrialRemains) {
				require.Greater(t, failures, 1)
				remained++
				continue
			}
			for _, mode := range []vfs.CrashMode{vfs.CrashLose, vfs.CrashKeep, vfs.CrashScatter} {
				found, err := FindTrial(disk.CrashClone(mode, uint64(first)), s.dir)
				require.NoError(t, err)
				require.Equal(t, hasFailed, found == nil, "%v after operation %d", mode, first)
			}
		}
	}
	require.Positive(t, remained)
}
