package raft

import (
	"errors"
	"fmt"

	"github.com/raft/raft/internal/snapshot"
	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
	"github.com/raft/raft/internal/wire"
)

// diskStorage is the [Storage] in a node's data directory: a log of internal/wal that also holds
// the hard state.
type diskStorage struct {
	log       *wal.Log
	dir       string
	snapshots *SnapshotStore

	// Reused by Save.
	state []byte
	runs  []wal.Run
}

// openDiskStorage opens a directory, creates it if needed, and locks it until Close.
func openDiskStorage(fs vfs.FS, dir string, options wal.Options) (*diskStorage, error) {
	snapshots := &SnapshotStore{fs: fs, dir: dir + "/snapshots", options: snapshot.Options{Random: options.Random, ReadOnly: options.ReadOnly}}
	orphaned := snapshots.orphaned()
	options.MustExist = options.MustExist || orphaned != nil
	log, _, err := wal.Open(fs, dir, options)
	if errors.Is(err, wal.ErrNoLog) && orphaned != nil {
		return nil, orphaned
	}
	if err != nil {
		return nil, diskError(err)
	}
	return &diskStorage{log: log, dir: dir, snapshots: snapshots}, nil
}

// openUpToDamage returns the entries before the damage in a directory, for reading.
func openUpToDamage(fs vfs.FS, dir string) *diskStorage {
	return &diskStorage{log: wal.UpToDamage(fs, dir), dir: dir}
}

// checkName returns an error once the file that the log writes to is gone.
func (s *diskStorage) checkName() error { return diskError(s.log.CheckName()) }

// Snapshots returns the store in the data directory.
func (s *diskStorage) Snapshots() *SnapshotStore { return s.snapshots }

// Load returns what is durable.
func (s *diskStorage) Load() (StorageState, error) {
	c := s.log.Contents()
	state := StorageState{
		Commit:    Index(c.Commit),
		Compacted: EntryID{Index(c.Compacted.Index), Term(c.Compacted.Term)},
		Last:      Index(c.Last.Index),
	}
	for _, t := range c.Terms {
		state.Terms = append(state.Terms, TermStart{Index(t.First), Term(t.Term)})
	}
	if c.State == nil {
		return state, nil
	}
	if err := unmarshalHardState(&state.HardState, c.State); err != nil {
		return StorageState{}, &CorruptError{File: s.dir, Reason: fmt.Sprintf("its hard state cannot be read: %v", err)}
	}
	return state, nil
}

// Save appends a batch to the log.
func (s *diskStorage) Save(batch SaveBatch) error {
	b := wal.Batch{
		Compact: wal.Position{Index: uint64(batch.Compacted.Index), Term: uint64(batch.Compacted.Term)},
		Runs:    s.runs[:0],
		Commit:  uint64(batch.Commit),
	}
	if batch.HardState != nil {
		var err error
		if s.state, err = appendHardState(batch.HardState, s.state[:0]); err != nil {
			return err
		}
		b.State = s.state
	}
	for _, r := range batch.Entries.runs {
		b.Runs = append(b.Runs, wal.Run{Term: uint64(r.term), First: uint64(r.first), Count: r.count, Body: r.body, Sum: r.sum, Summed: r.known})
	}
	err := s.log.Append(b)
	clear(b.Runs) // do not keep the bodies, which the log in memory may drop
	s.runs = b.Runs[:0]
	return diskError(err)
}

// Entries reads entries.
func (s *diskStorage) Entries(first, last Index, maxBytes int) (Entries, error) {
	if first == 0 {
		return Entries{}, fmt.Errorf("raft: entries %d to %d of a log, which starts at 1", first, last)
	}
	stored, err := s.log.Read(uint64(first), uint64(last), maxBytes)
	if err != nil {
		return Entries{}, diskError(err)
	}
	runs := make([]run, 0, len(stored))
	for _, r := range stored {
		body, err := bodyOf(r)
		if err != nil {
			return Entries{}, &CorruptError{File: s.dir, Reason: fmt.Sprintf("entries %d to %d cannot be read: %v", r.First, r.First+uint64(r.Count)-1, err)}
		}
		runs = append(runs, run{term: Term(r.Term), first: Index(r.First), count: r.Count, body: body})
	}
	return entriesUpTo(entriesFrom(entriesOfRuns(runs), first, maxBytes), last), nil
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
func (s *diskStorage) Close() error { return diskError(s.log.Close()) }

// abandon releases the directory and leaves the files as they are.
func (s *diskStorage) abandon() error { return diskError(s.log.Abandon()) }
