package vfs

import (
	"errors"
	"fmt"
	"math"
)

// Space is the size of a volume, and how much of it this process may still use. It is zero if unknown.
type Space struct {
	Free, Total        int64
	FreeInodes, Inodes int64 // both 0 if the file system has no fixed number
	IsLimited          bool  // the system states more free space than it grants, see [Volume]
	SharesBlocks       bool  // a copy of a file may share its written blocks, and no others
}

// NewFiles returns how many more files the volume has inodes for.
func (s Space) NewFiles() int64 {
	if s.Inodes == 0 {
		return math.MaxInt64
	}
	return s.FreeInodes
}

// IsKnown reports whether the system has stated a size.
func (s Space) IsKnown() bool { return s.Total > 0 }

// Space implements FS. A disk without a capacity has no known size.
func (m *Memory) Space(string) Space {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.capacity == 0 {
		return Space{}
	}
	s := Space{Free: max(0, m.capacity-m.root.bytes()), Total: m.capacity}
	if m.inodes > 0 {
		s.FreeInodes, s.Inodes = max(0, m.inodes-m.root.count()), m.inodes
	}
	return s
}

// NoSpaceError says that a file of [LeavingFree] cannot grow. It matches ErrNoSpace.
type NoSpaceError struct {
	Size int64 // that the file was to have
	Free int64
}

func (e *NoSpaceError) Error() string {
	return fmt.Sprintf("a file cannot grow to %d bytes, with %d free and some of them kept for the log: %v", e.Size, e.Free, errNoSpace)
}

func (e *NoSpaceError) Unwrap() error { return errNoSpace }

// LeavingFree returns a file system whose new files never take the last margin(total) bytes of the volume of dir.
func LeavingFree(fs FS, dir string, margin func(total int64) int64) FS {
	return &boundedFS{fs, dir, margin}
}

type boundedFS struct {
	FS
	dir    string
	margin func(total int64) int64
}

// grow runs an operation that takes a file from one size to another, if the margin stays free.
func (f *boundedFS) grow(from, to int64, operation func() error) error {
	check := func() error {
		if s := f.Space(f.dir); to > from && s.IsKnown() && to-from > s.Free-f.margin(s.Total) {
			return &NoSpaceError{Size: to, Free: s.Free}
		}
		return nil
	}
	if err := check(); err != nil {
		VolumeOf(f.FS, f.dir).doubtLimit()
		return err
	}
	err := operation()
	if IsNoSpace(err) { // another program was faster, or there is a quota
		return errors.Join(err, check())
	}
	return err
}

func (f *boundedFS) Create(name string) (File, error) {
	var file File
	if err := f.grow(0, 1, func() (err error) { file, err = f.FS.Create(name); return err }); err != nil {
		return nil, err
	}
	return &boundedFile{File: file, fs: f}, nil
}

// boundedFile is written by one goroutine at a time.
type boundedFile struct {
	File
	fs   *boundedFS
	size int64
}

func (f *boundedFile) growTo(size int64, operation func() error) error {
	if size <= f.size {
		return operation()
	}
	err := f.fs.grow(f.size, size, operation)
	if err == nil {
		f.size = size
	}
	return err
}

func (f *boundedFile) WriteAt(p []byte, offset int64) (n int, err error) {
	err = f.growTo(offset+int64(len(p)), func() (err error) { n, err = f.File.WriteAt(p, offset); return err })
	return n, err
}

func (f *boundedFile) WritevAt(pieces [][]byte, offset int64) (n int, err error) {
	end := offset
	for _, piece := range pieces {
		end += int64(len(piece))
	}
	err = f.growTo(end, func() (err error) { n, err = f.File.WritevAt(pieces, offset); return err })
	return n, err
}

func (f *boundedFile) Allocate(size int64) error {
	return f.growTo(size, func() error { return f.File.Allocate(size) })
}

func (f *boundedFile) Truncate(size int64) error {
	f.size = min(f.size, size)
	return f.growTo(size, func() error { return f.File.Truncate(size) })
}

func (f *boundedFile) startWriting() { StartWriting(f.File) }
