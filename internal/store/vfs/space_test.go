package vfs

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSpaceOfTheSystem(t *testing.T) {
	dir := t.TempDir()
	space := OS().Space(dir)
	require.True(t, space.IsKnown())
	require.Positive(t, space.Free)
	require.LessOrEqual(t, space.Free, space.Total)
	require.Zero(t, OS().Space(filepath.Join(dir, "missing")))
}

func TestFilesLeaveTheMarginFree(t *testing.T) {
	for name, grow := range map[string]func(File, int64) error{
		"WriteAt": func(f File, size int64) error {
			_, err := f.WriteAt([]byte{1}, size-1)
			return err
		},
		"WritevAt": func(f File, size int64) error {
			_, err := f.WritevAt([][]byte{{1}, {2}}, size-2)
			return err
		},
		"Allocate": File.Allocate,
		"Truncate": File.Truncate,
	} {
		t.Run(name, func(t *testing.T) {
			disk := NewMemory()
			disk.SetCapacity(100)
			bounded := LeavingFree(disk, ".", func(total int64) int64 { return total / 5 })
			file, err := bounded.Create("a")
			require.NoError(t, err)
			require.NoError(t, grow(file, 80))
			var noRoom *NoSpaceError
			require.ErrorAs(t, grow(file, 81), &noRoom)
			require.Equal(t, &NoSpaceError{Size: 81, Free: 20}, noRoom)
			require.ErrorIs(t, noRoom, ErrNoSpace)
			_, err = bounded.Create("b")
			require.ErrorAs(t, err, &noRoom)

			disk.SetCapacity(80)
			require.NoError(t, grow(file, 80), "it has that space")
			disk.SetCapacity(0)
			require.NoError(t, grow(file, 1000), "a volume of unknown size has no margin")
		})
	}
}
