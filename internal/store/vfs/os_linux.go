package vfs

import (
	"errors"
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

// fileCall holds the arguments and results of a write or a sync. A file keeps one for its next call,
// because with Go 1.25 each use of withDescriptor allocates.
type fileCall struct {
	conn        syscall.RawConn
	write, sync func(fd uintptr)

	vector  []syscall.Iovec
	offset  int64
	written int
	err     error
}

// takeCall returns a call that no other goroutine has.
func (f *osFile) takeCall() (*fileCall, error) {
	if c := f.spare.Swap(nil); c != nil {
		return c, nil
	}
	conn, err := f.SyscallConn()
	if err != nil {
		return nil, err
	}
	c := &fileCall{conn: conn}
	c.write, c.sync = c.pwritev, c.fdatasync
	return c, nil
}

// run calls c.write or c.sync, while the file cannot be closed.
func (c *fileCall) run(call func(fd uintptr)) (written int, err error) {
	c.written, c.err = 0, nil
	if c.conn.Control(call) != nil {
		return 0, fs.ErrClosed
	}
	return c.written, c.err
}

func (c *fileCall) pwritev(fd uintptr) {
	// The offset goes in two words. Where a word holds all of it, the
	// system shifts the other one out.
	written, _, errno := syscall.Syscall6(syscall.SYS_PWRITEV, fd,
		uintptr(unsafe.Pointer(unsafe.SliceData(c.vector))), uintptr(len(c.vector)),
		uintptr(c.offset), uintptr(uint64(c.offset)>>32), 0)
	if errno != 0 {
		c.err = errno
		return
	}
	c.written = int(written)
}

func (c *fileCall) fdatasync(fd uintptr) {
	c.err = retryOnEINTR(func() error { return syscall.Fdatasync(int(fd)) })
}

func (f *osFile) writeVector(pieces [][]byte, skip int, offset int64) (int, error) {
	c, err := f.takeCall()
	if err != nil {
		return 0, err
	}
	defer f.spare.Store(c)
	vector, size := slices.Grow(c.vector[:0], min(len(pieces), maxVector)), 0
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
	defer clear(vector) // the file must not keep the pieces alive
	c.vector, c.offset = vector, offset
	return c.run(c.write)
}

func (f *osFile) syncContent() error {
	c, err := f.takeCall()
	if err != nil {
		return err
	}
	defer f.spare.Store(c)
	_, err = c.run(c.sync)
	return err
}

func (f *osFile) allocate(size int64) error {
	err := f.withDescriptor(func(fd uintptr) error {
		return retryOnEINTR(func() error { return syscall.Fallocate(int(fd), 0, 0, size) })
	})
	if errors.Is(err, syscall.EOPNOTSUPP) || errors.Is(err, syscall.ENOSYS) {
		return f.grow(size)
	}
	return err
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
