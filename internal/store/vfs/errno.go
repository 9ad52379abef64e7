//go:build !plan9

package vfs

import (
	"errors"
	"runtime"
	"syscall"
)

var errNoSpace, errQuota error = syscall.ENOSPC, syscall.EDQUOT

// IsNoSpace reports whether an operation failed because the volume or a quota has no bytes or no inodes left.
func IsNoSpace(err error) bool {
	return errors.Is(err, errNoSpace) || errors.Is(err, errQuota) || runtime.GOOS == "windows" && isNoSpaceOnWindows(err)
}

// isNoSpaceOnWindows exists because Go invents ENOSPC and EDQUOT there, and no error of the system matches them.
func isNoSpaceOnWindows(err error) bool {
	const (
		handleDiskFull    = syscall.Errno(39)   // ERROR_HANDLE_DISK_FULL
		diskFull          = syscall.Errno(112)  // ERROR_DISK_FULL
		diskQuotaExceeded = syscall.Errno(1295) // ERROR_DISK_QUOTA_EXCEEDED
	)
	return errors.Is(err, handleDiskFull) || errors.Is(err, diskFull) || errors.Is(err, diskQuotaExceeded)
}

// LacksDescriptors reports whether an open failed because the process or the system has too many open
// files.
func LacksDescriptors(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

func isReadOnly(err error) bool {
	const writeProtect = syscall.Errno(19) // ERROR_WRITE_PROTECT
	return errors.Is(err, syscall.EROFS) || runtime.GOOS == "windows" && errors.Is(err, writeProtect)
}
