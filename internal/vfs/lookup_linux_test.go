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
	lost := false
	require.Zero(t, testing.AllocsPerRun(100, func() { lost = lost || file.Lost(name) }))
	require.False(t, lost)
	require.NoError(t, os.Rename(name, name+"2"))
	require.True(t, file.Lost(name))
	require.False(t, file.Lost(name+"2"))
}
