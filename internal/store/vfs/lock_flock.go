//go:build darwin || dragonfly || freebsd || illumos || linux || netbsd || openbsd

package vfs

import (
	"errors"
	"io"
	"os"
	"syscall"
)

// flock is a locked file. The lock belongs to the open file, not to the process, so it also
// excludes a second open in the same process. The system releases it however the process
// ends.
type flock struct{ *os.File }

// lock locks a file, and creates it unless flag says otherwise. Readers share the lock, because NFS
// allows no exclusive lock on a file that is not open for writing.
func lock(name string, flag int) (io.Closer, error) {
	file, err := openFile(name, flag)
	if err != nil {
		return nil, err
	}
	if flag&os.O_CREATE != 0 { // whoever can open it can keep the node from starting
		setAccess(file, true)
	}
	how := syscall.LOCK_EX
	if flag == os.O_RDONLY {
		how = syscall.LOCK_SH
	}
	err = retryOnEINTR(func() error {
		return syscall.Flock(int(file.Fd()), how|syscall.LOCK_NB)
	})
	if err == nil && newOSFile(file).Lost(name, 0) { // its last holder has removed it since it was opened
		err = ErrLocked
	}
	if err == nil {
		return flock{file}, nil
	}
	if err == syscall.EWOULDBLOCK {
		err = ErrLocked
	}
	return nil, errors.Join(&os.PathError{Op: "lock", Path: name, Err: err}, file.Close())
}

// Close unlocks before it closes. A child process shares the open file between fork and exec,
// and would keep the lock until then.
func (f flock) Close() error {
	conn, err := f.SyscallConn()
	if err == nil {
		err = conn.Control(func(fd uintptr) { _ = syscall.Flock(int(fd), syscall.LOCK_UN) })
	}
	if err != nil {
		return &os.PathError{Op: "unlock", Path: f.Name(), Err: os.ErrClosed}
	}
	return f.File.Close()
}
