package store

import (
	"errors"
	"fmt"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/snapshot"
	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
	"github.com/raft/raft/internal/wire"
)

// DiskStorage is the [Storage] in a node's data directory: a log of internal/wal that also holds
// the hard state.
type DiskStorage struct {
	log       *wal.Log
	dir       string
	snapshots *SnapshotStore

	// Reused by Save.
	state []byte
	runs  []wal.Run
}

// OpenDiskStorage opens a directory, creates it if needed, and locks it until Close.
func OpenDiskStorage(fs vfs.FS, dir string, options wal.Options) (*DiskStorage, error) {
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
func (s *DiskStorage) Load() (proto.StorageState, error) {
	c := s.log.Contents()
	state := proto.StorageState{
		Commit:    proto.Index(c.Commit),
		Compacted: proto.EntryID{Index: proto.Index(c.Compacted.Index), Term: proto.Term(c.Compacted.Term)},
		Last:      proto.Index(c.Last.Index),
	}
	for _, t := range c.Terms {
		state.Terms = append(state.Terms, proto.TermStart{First: proto.Index(t.First), Term: proto.Term(t.Term)})
	}
	if c.State == nil {
		return state, nil
	}
	if err := proto.UnmarshalHardState(&state.HardState, c.State); err != nil {
		return proto.StorageState{}, &proto.CorruptError{File: s.dir, Reason: fmt.Sprintf("its hard state cannot be read: %v", err)}
	}
	return state, nil
}

// Save appends a batch to the log.
func (s *DiskStorage) Save(batch proto.SaveBatch) error {
	b := wal.Batch{
		Compact: wal.Position{Index: uint64(batch.Compacted.Index), Term: uint64(batch.Compacted.Term)},
		Runs:    s.runs[:0],
		Commit:  uint64(batch.Commit),
	}
	if batch.HardState != nil {
		var err error
		if s.state, err = proto.AppendHardState(batch.HardState, s.state[:0]); err != nil {
			return err
		}
		b.State = s.state
	}
	for _, r := range proto.RunsOf(batch.Entries) {
		b.Runs = append(b.Runs, wal.Run{Term: uint64(r.Term), First: uint64(r.First), Count: r.Count, Body: r.Body, Sum: r.Sum, Summed: r.Known})
	}
	err := s.log.Append(b)
	clear(b.Runs) // do not keep the bodies, which the log in memory may drop
	s.runs = b.Runs[:0]
	if errors.Is(err, wal.ErrNoRoom) {
		return &UnsavedError{err, batch}
	}
	return DiskError(err)
}

// Entries implements [Storage].
func (s *DiskStorage) Entries(first, last proto.Index, maxBytes int) (proto.Entries, error) {
	if first == 0 {
		return proto.Entries{}, fmt.Errorf("raft: entries %d to %d of a log, which starts at 1", first, last)
	}
	stored, err := s.log.Read(uint64(first), uint64(last), maxBytes)
	if err != nil {
		return proto.Entries{}, DiskError(err)
	}
	runs := make([]proto.EntryRun, 0, len(stored))
	for _, r := range stored {
		body, err := bodyOf(r)
		if err != nil {
			return proto.Entries{}, &proto.CorruptError{File: s.dir,
				Reason: fmt.Sprintf("entries %d to %d cannot be read: %v", r.First, r.First+uint64(r.Count)-1, err)}
		}
		runs = append(runs, proto.EntryRun{Term: proto.Term(r.Term), First: proto.Index(r.First), Count: r.Count, Body: body})
	}
	return proto.EntriesUpTo(proto.EntriesFrom(proto.EntriesOfRuns(runs), first, maxBytes), last), nil
}

// bodyOf returns the bytes of the entries in a run that are still valid. It checks that they are
// well-formed, because nothing checks them later.
func bodyOf(r wal.Run) ([]byte, error) {
	reader := wire.NewReader(r.Body)
	body := wire.ReadEntries(&reader, r.Count)
	if r.Count == r.Total && len(reader.Rest()) > 0 {
		reader.Fail("bytes after the last entry")
	}
	return body, reader.Err()
}

// Close marks the log as complete and releases the directory.
func (s *DiskStorage) Close() error { return DiskError(s.log.Close()) }

// Abandon releases the directory and leaves the files as they are.
func (s *DiskStorage) Abandon() error { return DiskError(s.log.Abandon()) }
