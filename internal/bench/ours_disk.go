package main

import (
	"sync/atomic"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
)

// ourWrittenBytes counts what this process writes to a countingDisk.
var ourWrittenBytes atomic.Uint64

// countingDisk gives a host the real file system, and counts its writes. A database and sockets do not pass through it.
type countingDisk struct{ raft.Storage }

func (countingDisk) FileSystem() vfs.FS { return countingFS{vfs.OS()} }

type countingFS struct{ vfs.FS }

func (fs countingFS) Create(name string) (vfs.File, error) { return counting(fs.FS.Create(name)) }
func (fs countingFS) Open(name string) (vfs.File, error)   { return counting(fs.FS.Open(name)) }

func counting(file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return countingFile{file}, nil
}

type countingFile struct{ vfs.File }

func (f countingFile) WriteAt(data []byte, offset int64) (int, error) {
	return countWritten(f.File.WriteAt(data, offset))
}

func (f countingFile) WritevAt(pieces [][]byte, offset int64) (int, error) {
	return countWritten(f.File.WritevAt(pieces, offset))
}

func countWritten(n int, err error) (int, error) {
	ourWrittenBytes.Add(uint64(n))
	return n, err
}
