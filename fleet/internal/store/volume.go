package store

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/raft/raft"
)

const (
	retryPause = time.Second            // between two attempts at a write that has found no space
	readPause  = 100 * time.Millisecond // after a failed read, which Pebble may repeat at once
)

// compaction is the category of the files that Pebble's compactions write.
const compaction vfs.DiskWriteCategory = "pebble-compaction"

// volume is the file system as Pebble sees it. Pebble repeats a failed flush or compaction without a pause, and may hang or
// panic after any other failed write. So a table that finds no space is given up, and the next one waits. Any other write
// waits for space. All else makes the volume fail, and then such writes are dropped, as after a crash.
type volume struct {
	vfs.FS
	isPatient atomic.Bool   // the store is open
	impatient chan struct{} // closed once nothing may wait for space any more
	failed    chan struct{} // closed once failure is set

	mu       sync.Mutex    // guards what follows
	failure  error         // from then on no file changes
	refusals [2]refusal    // of flushes, and of compactions
	refused  chan struct{} // closed and replaced at each refusal of a flush
}

type refusal struct {
	err error
	at  time.Time
}

func newVolume(fs vfs.FS) *volume {
	return &volume{FS: fs, impatient: make(chan struct{}), failed: make(chan struct{}), refused: make(chan struct{})}
}

func (v *volume) fail(err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.failure == nil {
		v.failure = err
		close(v.failed)
	}
}

func (v *volume) err() error {
	select {
	case <-v.failed:
		return v.failure
	default:
		return nil
	}
}

// trouble returns a refusal that is so recent that it probably lasts, and the channel that tells of the next for a flush.
func (v *volume) trouble() (next <-chan struct{}, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, r := range v.refusals {
		if r.err != nil && time.Since(r.at) < 3*retryPause {
			return v.refused, r.err
		}
	}
	return v.refused, nil
}

func (v *volume) refusalOf(category vfs.DiskWriteCategory) *refusal {
	if category == compaction {
		return &v.refusals[1]
	}
	return &v.refusals[0]
}

func (v *volume) noteRefusal(category vfs.DiskWriteCategory, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	*v.refusalOf(category) = refusal{err, time.Now()}
	if category != compaction {
		close(v.refused)
		v.refused = make(chan struct{})
	}
}

// pause reports false if it was cut short. Opening a store never waits, because the start of its host would.
func (v *volume) pause(d time.Duration) bool {
	if !v.isPatient.Load() {
		return false
	}
	select {
	case <-time.After(d):
		return true
	case <-v.impatient:
		return false
	}
}

func syncDir(fs vfs.FS, name string) error {
	dir, err := fs.OpenDir(name)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

func isTable(name string) bool { return strings.HasSuffix(name, ".sst") }

func isFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// classify makes a lack of space match raft.ErrDiskFull.
func classify(err error) error {
	if isFull(err) {
		return fmt.Errorf("%w: %w", raft.ErrDiskFull, err)
	}
	return err
}

func (v *volume) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f := &file{volume: v, category: category, isTable: isTable(name)}
	if f.isTable {
		v.mu.Lock()
		last := *v.refusalOf(category)
		v.mu.Unlock()
		<-time.After(retryPause - time.Since(last.at)) // also during a stop, because Pebble goes on until it is closed
	}
	err := f.do(true, func() error {
		created, err := v.FS.Create(name, category)
		if err == nil {
			f.File = created
		}
		return err
	})
	if err != nil {
		return nil, err
	} else if f.File == nil {
		return vfs.NewMem().Create("dropped", category)
	}
	if !f.isTable { // Pebble names a new manifest in another file, and removes the old name, before it syncs the directory
		_ = f.do(false, func() error { return syncDir(v.FS, v.PathDir(name)) })
	}
	return f, nil
}

func (v *volume) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := v.FS.Open(name, options...)
	if !isTable(name) {
		return f, err
	} else if err != nil {
		v.pause(readPause)
		return nil, err
	}
	return table{f}, nil
}

func (v *volume) OpenDir(name string) (vfs.File, error) {
	dir, err := v.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return &file{File: dir, volume: v}, nil
}

func (v *volume) Rename(from, to string) error {
	return (&file{volume: v}).do(true, func() error { return v.FS.Rename(from, to) })
}

func (v *volume) Remove(name string) error {
	if err := v.err(); err != nil {
		return err
	}
	return v.FS.Remove(name)
}

func (v *volume) Unwrap() vfs.FS { return v.FS }

// table is one that is being read.
type table struct{ vfs.File }

// ReadAt has Pebble report a bad sector like a flipped bit.
func (t table) ReadAt(p []byte, offset int64) (int, error) {
	n, err := t.File.ReadAt(p, offset)
	if err != nil && n < len(p) {
		err = fmt.Errorf("%w: %w", pebble.ErrCorruption, err)
	}
	return n, err
}

// file is one that is being written, or a directory.
type file struct {
	vfs.File
	volume   *volume
	isTable  bool
	category vfs.DiskWriteCategory
}

// do makes one change. It returns an error only for a table.
func (f *file) do(mayRepeat bool, change func() error) error {
	for v := f.volume; ; {
		err := v.err()
		if err == nil {
			if err = change(); err == nil {
				return nil
			}
		}
		v.noteRefusal(f.category, err)
		switch isPassing := isFull(err) && v.err() == nil; {
		case isPassing && f.isTable:
			return err
		case isPassing && mayRepeat && v.pause(retryPause):
			continue
		}
		v.fail(fmt.Errorf("fleet: the database cannot write: %w", classify(err)))
		if f.isTable {
			return err
		}
		return nil
	}
}

func (f *file) Write(p []byte) (int, error) {
	written := 0
	err := f.do(true, func() error {
		n, err := f.File.Write(p[written:])
		written += max(0, n)
		return err
	})
	if err != nil {
		return written, err
	}
	return len(p), nil
}

// Preallocate takes no space for Pebble's write-ahead log, which stays empty.
func (f *file) Preallocate(int64, int64) error { return nil }

// A sync is never repeated, because a second one may succeed although the data is lost.

func (f *file) Sync() error     { return f.do(false, f.File.Sync) }
func (f *file) SyncData() error { return f.do(false, f.File.SyncData) }

func (f *file) SyncTo(length int64) (isFullSync bool, err error) {
	err = f.do(false, func() (err error) {
		isFullSync, err = f.File.SyncTo(length)
		return err
	})
	return isFullSync, err
}
