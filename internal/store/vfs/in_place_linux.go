//go:build amd64 || arm64

package vfs

import (
	"syscall"
	"unsafe"
)

// writeInPlace turns copy on write off for a file on Btrfs. Other architectures number the requests differently.
func (f *osFile) writeInPlace() {
	const (
		btrfs              = 0x9123683e             // BTRFS_SUPER_MAGIC
		getFlags, setFlags = 0x80086601, 0x40086602 // FS_IOC_GETFLAGS, FS_IOC_SETFLAGS
		noCopy             = 0x00800000             // FS_NOCOW_FL
	)
	_ = f.withDescriptor(func(fd uintptr) error {
		var s syscall.Statfs_t
		if err := syscall.Fstatfs(int(fd), &s); err != nil || s.Type != btrfs {
			return err
		}
		var flags int32
		if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, fd, getFlags, uintptr(unsafe.Pointer(&flags))); errno != 0 {
			return errno
		}
		flags |= noCopy
		_, _, _ = syscall.Syscall(syscall.SYS_IOCTL, fd, setFlags, uintptr(unsafe.Pointer(&flags)))
		return nil
	})
}
