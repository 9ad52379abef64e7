package store

import (
	"errors"
	"fmt"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/wal"
	"github.com/raft/raft/internal/wire"
)

// The conversions between the values of Raft and those of package wal.

// BatchEncoder converts the batches of one storage, one at a time, and reuses their memory.
type BatchEncoder struct {
	state []byte
	runs  []wal.Run
	few   [2]wal.Run // the array of runs, until more are needed
}

// Encode returns a batch for the log. It is valid until End is called.
func (e *BatchEncoder) Encode(batch proto.SaveBatch) (wal.Batch, error) {
	b := wal.Batch{
		Compact: wal.Position{Index: uint64(batch.Compacted.Index), Term: uint64(batch.Compacted.Term)},
		Commit:  uint64(batch.Commit),
	}
	if batch.HardState != nil {
		var err error
		if e.state, err = proto.AppendHardState(batch.HardState, e.state[:0]); err != nil {
			return wal.Batch{}, err
		}
		b.State = e.state
	}
	if e.runs == nil {
		e.runs = e.few[:0]
	}
	for _, r := range proto.RunsOf(batch.Entries) {
		e.runs = append(e.runs, wal.Run{Term: uint64(r.Term), First: uint64(r.First), Count: r.Count, Body: r.Body, Sum: r.Sum, Summed: r.Known})
	}
	b.Runs = e.runs
	return b, nil
}

// End converts the log's error for a batch into the result of its Save.
func (e *BatchEncoder) End(batch proto.SaveBatch, err error) error {
	clear(e.runs) // do not keep the bodies, which the log in memory may drop
	clear(e.few[:])
	e.runs = e.runs[:0]
	if errors.Is(err, wal.ErrNoSpace) {
		return &UnsavedError{proto.WithSentinel(err, proto.ErrDiskFull), batch}
	}
	return DiskError(err)
}

// stateOf decodes the contents of a log in a directory.
func stateOf(c wal.Contents, dir string) (proto.StorageState, error) {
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
		return proto.StorageState{}, &proto.CorruptError{File: dir, Reason: fmt.Sprintf("its hard state cannot be read: %v", err)}
	}
	return state, nil
}

// readEntries is [Storage].Entries for a log in a directory.
func readEntries(read func(first, last uint64, maxBytes int) ([]wal.Run, error), dir string, first, last proto.Index, maxBytes int) (proto.Entries, error) {
	if first == 0 {
		return proto.Entries{}, fmt.Errorf("raft: entries %d to %d of a log, which starts at 1", first, last)
	}
	stored, err := read(uint64(first), uint64(last), maxBytes)
	if err != nil {
		return proto.Entries{}, DiskError(err)
	}
	runs := make([]proto.EntryRun, 0, len(stored))
	for _, r := range stored {
		body, err := bodyOf(r)
		if err != nil {
			return proto.Entries{}, &proto.CorruptError{File: dir,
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
