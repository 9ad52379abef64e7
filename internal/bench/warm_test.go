package main

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// A page that was freed reads as zeros.
func TestWarmMemoryKeepsOnePageOfEachStride(t *testing.T) {
	memory, err := warmMemory(8*warmStride + 1)
	require.NoError(t, err)
	require.Len(t, memory, 8*warmStride)
	require.Equal(t, 8, bytes.Count(memory, []byte{1}))
	for at := 0; at < len(memory); at += warmStride {
		require.EqualValues(t, 1, memory[at])
	}
	require.NoError(t, unix.Munmap(memory))
}
