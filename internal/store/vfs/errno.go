//go:build !plan9

package vfs

import (
	"errors"
	"runtime"
	"syscall"
)

var errNoSpace error = syscall.ENOSPC

// LacksDescriptors reports whether an open failed because the process or the system has too many open
// files.
func LacksDescriptors(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

func isReadOnly(err error) bool {
	const writeProtect = syscall.Errno(19) // ERROR_WRITE_PROTECT
	return errors.Is(err, syscall.EROFS) || runtime.GOOS == "windows" && errors.Is(err, writeProtect)
}
