package vfs

import (
	"errors"
	"io"
	iofs "io/fs"
	"strings"
	"sync"
)

// Lazy returns a file system on which MkdirAll only promises a directory. It is made when a file is put there, and
// until then counts as empty. So thousands of directories that stay empty cost no sync. All of them must be below root.
func Lazy(fs FS, root string) FS { return &lazyFS{FS: fs, root: root} }

type lazyFS struct {
	FS
	root string
	made sync.Map // of directories whose names are known to be durable
}

func (f *lazyFS) MkdirAll(string) error { return nil }

func (f *lazyFS) make(dir string) error {
	if _, isMade := f.made.Load(dir); isMade {
		return nil
	}
	err := f.FS.MkdirAll(dir)
	if err == nil {
		f.made.Store(dir, struct{}{})
	}
	return err
}

func parentOf(name string) string { return name[:max(0, strings.LastIndexByte(name, '/'))] }

func (f *lazyFS) Create(name string) (File, error) {
	if err := f.make(parentOf(name)); err != nil {
		return nil, err
	}
	return f.FS.Create(name)
}

func (f *lazyFS) Rename(from, to string) error {
	if err := f.make(parentOf(to)); err != nil {
		return err
	}
	return f.FS.Rename(from, to)
}

// Lock is for a directory that is about to be repaired. The damage may be that directories were deleted.
func (f *lazyFS) Lock(dir string) (io.Closer, error) {
	f.made.Clear()
	if err := f.make(dir); err != nil {
		return nil, err
	}
	return f.FS.Lock(dir)
}

func (f *lazyFS) List(dir string) ([]string, error) {
	names, err := f.FS.List(dir)
	return names, f.unlessPromised(dir, err)
}

func (f *lazyFS) SyncDir(dir string) error { return f.unlessPromised(dir, f.FS.SyncDir(dir)) }

// unlessPromised returns err, unless it says that a directory is missing which was never made.
func (f *lazyFS) unlessPromised(dir string, err error) error {
	if _, isMade := f.made.Load(dir); !isMade && errors.Is(err, iofs.ErrNotExist) {
		return nil
	}
	return err
}

func (f *lazyFS) Space(string) Space { return f.FS.Space(f.root) }
