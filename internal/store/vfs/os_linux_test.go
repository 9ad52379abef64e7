package vfs

import (
	"errors"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// XFS refuses a range that exceeds the free space, even if most of it is allocated. A hole shows which range was asked for.
func TestAllocateAsksOnlyForTheGrowth(t *testing.T) {
	name := t.TempDir() + "/file"
	file, err := OS().Create(name)
	require.NoError(t, err)
	defer file.Close()
	require.NoError(t, file.Truncate(4<<20))
	if err = file.Allocate(5 << 20); errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	}
	require.NoError(t, err)
	var stat syscall.Stat_t
	require.NoError(t, syscall.Stat(name, &stat))
	require.EqualValues(t, 5<<20, stat.Size)
	require.Less(t, int64(stat.Blocks)*512, int64(2<<20))
}
