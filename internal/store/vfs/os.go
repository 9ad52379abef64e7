package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
)

// LockName is the file inside a directory that Lock holds. Only [RemoveLock] removes it.
const LockName = "LOCK"

// The modes with which everything is created. access_unix.go has the rule by which a group gets access too.
const (
	privateDir  = 0o700
	privateFile = 0o600
)

// OS returns the file system of this machine. Its errors are *os.PathError or,
// for Rename, *os.LinkError.
//
// Systems differ. Linux syncs content with fdatasync, reserves space with fallocate and writes pieces with
// pwritev. macOS syncs with F_FULLFSYNC, because its fsync leaves the bytes in the cache of the disk.
// Windows cannot sync a directory. It journals names, and Rename waits until the new name is on the disk.
// On a system without a lock that ends with its process, Lock returns errors.ErrUnsupported.
func OS() FS { return &osFS{} }

// OSForReading is like [OS], for a caller that only reads. It opens files read-only if the process may not
// write to them, or if they are on read-only media.
func OSForReading() FS { return &osFS{forReading: true} }

type osFS struct {
	forReading bool

	mu     sync.Mutex          // guards locked
	locked map[string]*os.File // directories, open as long as they are locked
}

// tolerates reports whether an error is no obstacle to reading.
func (f *osFS) tolerates(err error) bool {
	return f.forReading && (errors.Is(err, fs.ErrPermission) || isReadOnly(err))
}

// MkdirAll works from the top down, and syncs each level before it creates the next. If a process ends
// meanwhile, only the last directory that it created can lack a durable name. The next call finds that one
// first.
func (f *osFS) MkdirAll(dir string) error {
	dir = filepath.Clean(filepath.FromSlash(dir))
	info, err := os.Stat(dir)
	switch {
	case err == nil && !info.IsDir():
		return &os.PathError{Op: "mkdir", Path: dir, Err: syscall.ENOTDIR}
	case err == nil:
		return syncExistingDir(dir)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	parent := filepath.Dir(dir)
	if parent == dir {
		return err
	}
	if err := f.MkdirAll(parent); err != nil {
		return err
	}
	if err := syncDir(parent); err != nil {
		return err // fail before creating a directory whose name cannot be made durable
	}
	if err := makeDir(dir); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return syncDir(parent)
}

// syncExistingDir makes the name of an existing directory durable. It skips a parent
// that this process cannot read or that cannot be synced, because no unfinished
// MkdirAll can have worked there.
func syncExistingDir(dir string) error { return UnlessUnwritable(syncDir(filepath.Dir(dir))) }

// UnlessUnwritable returns the error of a sync, or nil if it says only that the process or the medium cannot write.
func UnlessUnwritable(err error) error {
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EINVAL) || isReadOnly(err) {
		return nil
	}
	return err
}

func (f *osFS) Create(name string) (File, error) {
	return f.open(name, os.O_RDWR|os.O_CREATE|os.O_EXCL)
}

func (f *osFS) Open(name string) (File, error) {
	file, err := f.open(name, os.O_RDWR)
	if f.tolerates(err) {
		return f.open(name, os.O_RDONLY)
	}
	return file, err
}

func (f *osFS) open(name string, flag int) (File, error) {
	file, err := openFile(filepath.FromSlash(name), flag)
	if err != nil {
		return nil, err
	}
	if isNew := flag&os.O_CREATE != 0; isNew || !f.forReading {
		setAccess(file, isNew)
	}
	return newOSFile(file), nil
}

func (f *osFS) Rename(from, to string) error {
	return rename(filepath.FromSlash(from), filepath.FromSlash(to))
}

func (f *osFS) Remove(name string) error {
	return remove(filepath.FromSlash(name))
}

func (f *osFS) RemoveDir(dir string) error {
	dir = filepath.FromSlash(dir)
	if info, err := os.Lstat(dir); err == nil && !info.IsDir() {
		return &os.PathError{Op: "rmdir", Path: dir, Err: syscall.ENOTDIR}
	}
	return remove(dir)
}

func (f *osFS) List(dir string) ([]string, error) { return listOS(dir, false) }

func (f *osFS) ListAll(dir string) ([]string, error) { return listOS(dir, true) }

func listOS(dir string, all bool) ([]string, error) {
	entries, err := os.ReadDir(filepath.FromSlash(dir))
	if err != nil {
		return nil, err
	}
	names := make([]string, 0, len(entries))
	for _, entry := range entries {
		if all || !entry.IsDir() && entry.Name() != LockName {
			names = append(names, entry.Name())
		}
	}
	return names, nil
}

// SyncDir needs no new descriptor for a locked directory, so that a log can switch files while the process
// has none left.
func (f *osFS) SyncDir(dir string) error {
	f.mu.Lock()
	file := f.locked[dir]
	f.mu.Unlock()
	err := error(nil)
	if file != nil {
		err = file.Sync()
	} else {
		err = syncDir(filepath.FromSlash(dir))
	}
	if f.tolerates(err) {
		return nil
	}
	return err
}

