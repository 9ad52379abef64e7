package vfs

import (
	"io/fs"
	"slices"
	"syscall"
	"unsafe"
)

const (
	// maxVector is how many pieces Linux takes in one call.
	maxVector = 1024

	// maxWrite bounds the bytes of one call, far below what any Linux refuses.
	maxWrite = 1 << 30
)

func (f *osFile) writeVector(pieces [][]byte, skip int, offset int64) (int, error) {
	vector, size := slices.Grow(make([]syscall.Iovec, 0, 32), min(len(pieces), maxVector)), 0 // on the stack, unless there are more
	for _, piece := range pieces {
		piece, skip = piece[skip:], 0
		if len(vector) == maxVector || size == maxWrite {
			break
		}
		piece = piece[:min(len(piece), maxWrite-size)]
		if len(piece) > 0 {
			next := syscall.Iovec{Base: &piece[0]}
			next.SetLen(len(piece))
			vector = append(vector, next)
			size += len(piece)
		}
	}
	var n int
	err := f.withDescriptor(func(fd uintptr) error {
		// The offset goes in two words. Where a word holds all of it, the
		// system shifts the other one out.
		written, _, errno := syscall.Syscall6(syscall.SYS_PWRITEV, fd,
			uintptr(unsafe.Pointer(unsafe.SliceData(vector))), uintptr(len(vector)),
			uintptr(offset), uintptr(uint64(offset)>>32), 0)
		if errno != 0 {
			return errno
		}
		n = int(written)
		return nil
	})
	return n, err
}

func (f *osFile) syncContent() error {
	return f.withDescriptor(func(fd uintptr) error {
		return retryOnEINTR(func() error { return syscall.Fdatasync(int(fd)) })
	})
}

// allocate names only the new part, because XFS wants free space for the whole range, even where it is allocated.
func (f *osFile) allocate(from, to int64) error {
	return f.withDescriptor(func(fd uintptr) error {
		return retryOnEINTR(func() error { return syscall.Fallocate(int(fd), 0, from, to-from) })
	})
}

// withDescriptor calls call with the file's descriptor. The file cannot be closed meanwhile, so the number
// is not reused.
func (f *osFile) withDescriptor(call func(fd uintptr) error) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	if conn.Control(func(fd uintptr) { failed = call(fd) }) != nil {
		return fs.ErrClosed // the only reason for Control to fail
	}
	return failed
}
