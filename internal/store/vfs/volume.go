package vfs

import (
	"cmp"
	"context"
	"errors"
	"path"
	"sync"
)

// Volume is a file system whose Space is what the process can get. The system states more than that under most
// quotas. So a refusal counts for more than a statement: after one, Probe finds out how much is free.
type Volume struct {
	FS
	dir string

	mu        sync.Mutex // guards what follows; never held for I/O
	limit     limit
	isRefused bool  // since the last probe began
	hasGrown  bool  // a file has, since the last call of Probe
	skipped   int   // calls of Probe since the last probe
	frozen    Space // what Space returns while a probe takes space; otherwise zero

	// Some file systems state at all times that no inode is free.
	statesNoInodes, miscountsInodes bool
}

// VolumeOf returns the volume of a directory. If fs is one or rests on one, it returns that, so that all its users share what it learns.
func VolumeOf(fs FS, dir string) *Volume {
	for below := fs; ; {
		switch f := below.(type) {
		case *Volume:
			return f
		case *boundedFS:
			below = f.FS
		case *lazyFS:
			below = f.FS
		default:
			return &Volume{FS: fs, dir: dir}
		}
	}
}

// stated returns what the system states, without a count of inodes that is known to be wrong.
func (v *Volume) stated() Space {
	s := v.FS.Space(v.dir)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.statesNoInodes = s.NewFiles() == 0
	v.miscountsInodes = v.miscountsInodes && v.statesNoInodes
	if v.miscountsInodes {
		s.Inodes = 0
	}
	return s
}

// Space implements FS, for any directory on the volume.
func (v *Volume) Space(string) Space { return v.corrected(v.stated()) }

// corrected returns how much of the stated space can be had.
func (v *Volume) corrected(s Space) Space {
	v.mu.Lock()
	defer v.mu.Unlock()
	switch {
	case v.frozen.IsKnown():
		return v.frozen
	case !s.IsKnown():
		return s
	case v.limit.hidden > 0:
		s.Free, s.Total, s.IsLimited = v.limit.free(s.Free), v.limit.total, true
	}
	return s
}

// note records the result of an operation that takes so many bytes, and returns its error.
func (v *Volume) note(bytes int64, err error) error {
	isNews := false
	if IsNoSpace(err) {
		s := v.stated()
		isNews = s.Free >= max(1, bytes) && s.NewFiles() > 0
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.isRefused, v.hasGrown = v.isRefused || isNews, v.hasGrown || err == nil
	if err == nil {
		v.limit.left -= bytes
	}
	return err
}

// doubtLimit records that a known limit has kept a file from growing. It may have been raised since it was found.
func (v *Volume) doubtLimit() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.isRefused = v.isRefused || v.limit.hidden > 0
}

const (
	smallestProbe = 16 << 10
	liftedBytes   = 256 << 20 // a limit that leaves this much, and twice what it did, is forgotten until the next refusal
	writtenProbe  = 64 << 20  // the same where a probe must write its bytes, while the log waits
	probeInterval = 64        // calls of Probe after which a limit is checked although nobody lacks space
)

// Demand is what the caller of Probe knows.
type Demand struct {
	Ahead      int64 // it may soon need this many bytes
	Expected   int64 // it is about to count on this many
	LacksSpace bool
	IsBusy     bool // it has written since the last call
}

// Probe finds out how much space there is, by allocating a file of a name and removing it. It does so after a refusal, and
// now and then while a limit is known: more often if the caller lacks space. Otherwise it only checks that the expected bytes
// can be had, and those ahead if they are a small part of the volume. Where nothing can be allocated it writes the file
// instead, but never for such a check.
//
// Other writes may fail while a probe reaches a limit. One goroutine at a time may call Probe.
func (v *Volume) Probe(name string, d Demand) {
	isDue, isDoubted := v.isProbeDue(d)
	if !isDue {
		return
	}
	stated := v.stated()
	believed := v.corrected(stated)
	goal := min(d.Expected, stated.Free/2)
	switch {
	case isDoubted:
		goal = min(max(goal, liftedBytes, 2*believed.Free), stated.Free/2)
	case d.Ahead <= stated.Free/16: // other programs would miss more
		goal = max(goal, d.Ahead)
	case goal == 0:
		return
	}
	v.mu.Lock()
	v.frozen, v.isRefused = believed, false
	found := v.limit
	v.mu.Unlock()

	switch got, err := v.allocateUpTo(name, goal, isDoubted); {
	case err == nil:
		found = limit{}
	case IsNoSpace(err):
		if now := v.stated(); now.Free > 2*got && now.NewFiles() > 0 { // otherwise the statement explains it
			found = found.next(max(stated.Free, now.Free), got, usedBytes(v.FS, v.dir))
		}
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.limit, v.frozen, v.skipped = found, Space{}, 0
}

// isProbeDue checks a known limit only while nothing is written, because a state machine may share the quota.
func (v *Volume) isProbeDue(d Demand) (isDue, isDoubted bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	isIdle := !v.hasGrown && !d.IsBusy
	v.hasGrown = false
	if v.limit.hidden == 0 {
		return v.isRefused || d.Ahead > 0 || d.Expected > 0, v.isRefused
	}
	v.skipped++
	return v.isRefused || isIdle && (d.LacksSpace || v.skipped >= probeInterval), true
}

// allocateUpTo returns about how large a new file can get, and the error that has kept it below goal.
func (v *Volume) allocateUpTo(name string, goal int64, mayWrite bool) (got int64, err error) {
	file, err := v.FS.Create(name)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, file.Close(), v.FS.Remove(name)) }()
	grow := func(size int64) error {
		if !mayWrite {
			return file.Allocate(size)
		}
		isWritten, err := Reserve(file, size)
		if isWritten {
			goal = min(goal, writtenProbe)
		}
		return err
	}
	size := int64(0)
	for got < goal && err == nil {
		size = min(max(2*got, smallestProbe), goal)
		if err = grow(size); err == nil {
			got = size
		}
	}
	for IsNoSpace(err) && size-got > max(got/32, smallestProbe/4) {
		// A refused attempt may leave a size without the space.
		if middle := (got + size) / 2; file.Truncate(got) == nil && grow(middle) == nil {
			got = middle
		} else {
			size = middle
		}
	}
	return got, err
}

