//go:build !plan9

package vfs

import (
	"os"
	"runtime"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNumbersOfWindowsMeanAFullDiskOnlyThere(t *testing.T) {
	for _, number := range []syscall.Errno{39, 112, 1295} {
		err := &os.PathError{Op: "write", Path: "a", Err: number}
		require.True(t, isNoSpaceOnWindows(err))
		require.Equal(t, runtime.GOOS == "windows", IsNoSpace(err))
	}
}
