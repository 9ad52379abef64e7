package store

import (
	"bytes"
	"io"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
)

// allPieces reads a staged state to its end, or to the first error.
func allPieces(staged *StagedState, size int) (state []byte, count int, err error) {
	for isLast := false; !isLast && err == nil; count++ {
		var piece []byte
		piece, isLast, err = staged.NextPiece(size)
		state = append(state, piece...)
	}
	return state, count, err
}

func TestFailedStagingLeavesNoFile(t *testing.T) {
	disk := vfs.NewMemory()
	s := openSnapshots(t, disk)
	_, err := s.Stage(io.MultiReader(bytes.NewReader(patterned(300<<10)), iotest.ErrReader(io.ErrUnexpectedEOF)))
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	disk.SetCapacity(500)
	_, err = s.Stage(bytes.NewReader(patterned(1000)))
	require.ErrorIs(t, err, vfs.ErrNoSpace)
	require.Empty(t, disk.Files())
}

func TestStagedStateIsRemovedAtTheNextStart(t *testing.T) {
	disk := vfs.NewMemory()
	_, err := openSnapshots(t, disk).Stage(bytes.NewReader(patterned(1000)))
	require.NoError(t, err)
	disk = disk.CrashClone(vfs.CrashKeep, 0)
	require.Len(t, disk.Files(), 1)
	openSnapshots(t, disk)
	require.Empty(t, disk.Files())
}

// The pieces go into the log after the check, so nothing else would notice.
func TestDamageToAStagedStateGivesNoWrongPiece(t *testing.T) {
	state, refused := patterned(100), 0
	for offset, size := int64(0), int64(1); offset < size; offset++ {
		disk := vfs.NewMemory()
		staged, err := openSnapshots(t, disk).Stage(bytes.NewReader(state))
		require.NoError(t, err)
		for name, content := range disk.Files() {
			size = int64(len(content))
			require.NoError(t, disk.Corrupt(name, offset, 1))
		}
		if joined, _, err := allPieces(staged, 40); err != nil {
			refused++
		} else {
			require.Equal(t, state, joined, "at %d", offset)
		}
	}
	require.Greater(t, refused, len(state))
}

func openSnapshots(t *testing.T, disk vfs.FS) *Snapshots {
	s := &Snapshots{FS: disk, Dir: "snapshots"}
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
