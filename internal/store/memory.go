package store

import (
	"fmt"
	"math"
	"slices"
	"sync"

	proto "github.com/raft/raft/internal/proto"
)

// MemoryStorage is a [Storage] in memory, for tests and for clusters whose data may vanish with
// their processes. It keeps only what was saved: a new node with the MemoryStorage of a stopped one
// continues where that one stopped.
type MemoryStorage struct {
	mu        sync.Mutex
	hardState proto.HardState
	memoryLog
	snapshots *SnapshotStore
}

// NewMemoryStorage returns an empty MemoryStorage.
func NewMemoryStorage() *MemoryStorage {
	return &MemoryStorage{snapshots: NewMemorySnapshotStore()}
}

// Snapshots returns a store that is in memory too.
func (s *MemoryStorage) Snapshots() *SnapshotStore { return s.snapshots }

// Load returns what was saved.
func (s *MemoryStorage) Load() (proto.StorageState, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	state := proto.StorageState{HardState: proto.CloneHardState(s.hardState), Commit: s.commit, Compacted: s.compacted, Last: s.last()}
	state.Terms = proto.TermStartsOf(proto.EntriesOfRuns(s.runs))
	return state, nil
}

// Save keeps the batch. It returns [proto.ErrInvalidMessage] for one that does not fit the log: entries
// after a gap, or a conflict with committed entries.
func (s *MemoryStorage) Save(batch proto.SaveBatch) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	log := s.memoryLog
	if err := log.compact(batch.Compacted); err != nil {
		return err
	}
	if err := log.append(batch.Entries); err != nil {
		return err
	}
	log.commit = max(log.commit, min(batch.Commit, log.last()))
	s.memoryLog = log
	if batch.HardState != nil {
		s.hardState = proto.CloneHardState(*batch.HardState)
	}
	return nil
}

// Entries returns entries from first up to last.
func (s *MemoryStorage) Entries(first, last proto.Index, maxBytes int) (proto.Entries, error) {
	s.mu.Lock()
	runs, compacted, end := s.runs, s.compacted.Index, s.last()
	s.mu.Unlock()
	switch {
	case first <= compacted && first > 0:
		return proto.Entries{}, fmt.Errorf("%w: entry %d of a log that starts at %d", proto.ErrCompacted, first, compacted+1)
	case first == 0 || first > last || last > end:
		return proto.Entries{}, fmt.Errorf("raft: entries %d to %d of a log from %d to %d", first, last, compacted+1, end)
	}
	return proto.EntriesUpTo(proto.EntriesFrom(proto.EntriesOfRuns(runs), first, maxBytes), last), nil
}

// memoryLog is the log of a MemoryStorage. Changing a memoryLog does not change its copies.
type memoryLog struct {
	commit    proto.Index
	compacted proto.EntryID
	runs      []proto.EntryRun // elements below len are never overwritten, because readers share them
}

// compact applies [proto.SaveBatch].Compacted to the log.
func (l *memoryLog) compact(to proto.EntryID) error {
	if to.Index <= l.compacted.Index {
		return nil
	}
	switch has := to.Index <= l.last() && l.term(to.Index) == to.Term; {
	case has:
		l.runs = slices.Clone(proto.RunsOf(proto.EntriesFrom(proto.EntriesOfRuns(l.runs), to.Index+1, math.MaxInt))) // so that the old runs can be freed
	case to.Index <= l.commit:
		return fmt.Errorf("%w: cannot compact the log up to entry %d of term %d: it is committed up to %d and has another entry there",
			proto.ErrInvalidMessage, to.Index, to.Term, l.commit)
	default:
		l.runs = nil
	}
	l.compacted = to
	l.commit = max(l.commit, to.Index)
	return nil
}

// append applies [proto.SaveBatch].Entries to the log.
func (l *memoryLog) append(entries proto.Entries) error {
	first := entries.First()
	if first == 0 {
		return nil
	}
	if first <= l.commit || first > l.last()+1 {
		return fmt.Errorf("%w: entries at %d do not continue a log that ends at %d and is committed up to %d",
			proto.ErrInvalidMessage, first, l.last(), l.commit)
	}
	if first <= l.last() {
		l.runs = proto.RunsOf(proto.EntriesUpTo(proto.EntriesOfRuns(l.runs), first-1)) // clipped, so the next append copies
	}
	l.runs = append(l.runs, proto.RunsOf(entries)...)
	return nil
}

func (l *memoryLog) last() proto.Index {
	return max(l.compacted.Index, proto.LastIndex(proto.EntriesOfRuns(l.runs)))
}

// term returns the term of an entry that the log has.
func (l *memoryLog) term(index proto.Index) proto.Term {
	return proto.TermAt(proto.EntriesOfRuns(l.runs), index)
}
