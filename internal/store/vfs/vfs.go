// Package vfs abstracts the few file operations that the log and snapshots need. [OS] is the real file
// system, and [Memory] is one for tests that can crash and fail.
package vfs

import (
	"errors"
	"io"
	iofs "io/fs"
)

// FS is a file system. All access to the disk goes through it. Names are slash-separated paths.
type FS interface {
	// MkdirAll creates a directory and its parents, and makes their names durable. If
	// the directory exists, it only makes its name durable.
	MkdirAll(dir string) error

	// Create creates a file that must not exist yet, and opens it for reading and writing. Its name is
	// durable once SyncDir has returned.
	Create(name string) (File, error)

	// Open opens a file for reading and writing.
	Open(name string) (File, error)

	// Rename renames a file, and replaces any file of the new name. It is durable once SyncDir has
	// returned.
	Rename(from, to string) error

	// Remove removes a file. It is durable once SyncDir has returned.
	Remove(name string) error

	// List returns the sorted names of the files in a directory, without subdirectories and the lock file.
	List(dir string) ([]string, error)

	// ListAll is like List, but includes subdirectories and the lock file.
	ListAll(dir string) ([]string, error)

	// RemoveDir removes an empty directory, and never a file or a symbolic link.
	RemoveDir(dir string) error

	// SyncDir makes the names in a directory durable.
	SyncDir(dir string) error

	// Space returns the space of the volume that holds a directory.
	Space(dir string) Space

	// Lock takes the lock on a directory, which is held until it is closed or
	// the process ends. It returns ErrLocked at once if another holds it.
	Lock(dir string) (io.Closer, error)
}

// File is an open file.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer

	// WritevAt writes the pieces one after another at an offset. It writes all of
	// them, or returns an error and the number of bytes written before it.
	WritevAt(pieces [][]byte, offset int64) (int, error)

	// Sync makes the content durable, and the size as far as reading the content needs it. After an error
	// the fate of all writes since the last successful Sync is unknown. It must not be retried.
	Sync() error

	// Allocate grows the file with zeros to at least a size, and reserves space for the new part as far as the system
	// can. If the file system says that it cannot, the error matches errors.ErrUnsupported, and nothing has changed.
	Allocate(size int64) error

	// Truncate cuts the file, or grows it with zeros.
	Truncate(size int64) error

	Size() (int64, error)

	// Lost reports whether a name is known to lead to no file, to another one, or to one of less
	// than size bytes. An open file takes writes and syncs after it was deleted or emptied, but no
	// later process can use them.
	Lost(name string, size int64) bool
}

// ErrLocked is returned by Lock when another process, or another part of this
// one, holds the lock.
var ErrLocked = errors.New("directory is locked")

// RemoveIfExists removes a file that may be missing already.
func RemoveIfExists(fs FS, name string) error {
	if err := fs.Remove(name); !errors.Is(err, iofs.ErrNotExist) {
		return err
	}
	return nil
}

// RemoveAll removes a directory, which may be missing, with all that it holds. It follows no symbolic link.
func RemoveAll(fs FS, dir string) error {
	if err := RemoveIfExists(fs, dir); err == nil { // it is empty, or a link
		return nil
	}
	names, err := fs.ListAll(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := RemoveAll(fs, dir+"/"+name); err != nil {
			return err
		}
	}
	return fs.RemoveDir(dir)
}
