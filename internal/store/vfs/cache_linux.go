//go:build amd64 || arm64

package vfs

import "syscall"

// dropCache asks the system to evict the whole pages among the first length bytes. It is advice, so a
// failure does not matter. Other architectures pass the arguments differently.
func (f *osFile) dropCache(length int64) {
	const dontNeed = 4 // POSIX_FADV_DONTNEED
	_ = f.withDescriptor(func(fd uintptr) error {
		_, _, _ = syscall.Syscall6(syscall.SYS_FADVISE64, fd, 0, uintptr(length), dontNeed, 0, 0)
		return nil
	})
}

// startWriting starts the writeback of all dirty pages. It does not wait, so the next sync reports any
// error.
func (f *osFile) startWriting() {
	const write = 2 // SYNC_FILE_RANGE_WRITE
	_ = f.withDescriptor(func(fd uintptr) error { return syscall.SyncFileRange(int(fd), 0, 0, write) })
}
