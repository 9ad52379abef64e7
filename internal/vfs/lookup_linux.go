//go:build amd64 || arm64

package vfs

import (
	"runtime"
	"sync"
	"syscall"
	"unsafe"
)

// quickLookup confirms the name of a file with one call of statx, and allocates nothing. It asks
// for the inode alone. After stat, which also reads the times, Linux gives the next write a
// fine-grained timestamp, so every write would change the inode.
type quickLookup struct {
	mu   sync.Mutex // guards what follows
	name string
	path []byte // name, with a zero at its end
	own  inode  // of the open file; zero if the system does not tell
}

// inode identifies a file on this machine.
type inode struct{ device, number uint64 }

// finds reports whether name is known to lead to f.
func (q *quickLookup) finds(f *osFile, name string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.name != name {
		q.name, q.path = name, append([]byte(name), 0)
		_ = f.withDescriptor(func(fd uintptr) error {
			q.own = inodeAt(int(fd), []byte{0})
			return nil
		})
	}
	const workingDirectory = -100 // AT_FDCWD
	return q.own != inode{} && inodeAt(workingDirectory, q.path) == q.own
}

// inodeAt returns the inode of a path, or that of fd if the path is empty. After an error it is zero.
func inodeAt(fd int, path []byte) inode {
	const (
		emptyPath = 0x1000 // AT_EMPTY_PATH
		wantInode = 0x100  // STATX_INO
	)
	statx := uintptr(332) // package syscall lacks the number
	if runtime.GOARCH == "arm64" {
		statx = 291
	}
	var result struct { // struct statx, of 256 bytes
		mask   uint32
		_      [28]byte
		number uint64
		_      [96]byte
		device uint64 // major and minor
		_      [112]byte
	}
	_, _, errno := syscall.Syscall6(statx, uintptr(fd), uintptr(unsafe.Pointer(&path[0])), emptyPath, wantInode, uintptr(unsafe.Pointer(&result)), 0)
	if errno != 0 || result.mask&wantInode == 0 {
		return inode{}
	}
	return inode{result.device, result.number}
}