// usedBytes returns the size of the files below a directory, as far as they can be read.
func usedBytes(fs FS, dir string) (sum int64) {
	names, _ := fs.ListAll(dir)
	for _, name := range names {
		size, isFile := sizeOf(fs, dir+"/"+name)
		if !isFile {
			size = usedBytes(fs, dir+"/"+name)
		}
		sum += size
	}
	return sum
}

// sizeOf does not open the lock, because on some systems closing it would release it.
func sizeOf(fs FS, name string) (size int64, isFile bool) {
	if path.Base(name) == LockName {
		return 0, true
	}
	file, err := fs.Open(name)
	if err != nil {
		return 0, false
	}
	size, _ = file.Size()
	_ = file.Close() // nothing was written
	return size, true
}

// Remove implements FS.
func (v *Volume) Remove(name string) error {
	return v.unlink(name, func() error { return v.FS.Remove(name) })
}

// RemoveInSteps removes a file that nobody reads, and frees so many bytes at a time until ctx ends. Freeing gigabytes at
// once can hold up all syncs on the disk for seconds, as on ext4 with the option discard.
func (v *Volume) RemoveInSteps(ctx context.Context, name string, step int64) error {
	return v.unlink(name, func() error {
		if file, err := v.FS.Open(name); err == nil {
			size, err := file.Size()
			for size -= step; size > 0 && err == nil && ctx.Err() == nil; size -= step {
				err = cmp.Or(file.Truncate(size), file.Sync())
			}
			_ = file.Close() // after any error the rest goes at once
		}
		return v.FS.Remove(name)
	})
}

// Rename implements FS.
func (v *Volume) Rename(from, to string) error {
	return v.unlink(to, func() error { return v.FS.Rename(from, to) })
}

// unlink runs an operation that frees the space of a file, if that exists.
func (v *Volume) unlink(name string, operation func() error) error {
	v.mu.Lock()
	isLimited := v.limit.hidden > 0
	v.mu.Unlock()
	if !isLimited {
		return operation()
	}
	size, _ := sizeOf(v.FS, name)
	if err := operation(); err != nil {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.limit.left += size
	return nil
}

// MkdirAll implements FS.
func (v *Volume) MkdirAll(dir string) error { return v.note(0, v.FS.MkdirAll(dir)) }

// Create implements FS.
func (v *Volume) Create(name string) (File, error) {
	v.mu.Lock()
	mustFail := v.statesNoInodes
	v.mu.Unlock()
	mustFail = mustFail && v.stated().NewFiles() == 0
	file, err := v.FS.Create(name)
	if v.note(0, err) != nil {
		return nil, err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.miscountsInodes = v.miscountsInodes || mustFail
	return &volumeFile{File: file, volume: v}, nil
}

// volumeFile is written by one goroutine at a time.
type volumeFile struct {
	File
	volume *Volume
	size   int64
}

// noteEnd records the result of an operation that reaches up to an offset, and returns its error.
func (f *volumeFile) noteEnd(end int64, err error) error {
	if end <= f.size && err == nil {
		return nil
	}
	more := max(1, end-f.size)
	if err == nil {
		f.size = end
	}
	return f.volume.note(more, err)
}

func (f *volumeFile) WriteAt(p []byte, offset int64) (int, error) {
	n, err := f.File.WriteAt(p, offset)
	return n, f.noteEnd(offset+int64(len(p)), err)
}

func (f *volumeFile) WritevAt(pieces [][]byte, offset int64) (int, error) {
	n, err := f.File.WritevAt(pieces, offset)
	return n, f.noteEnd(offset+int64(n), err)
}

func (f *volumeFile) Allocate(size int64) error { return f.noteEnd(size, f.File.Allocate(size)) }

// Sync notes a refusal too, because NFS may accept a write for which it has no space.
func (f *volumeFile) Sync() error {
	if err := f.File.Sync(); err != nil {
		return f.volume.note(0, err)
	}
	return nil
}

func (f *volumeFile) writeInPlace()          { WriteInPlace(f.File) }
func (f *volumeFile) startWriting()          { StartWriting(f.File) }
func (f *volumeFile) dropCache(length int64) { dropCache(f.File, length) }
