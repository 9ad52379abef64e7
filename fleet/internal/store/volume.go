package store

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/raft/raft"
)

// retryPause is the time between two attempts at a write that the volume refuses.
const retryPause = time.Second

// compaction is the category of the files that Pebble's compactions write.
const compaction vfs.DiskWriteCategory = "pebble-compaction"

// volume is the file system as Pebble sees it. Pebble repeats a failed flush or compaction without a pause, and cannot go
// on after a failed write of its manifest. So here a new table waits after a refusal, and any other write waits for space.
type volume struct {
	vfs.FS
	impatient chan struct{} // closed once nothing may wait for space any more
	failed    chan struct{} // closed once failure is set

	mu       sync.Mutex    // guards what follows
	failure  error         // from then on no file changes, as after a crash
	opening  int           // databases that are being opened, which do not wait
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

func (v *volume) countOpening(change int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.opening += change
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

// do makes one change of a file, and records a refusal.
func (v *volume) do(awaitsSpace bool, category vfs.DiskWriteCategory, change func() error) error {
	for {
		err := v.err()
		if err == nil {
			err = change()
		}
		if err == nil {
			return nil
		}
		v.mu.Lock()
		*v.refusalOf(category) = refusal{err, time.Now()}
		if category != compaction {
			close(v.refused)
			v.refused = make(chan struct{})
		}
		mayWait := awaitsSpace && v.opening == 0
		v.mu.Unlock()
		if !mayWait || !isFull(err) || !v.pause(retryPause) {
			return err
		}
	}
}

// pause reports false if it was cut short.
func (v *volume) pause(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-v.impatient:
		return false
	}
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
	v.mu.Lock()
	last := *v.refusalOf(category)
	v.mu.Unlock()
	if wait := retryPause - time.Since(last.at); wait > 0 && isTable(name) {
		v.pause(wait)
	}
	f := &file{volume: v, category: category, awaitsSpace: !isTable(name)} // a table that is given up frees its space
	err := v.do(f.awaitsSpace, category, func() (err error) {
		f.File, err = v.FS.Create(name, category)
		return err
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (v *volume) Rename(from, to string) error {
	return v.do(true, vfs.WriteCategoryUnspecified, func() error { return v.FS.Rename(from, to) })
}

func (v *volume) Remove(name string) error {
	if err := v.err(); err != nil {
		return err
	}
	return v.FS.Remove(name)
}

func (v *volume) Unwrap() vfs.FS { return v.FS }

// file is one that is being written.
type file struct {
	vfs.File
	volume      *volume
	awaitsSpace bool
	category    vfs.DiskWriteCategory
}

func (f *file) Write(p []byte) (written int, err error) {
	err = f.volume.do(f.awaitsSpace, f.category, func() error {
		n, err := f.File.Write(p[written:])
		written += max(0, n)
		return err
	})
	return written, err
}

// A sync is never repeated, because a second one may succeed although the data is lost.

func (f *file) Sync() error     { return f.volume.do(false, f.category, f.File.Sync) }
func (f *file) SyncData() error { return f.volume.do(false, f.category, f.File.SyncData) }