func (f *osFS) Lock(dir string) (io.Closer, error) {
	name := filepath.Join(filepath.FromSlash(dir), LockName)
	held, err := lock(name, os.O_RDWR|os.O_CREATE)
	if f.tolerates(err) {
		if held, err = lock(name, os.O_RDONLY); errors.Is(err, fs.ErrNotExist) {
			return io.NopCloser(nil), nil // no process can lock it
		}
	}
	if err != nil {
		return nil, err
	}
	file, err := openDir(filepath.FromSlash(dir))
	if err != nil {
		return nil, errors.Join(err, held.Close())
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.locked == nil {
		f.locked = map[string]*os.File{}
	}
	f.locked[dir] = file
	l := &dirLock{f, dir, held}
	if info, err := file.Stat(); err == nil {
		lockedDirs.Store(l, info)
	}
	return l, nil
}

// lockedDirs has the fs.FileInfo of the directory of each open *dirLock. A node uses several osFS for one directory.
var lockedDirs sync.Map

// dirLock is the lock on a directory.
type dirLock struct {
	fs   *osFS
	dir  string
	held io.Closer
}

func (l *dirLock) Close() error {
	lockedDirs.Delete(l)
	err := l.held.Close()
	if errors.Is(err, fs.ErrClosed) {
		return err
	}
	l.fs.mu.Lock()
	file := l.fs.locked[l.dir]
	delete(l.fs.locked, l.dir)
	l.fs.mu.Unlock()
	if file != nil {
		err = errors.Join(err, file.Close())
	}
	return err
}

// RemoveLock closes what Lock has returned, and removes its file.
func RemoveLock(lock io.Closer) error {
	l, ok := lock.(*dirLock)
	if !ok {
		return lock.Close()
	}
	name := filepath.Join(filepath.FromSlash(l.dir), LockName)
	if runtime.GOOS == "windows" { // Windows cannot remove a locked file
		return errors.Join(l.Close(), os.Remove(name))
	}
	return errors.Join(os.Remove(name), l.Close()) // remove first, or the file might be another process's lock by then
}

// osFile uses the reads and writes of os.File, which handle partial transfers and signals.
type osFile struct {
	*os.File

	// write makes one system call. Tests replace it.
	write vectorWrite

	lookup quickLookup
}

func newOSFile(file *os.File) *osFile {
	f := &osFile{File: file}
	f.write = f.writeVector
	return f
}

func (f *osFile) WritevAt(pieces [][]byte, offset int64) (int, error) {
	if offset < 0 {
		return 0, f.wrap("pwritev", fs.ErrInvalid)
	}
	n, err := writeAll(f.write, pieces, offset)
	return n, f.wrap("pwritev", err)
}

func (f *osFile) Sync() error {
	return f.wrap("sync", f.syncContent())
}

func (f *osFile) Allocate(size int64) error {
	if size < 0 {
		return f.wrap("allocate", fs.ErrInvalid)
	}
	old, err := f.Size()
	if err != nil || size <= old {
		return err
	}
	return f.wrap("allocate", f.allocate(old, size))
}

func (f *osFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// Lost looks the name up. The number of links would miss a renamed directory, a second hard link,
// and NFS, whose client renames an open file in place of deleting it.
func (f *osFile) Lost(name string, size int64) bool {
	if f.lookup.confirms(f, name, size) {
		return false
	}
	named, err := os.Stat(filepath.FromSlash(name))
	if err != nil {
		return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
	}
	open, err := f.Stat()
	return err == nil && (!os.SameFile(open, named) || open.Size() < size)
}

// wrap adds the operation and the file name to an error that lacks them.
func (f *osFile) wrap(op string, err error) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*os.PathError](err); ok {
		return err
	}
	return &os.PathError{Op: op, Path: f.Name(), Err: err}
}

// vectorWrite writes the pieces at an offset, without the first skip bytes of the first piece. It returns
// the number of bytes written. A partial write need not return an error.
type vectorWrite func(pieces [][]byte, skip int, offset int64) (int, error)

// writeAll calls write until all is written. It neither changes nor copies the
// list of pieces.
func writeAll(write vectorWrite, pieces [][]byte, offset int64) (int, error) {
	total, skip := 0, 0
	for {
		for len(pieces) > 0 && skip >= len(pieces[0]) {
			skip -= len(pieces[0])
			pieces = pieces[1:]
		}
		if len(pieces) == 0 {
			return total, nil
		}
		n, err := write(pieces, skip, offset+int64(total))
		if n > 0 {
			total += n
			skip += n
		}
		if errors.Is(err, syscall.EINTR) {
			continue
		}
		if err != nil {
			return total, err
		}
		if n <= 0 {
			return total, io.ErrShortWrite
		}
	}
}

// retryOnEINTR repeats a call that a signal has interrupted.
func retryOnEINTR(call func() error) error {
	for {
		if err := call(); err != syscall.EINTR {
			return err
		}
	}
}

// StartWriting starts the writeback of a file, so that a later sync has little to do. It guarantees
// nothing. It works only on Linux, for an *os.File or a file of [OS].
func StartWriting(file any) {
	if plain, ok := file.(*os.File); ok {
		file = &osFile{File: plain}
	}
	if f, ok := file.(interface{ startWriting() }); ok {
		f.startWriting()
	}
}

// WriteInPlace asks that writes to an empty file will use the space that Allocate reserves. A file system that copies on
// write needs new space for each. It guarantees nothing, and works only on Btrfs, which then keeps no checksums of the file.
func WriteInPlace(file File) {
	if f, ok := file.(interface{ writeInPlace() }); ok {
		f.writeInPlace()
	}
}
