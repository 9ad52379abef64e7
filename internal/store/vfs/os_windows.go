package vfs

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"
	"unsafe"
)

const (
	errorSharingViolation = syscall.Errno(32)

	moveReplaceExisting = 0x1
	moveWriteThrough    = 0x8
)

var moveFileEx = syscall.NewLazyDLL("kernel32.dll").NewProc("MoveFileExW")

// openFile lets others rename and remove the file while it is open, as other
// systems do.
func openFile(name string, flag int) (*os.File, error) {
	disposition := uint32(syscall.OPEN_EXISTING)
	if flag&os.O_CREATE != 0 {
		disposition = syscall.CREATE_NEW
	}
	share := uint32(syscall.FILE_SHARE_READ | syscall.FILE_SHARE_WRITE | syscall.FILE_SHARE_DELETE)
	return createFile("open", name, flag, share, disposition)
}

// createFile asks for write access only if flag does, because a read-only file or medium refuses it.
func createFile(op, name string, flag int, share, disposition uint32) (*os.File, error) {
	access := uint32(syscall.GENERIC_READ)
	if flag&os.O_RDWR != 0 {
		access |= syscall.GENERIC_WRITE
	}
	path, err := syscall.UTF16PtrFromString(name)
	if err != nil {
		return nil, &os.PathError{Op: op, Path: name, Err: err}
	}
	handle, err := syscall.CreateFile(path, access, share, nil, disposition, syscall.FILE_ATTRIBUTE_NORMAL, 0)
	if err != nil {
		return nil, &os.PathError{Op: op, Path: name, Err: err}
	}
	return os.NewFile(uintptr(handle), name), nil
}

// retryTimeout bounds the retries on a file that another program has open, such as a virus scanner
// or a backup.
const retryTimeout = 30 * time.Second

// rename returns when the new name is on the disk.
func rename(from, to string) error {
	return retryWhileHeld(func() error { return renameOnce(from, to) })
}

func remove(name string) error {
	return retryWhileHeld(func() error { return os.Remove(name) })
}

func retryWhileHeld(call func() error) error {
	for pause, began := time.Millisecond, time.Now(); ; pause = min(2*pause, time.Second) {
		err := call()
		isHeld := errors.Is(err, errorSharingViolation) || errors.Is(err, syscall.ERROR_ACCESS_DENIED)
		if !isHeld || time.Since(began) > retryTimeout {
			return err
		}
		time.Sleep(pause)
	}
}

func renameOnce(from, to string) error {
	fail := func(err error) error {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
	}
	old, err := syscall.UTF16PtrFromString(from)
	if err != nil {
		return fail(err)
	}
	name, err := syscall.UTF16PtrFromString(to)
	if err != nil {
		return fail(err)
	}
	done, _, err := moveFileEx.Call(uintptr(unsafe.Pointer(old)), uintptr(unsafe.Pointer(name)),
		moveReplaceExisting|moveWriteThrough)
	if done == 0 {
		return fail(err)
	}
	return nil
}

// openDir returns nil, because Windows cannot sync a directory.
func openDir(string) (*os.File, error) { return nil, nil }

// Resolve returns the canonical name of a directory, which need not exist. The name is
// independent of the working directory.
func Resolve(dir string) (string, error) {
	dir, err := filepath.Abs(dir) // cleans the name, as the system does
	return filepath.ToSlash(dir), err
}

// syncDir only checks that the directory exists, because Windows cannot sync one. NTFS journals every
// change of a name. The journal reaches the disk in order, at the latest with the next sync of any file.
func syncDir(dir string) error {
	_, err := os.Stat(dir)
	return err
}

// lock opens the file exclusively, within this process and across processes. Readers share it with each
// other. The system closes it when the process ends.
func lock(name string, flag int) (io.Closer, error) {
	share, disposition := uint32(0), uint32(syscall.OPEN_ALWAYS)
	if flag == os.O_RDONLY {
		share, disposition = syscall.FILE_SHARE_READ, syscall.OPEN_EXISTING
	}
	file, err := createFile("lock", name, flag, share, disposition)
	if failed, ok := err.(*os.PathError); ok && failed.Err == errorSharingViolation {
		failed.Err = ErrLocked
	}
	if err != nil {
		return nil, err
	}
	return file, nil
}
