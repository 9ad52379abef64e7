package recovery

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/raft/raft/internal/store/snapshot"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// A restore fills an empty data directory, all or nothing. It works inside the directory, which
// may be a mount point, or lie in a parent that this process cannot write.
//
// The file [wal.UnfinishedName] is durable before anything else is written, and is removed after
// everything else is durable. No log is opened beside it, so no node has ever used the files of a
// directory that has it, and the next attempt may remove them.

const snapshotsDir = "snapshots"

// systemNames are the files that operating systems put into an empty volume.
var systemNames = []string{"lost+found", ".snapshot", ".zfs", ".fseventsd", ".Spotlight-V100", ".Trashes",
	".DS_Store", "System Volume Information", "$RECYCLE.BIN"}

// fillDir calls write, which makes a log and snapshots in dir through the file system that it is given.
// After an error dir is as before: missing, empty or unfinished. The error matches fs.ErrExist if dir
// has other files, and vfs.ErrLocked if it is in use.
func fillDir(fs vfs.FS, dir string, write func(vfs.FS) error) (err error) {
	d := stagingDir{fs, dir}
	before, err := d.checkEmpty() // before the lock, which leaves a file
	if err != nil {
		return err
	}
	missing := d.missingLevels()
	defer func() {
		for _, level := range missing {
			if err != nil {
				_ = fs.RemoveDir(level) // it stays if another process has begun to use it
			}
		}
	}()
	if err := fs.MkdirAll(dir); err != nil {
		return err
	}
	lock, err := fs.Lock(dir)
	if err != nil {
		return err
	}
	defer func() { // the outcome does not depend on the lock's file
		if err != nil && !slices.Contains(before, vfs.LockName) {
			_ = vfs.RemoveLock(lock)
		} else {
			_ = lock.Close()
		}
	}()
	return d.fill(write)
}

type stagingDir struct {
	fs   vfs.FS
	name string
}

func (d stagingDir) path(name string) string { return d.name + "/" + name }

// missingLevels returns the directory and its parents as far as they do not exist, the deepest first.
func (d stagingDir) missingLevels() (missing []string) {
	for level := d.name; strings.Contains(level, "/"); level = level[:strings.LastIndexByte(level, '/')] {
		if _, err := d.fs.List(level); !errors.Is(err, iofs.ErrNotExist) {
			break
		}
		missing = append(missing, level)
	}
	return missing
}

// list returns the names in the directory and among its snapshots, without those of the system.
func (d stagingDir) list() (names []string, err error) {
	for _, below := range []string{"", snapshotsDir + "/"} {
		found, err := d.fs.ListAll(d.path(below))
		switch {
		case errors.Is(err, iofs.ErrNotExist):
		case errors.Is(err, syscall.ENOTDIR):
			return nil, fmt.Errorf("%w: %s is not a directory", iofs.ErrExist, path.Clean(d.path(below)))
		case err != nil:
			return nil, err
		}
		for _, name := range found {
			if !slices.Contains(systemNames, name) {
				names = append(names, below+name)
			}
		}
	}
	return names, nil
}

// isData reports whether a name from list is that of a file of the log or of a snapshot.
func isData(name string) bool {
	if file, ok := strings.CutPrefix(name, snapshotsDir+"/"); ok {
		return snapshot.IsWritten(file)
	}
	return wal.Owns(name)
}

// checkEmpty is list, with an error unless the directory may be filled.
func (d stagingDir) checkEmpty() ([]string, error) {
	names, err := d.list()
	unfinished := slices.Contains(names, wal.UnfinishedName)
	for _, name := range names {
		switch {
		case name == vfs.LockName, name == snapshotsDir:
		case !isData(name):
			return nil, fmt.Errorf("%w: the directory has %q: want an empty directory, or none", iofs.ErrExist, name)
		case !unfinished:
			return nil, fmt.Errorf("%w: the directory has the data of a node: want an empty directory, or none", iofs.ErrExist)
		}
	}
	return names, err
}

// fill is fillDir for a directory that is locked.
func (d stagingDir) fill(write func(vfs.FS) error) error {
	before, err := d.checkEmpty() // another process may have been faster
	if err != nil {
		return err
	}
	if err = d.mark(); err == nil {
		err = d.removeData()
	}
	if err == nil {
		err = write(stagingFS{lockedFS{d.fs}})
	}
	if err == nil {
		err = d.unmark()
	}
	if err != nil {
		return errors.Join(err, d.undo(before))
	}
	return nil
}

// undo removes what fill has made. A directory that was unfinished stays so, because a node would
// bootstrap an empty cluster in an empty one.
func (d stagingDir) undo(before []string) error {
	if err := d.removeData(); err != nil {
		return err
	}
	if !slices.Contains(before, snapshotsDir) {
		_ = d.fs.RemoveDir(d.path(snapshotsDir)) // it may not have been made yet
	}
	if slices.Contains(before, wal.UnfinishedName) {
		return nil
	}
	return d.unmark()
}

// removeData durably removes the log and the snapshots. It marks the directory first, because an
// unmark may have failed halfway.
func (d stagingDir) removeData() error {
	names, err := d.list()
	names = slices.DeleteFunc(names, func(name string) bool { return !isData(name) || name == wal.UnfinishedName })
	if len(names) == 0 {
		return err
	}
	if err := d.mark(); err != nil {
		return err
	}
	for _, name := range names {
		if err := d.fs.Remove(d.path(name)); err != nil {
			return err
		}
		if err := d.fs.SyncDir(d.path(path.Dir(name))); err != nil {
			return err
		}
	}
	return nil
}

func (d stagingDir) mark() error {
	file, err := d.fs.Create(d.path(wal.UnfinishedName))
	if err == nil {
		err = file.Close()
	}
	if err != nil && !errors.Is(err, iofs.ErrExist) {
		return err
	}
	return d.fs.SyncDir(d.name)
}

func (d stagingDir) unmark() error {
	if err := vfs.RemoveIfExists(d.fs, d.path(wal.UnfinishedName)); err != nil {
		return err
	}
	return d.fs.SyncDir(d.name)
}

// stagingFS is the file system of the restore's own writer. It hides the lock and the unfinished mark.
type stagingFS struct{ lockedFS }

func (fs stagingFS) List(dir string) ([]string, error) {
	names, err := fs.FS.List(dir)
	return slices.DeleteFunc(names, func(name string) bool { return name == wal.UnfinishedName }), err
}
