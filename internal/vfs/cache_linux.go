//go:build amd64 || arm64

package vfs

import "syscall"

// dropCache asks the system to forget the whole pages among the first length bytes. It is advice,
// so a failure does not matter. Other architectures pass the arguments differently.
func (f *osFile) dropCache(length int64) {
	const dontNeed = 4 // POSIX_FADV_DONTNEED
	_ = f.withDescriptor(func(fd uintptr) error {
		_, _, _ = syscall.Syscall6(syscall.SYS_FADVISE64, fd, 0, uintptr(length), dontNeed, 0, 0)
		return nil
	})
}

// startWriting has the system begin to write all changed pages. Without the flags for waiting it leaves
// errors to the next sync.
func (f *osFile) startWriting() {
	const write = 2 // SYNC_FILE_RANGE_WRITE
	_ = f.withDescriptor(func(fd uintptr) error { return syscall.SyncFileRange(int(fd), 0, 0, write) })
}
