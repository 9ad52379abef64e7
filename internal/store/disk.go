package store

import (
	"context"
	"errors"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/snapshot"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// DiskStorage is the [Storage] in a node's data directory: a log of internal/store/wal that also holds
// the hard state.
type DiskStorage struct {
	log       *wal.Log
	dir       string
	snapshots *SnapshotStore
	encoder   BatchEncoder
}

// OpenDiskStorage opens a directory, creates it if needed, and locks it until Close.
func OpenDiskStorage(fs vfs.FS, dir string, options wal.Options) (*DiskStorage, error) {
	if options.KeepsReserve {
		fs = vfs.VolumeOf(fs, dir)
	}
	snapshots := &SnapshotStore{Snapshots{FS: fs, Dir: dir + SnapshotsDir, Options: snapshot.Options{Random: options.Random, ReadOnly: options.ReadOnly}}}
	orphaned := snapshots.snapshots.CheckNoOrphans()
	options.MustExist = options.MustExist || orphaned != nil
	log, _, err := wal.Open(fs, dir, options)
	if errors.Is(err, wal.ErrNoLog) && orphaned != nil {
		return nil, orphaned
	}
	if err != nil {
		return nil, DiskError(err)
	}
	if options.KeepsReserve {
		snapshots.snapshots.FS, snapshots.snapshots.log = vfs.LeavingFree(fs, dir, log.SmallestSegment), log
	}
	return &DiskStorage{log: log, dir: dir, snapshots: snapshots}, nil
}

// OpenUpToDamage returns the entries before the damage in a directory, for reading.
func OpenUpToDamage(fs vfs.FS, dir string) *DiskStorage {
	return &DiskStorage{log: wal.UpToDamage(fs, dir), dir: dir}
}

// LastEntry returns the end of what is durable. It costs less than Load.
func (s *DiskStorage) LastEntry() proto.EntryID {
	last := s.log.Contents().Last
	return proto.EntryID{Index: proto.Index(last.Index), Term: proto.Term(last.Term)}
}

// CheckName returns an error once the file that the log writes to is gone.
func (s *DiskStorage) CheckName() error { return DiskError(s.log.CheckName()) }

// Snapshots returns the store in the data directory.
func (s *DiskStorage) Snapshots() *SnapshotStore { return s.snapshots }

// Load returns what is durable.
func (s *DiskStorage) Load() (proto.StorageState, error) { return stateOf(s.log.Contents(), s.dir) }

// Save appends a batch to the log.
func (s *DiskStorage) Save(batch proto.SaveBatch) error {
	b, err := s.encoder.Encode(batch)
	if err != nil {
		return err
	}
	return s.encoder.End(batch, s.log.Append(b))
}

// Entries implements [Storage].
func (s *DiskStorage) Entries(first, last proto.Index, maxBytes int) (proto.Entries, error) {
	return readEntries(s.log.Read, s.dir, first, last, maxBytes)
}

func (s *DiskStorage) files() LogFiles { return s.log }

func (s *DiskStorage) measureLog(release bool) wal.Room { return s.log.MeasureSpace(release) }

func (s *DiskStorage) shrinkLog() { s.log.Shrink() }

func (s *DiskStorage) eraseLog(ctx context.Context) error { return s.log.Erase(ctx, BlankEntries) }

// Close marks the log as complete and releases the directory.
func (s *DiskStorage) Close() error { return DiskError(s.log.Close()) }

// Abandon releases the directory and leaves the files as they are.
func (s *DiskStorage) Abandon() error { return DiskError(s.log.Abandon()) }
