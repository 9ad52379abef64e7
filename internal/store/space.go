package store

import (
	"errors"
	"fmt"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/snapshot"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// MeasureSpace returns the disk space of a storage whose snapshots are open. It is zero unless the storage is a data
// directory on a volume of known size. With release the log first removes its recycled files.
func MeasureSpace(storage Storage, release bool) proto.DiskSpace {
	disk, ok := storage.(onDisk)
	if !ok {
		return proto.DiskSpace{}
	}
	var log wal.Room
	snapshots := SnapshotsOf(storage)
	files := snapshots.Files.Usage(func() { log = disk.measureLog(release) })
	if !log.IsKnown() {
		return proto.DiskSpace{}
	}
	return proto.DiskSpace{
		Free: log.Free, Total: log.Total, Log: log.Files, Recycled: log.Recycled, Secured: log.Secured, Reserve: log.Reserve,
		Segment: log.Segment, Margin: snapshots.log.SmallestSegment(log.Total), Entries: log.Entries,
		Spare: log.Spare, Outsized: log.Outsized, FreeInodes: log.FreeInodes, Inodes: log.Inodes, IsLimited: log.IsLimited,
		Newest: files.Newest, Older: files.Older, Unfinished: files.Unfinished,
	}
}

// ShrinkLog has the log of a data directory give up files that are too large for its volume.
func ShrinkLog(storage Storage) {
	if disk, ok := storage.(onDisk); ok {
		disk.shrinkLog()
	}
}

// logSizes says how much of a volume its log needs for new files, and probes for more.
type logSizes interface {
	SmallestSegment(total int64) int64
	SegmentLimit(vfs.Space) int64
	ExpectGrowth(bytes int64)
}

// ExpectGrowth has a data directory check soon that no quota keeps it from growing by so many bytes.
func (s *Snapshots) ExpectGrowth(bytes int64) {
	if s.log != nil {
		s.log.ExpectGrowth(bytes)
	}
}

// checkSpareSpace returns an error unless that many bytes fit beside the next snapshot and a few files of the log.
func (s *Snapshots) checkSpareSpace(bytes int64) error {
	if s.log == nil {
		return nil
	}
	var space vfs.Space
	files := s.Files.Usage(func() { space = s.FS.Space(s.Dir) })
	needed := s.log.SmallestSegment(space.Total) + 4*s.log.SegmentLimit(space) + max(0, files.Newest-files.Older-files.Unfinished)
	if space.IsKnown() && bytes > space.Free-needed {
		return fmt.Errorf("%w: %d bytes are free, and the log and the next snapshot need %d", vfs.ErrNoSpace, space.Free, needed)
	}
	return nil
}

// checkStagingSpace returns an error unless a staged backup may have a size, of which some bytes are new. A full node has
// no spare space. So a backup may always take a quarter of what is free, which leaves the rest for its pieces and their snapshot.
func (s *Snapshots) checkStagingSpace(size, bytes int64) error {
	err := s.checkSpareSpace(bytes)
	if err == nil {
		return nil
	}
	if space := s.FS.Space(s.Dir); 3*size <= space.Free-bytes-s.log.SmallestSegment(space.Total) {
		return nil
	}
	return err
}

// UnsavedError is the error of a Save that has written nothing, because the volume is full. It may be repeated.
type UnsavedError struct {
	error
	Batch proto.SaveBatch
}

func (e *UnsavedError) Unwrap() error { return e.error }

// lackedBytes returns the size at which a snapshot has failed for lack of space, or 0. It asks the writer too,
// if there is one, because a view may return another error than it got.
func lackedBytes(w *snapshot.Writer, err error) int64 {
	if w != nil {
		_, ended := w.Write(nil)
		err = errors.Join(err, ended)
	}
	if noSpace := (*vfs.NoSpaceError)(nil); errors.As(err, &noSpace) {
		return noSpace.Size
	}
	return 0
}
