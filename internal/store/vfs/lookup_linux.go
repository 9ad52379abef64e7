//go:build amd64 || arm64

package vfs

import (
	"runtime"
	"sync"
	"syscall"
	"unsafe"
)

// quickLookup confirms the name of a file with one call of statx, and allocates nothing. It asks
// for the inode and the size alone. After stat, which also reads the times, Linux gives the next write a
// fine-grained timestamp, so every write would change the inode.
type quickLookup struct {
	mu   sync.Mutex // guards what follows
	name string
	path []byte // name, with a zero at its end
	own  inode  // of the open file; zero if unknown
}

// inode identifies a file on this machine.
type inode struct{ device, number uint64 }

// confirms reports whether name is known to lead to f, with at least size bytes.
func (q *quickLookup) confirms(f *osFile, name string, size int64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.name != name {
		q.name, q.path = name, append([]byte(name), 0)
		_ = f.withDescriptor(func(fd uintptr) error {
			q.own, _ = inodeAt(int(fd), []byte{0})
			return nil
		})
	}
	const workingDirectory = -100 // AT_FDCWD
	named, has := inodeAt(workingDirectory, q.path)
	return q.own != inode{} && named == q.own && has >= size
}

// inodeAt returns the inode and the size of a path, or those of fd if the path is empty. After an error
// they are zero.
func inodeAt(fd int, path []byte) (inode, int64) {
	const (
		emptyPath = 0x1000        // AT_EMPTY_PATH
		wanted    = 0x100 | 0x200 // STATX_INO and STATX_SIZE
	)
	statx := uintptr(332) // package syscall lacks the number
	if runtime.GOARCH == "arm64" {
		statx = 291
	}
	var result struct { // struct statx, of 256 bytes
		mask   uint32
		_      [28]byte
		number uint64
		size   int64
		_      [88]byte
		device uint64 // major and minor
		_      [112]byte
	}
	_, _, errno := syscall.Syscall6(statx, uintptr(fd), uintptr(unsafe.Pointer(&path[0])), emptyPath, wanted, uintptr(unsafe.Pointer(&result)), 0)
	if errno != 0 || result.mask&wanted != wanted {
		return inode{}, 0
	}
	return inode{result.device, result.number}, result.size
}
