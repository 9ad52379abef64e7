//go:build amd64 || arm64

package vfs

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNameIsConfirmedWithoutAllocating(t *testing.T) {
	name := t.TempDir() + "/file"
	file, err := OS().Create(name)
	require.NoError(t, err)
	defer file.Close()
	require.NoError(t, file.Truncate(10))
	require.True(t, file.Lost(name, 11))
	lost := false
	require.Zero(t, testing.AllocsPerRun(100, func() { lost = lost || file.Lost(name, 10) }))
	require.False(t, lost)
	require.NoError(t, os.Rename(name, name+"2"))
	require.True(t, file.Lost(name, 10))
	require.False(t, file.Lost(name+"2", 10))
}
