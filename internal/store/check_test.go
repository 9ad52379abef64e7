package store

import (
	"errors"
	"math"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
)

func TestMemoryStoragePassesTheCheck(t *testing.T) {
	s := NewMemoryStorage()
	require.NoError(t, CheckStorage(func() (Storage, error) { return s, nil }))
}

// brokenStorage is a MemoryStorage with one defect.
type brokenStorage struct {
	*MemoryStorage
	load    func(s *MemoryStorage) (proto.StorageState, error)
	save    func(s *MemoryStorage, batch proto.SaveBatch) error
	entries func(s *MemoryStorage, first, last proto.Index, maxBytes int) (proto.Entries, error)
}

func (b brokenStorage) Load() (proto.StorageState, error) {
	if b.load != nil {
		return b.load(b.MemoryStorage)
	}
	return b.MemoryStorage.Load()
}

func (b brokenStorage) Save(batch proto.SaveBatch) error {
	if b.save != nil {
		return b.save(b.MemoryStorage, batch)
	}
	return b.MemoryStorage.Save(batch)
}

func (b brokenStorage) Entries(first, last proto.Index, maxBytes int) (proto.Entries, error) {
	if b.entries != nil {
		return b.entries(b.MemoryStorage, first, last, maxBytes)
	}
	return b.MemoryStorage.Entries(first, last, maxBytes)
}

// alterLoad returns a storage that changes what Load returns.
func alterLoad(change func(s *proto.StorageState)) brokenStorage {
	return brokenStorage{load: func(s *MemoryStorage) (proto.StorageState, error) {
		state, err := s.Load()
		change(&state)
		return state, err
	}}
}

// alterSave returns a storage that changes each batch before it saves it.
func alterSave(change func(s *MemoryStorage, batch *proto.SaveBatch)) brokenStorage {
	return brokenStorage{save: func(s *MemoryStorage, batch proto.SaveBatch) error {
		change(s, &batch)
		return s.Save(batch)
	}}
}

// refuseSave returns a storage that refuses some batches.
func refuseSave(is func(s *MemoryStorage, batch proto.SaveBatch) bool) brokenStorage {
	return brokenStorage{save: func(s *MemoryStorage, batch proto.SaveBatch) error {
		if is(s, batch) {
			return errWrong
		}
		return s.Save(batch)
	}}
}

var errWrong = errors.New("wrong")

func loadedState(s *MemoryStorage) proto.StorageState {
	state, _ := s.Load()
	return state
}

// changeLog changes the log under its lock, because other goroutines may read it.
func changeLog(s *MemoryStorage, change func(l *memoryLog)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.memoryLog)
}

// replacesLog reports whether a batch discards the whole log.
func replacesLog(s *MemoryStorage, batch proto.SaveBatch) bool {
	to := batch.Compacted
	return to.Index > s.compacted.Index && (to.Index > s.last() || s.term(to.Index) != to.Term)
}

// alterHardState returns a storage that changes each hard state before it saves it.
func alterHardState(change func(state *proto.HardState)) brokenStorage {
	return alterSave(func(_ *MemoryStorage, batch *proto.SaveBatch) {
		if batch.HardState != nil {
			state := proto.CloneHardState(*batch.HardState)
			change(&state)
			batch.HardState = &state
		}
	})
}

// brokenStorages maps a part of the error of CheckStorage to a storage that causes it.
var brokenStorages = map[string]brokenStorage{
	"after nothing: Load: want HardState.Term 0, got 1": alterLoad(func(s *proto.StorageState) { s.HardState.Term = max(1, s.HardState.Term) }),
	"Load: want HardState.VotedFor b, got ":             alterHardState(func(state *proto.HardState) { state.VotedFor = "" }),
	"Load: want HardState.ID a, got b":                  alterHardState(func(state *proto.HardState) { state.ID = "b" }),
	"Load: want HardState.Incarnation 184":              alterHardState(func(state *proto.HardState) { state.Incarnation &= math.MaxInt64 }),
	"Load: want HardState.Fingerprint [1 0":             alterHardState(func(state *proto.HardState) { state.Fingerprint[15] = 0 }),
	"Load: want HardState.Contacts [{b 7}":              alterHardState(func(state *proto.HardState) { state.Contacts = nil }),
	"Load: want HardState.Configurations [{1 [145":      alterHardState(func(state *proto.HardState) { state.Configurations = nil }),
	"Load: want HardState.Term 1, got 2":                alterHardState(func(state *proto.HardState) { state.Term++ }),
	"Load: want Commit 6, got 99": alterLoad(func(s *proto.StorageState) {
		if s.Commit == 6 {
			s.Commit = 99
		}
	}),
	"after Save of a commit index that is lower than before and a restart: Load: want Commit 4, got 3": alterSave(
		func(s *MemoryStorage, batch *proto.SaveBatch) {
			if batch.Commit > 0 {
				s.commit = 0
			}
		}),
	"after Save of a commit index and a restart: Load: want Commit 4, got 2": alterSave(func(_ *MemoryStorage, batch *proto.SaveBatch) {
		if batch.Entries.Len() == 0 {
			batch.Commit = 0
		}
	}),
	"Load: want Terms [{1 1} {2 2}], got [{1 1} {2 2} {4 2}]": alterLoad(func(s *proto.StorageState) {
		if s.Last == 4 {
			s.Terms = append(s.Terms, proto.TermStart{First: 4, Term: 2})
		}
	}),
	"Load: want Last 1, got 0":                              alterLoad(func(s *proto.StorageState) { s.Last = 0 }),
	"after Save of a first batch: want no error, got wrong": {save: func(*MemoryStorage, proto.SaveBatch) error { return errWrong }},
	"after Save of an entry in place of the last one: want no error, got wrong": {save: func(s *MemoryStorage, batch proto.SaveBatch) error {
		if first := batch.Entries.First(); first > 0 && first <= s.last() {
			return errWrong
		}
		return s.Save(batch)
	}},
	"after Save of an entry in place of four: Entries(11, 11): want an error, since the last entry is 10, got none": {
		save: func(s *MemoryStorage, batch proto.SaveBatch) error {
			first, last := batch.Entries.First(), proto.LastIndex(batch.Entries)
			rest := proto.EntriesFrom(proto.EntriesOfRuns(s.runs), last+1, math.MaxInt)
			err := s.Save(batch)
			if first > 0 && rest.Len() > 1 {
				s.runs = append(s.runs, proto.RunsOf(rest)...) // only what was overwritten is gone
			}
			return err
		},
	},
	"after Save of entry 14 after entry 12: want an error, got none": {save: func(s *MemoryStorage, batch proto.SaveBatch) error {
		if batch.Entries.First() > s.last()+1 {
			return nil
		}
		return s.Save(batch)
	}},
	"and a restart: Load: want HardState.Term 9, got 99": {save: func(s *MemoryStorage, batch proto.SaveBatch) error {
		if batch.HardState != nil {
			s.hardState = *batch.HardState // though the batch may be refused
		}
		return s.Save(batch)
	}},
	"Entries(1, 1, 1048576): want one entry at least, got none": {
		entries: func(s *MemoryStorage, first, last proto.Index, maxBytes int) (proto.Entries, error) {
			if last == 1 {
				return proto.Entries{}, nil
			}
			return s.Entries(first, last, maxBytes)
		},
	},
	"want one entry at least, got none": {entries: func(s *MemoryStorage, first, last proto.Index, maxBytes int) (proto.Entries, error) {
		entries, err := s.Entries(first, last, maxBytes)
		if entries.Size() > maxBytes {
			return proto.Entries{}, err
		}
		return entries, err
	}},
	"want at most 0 bytes, got": {entries: func(s *MemoryStorage, first, last proto.Index, _ int) (proto.Entries, error) {
		return s.Entries(first, last, 1<<20)
	}},
	": want nothing after entry ": {entries: func(s *MemoryStorage, first, _ proto.Index, maxBytes int) (proto.Entries, error) {
		return s.Entries(first, max(first, loadedState(s).Last), maxBytes)
	}},
	"want an error other than ErrCompacted": {entries: func(s *MemoryStorage, first, last proto.Index, maxBytes int) (proto.Entries, error) {
		if first == 0 {
			return proto.Entries{}, proto.ErrCompacted
		}
		return s.Entries(first, last, maxBytes)
	}},
	"Entries(1, 13) of a log from 1 to 12: want an error other than ErrCompacted, got": {
		entries: func(s *MemoryStorage, first, last proto.Index, maxBytes int) (proto.Entries, error) {
			return s.Entries(first, min(max(first, last), max(first, loadedState(s).Last)), maxBytes)
		},
	},
	"after Save while Entries runs: ": {entries: func(s *MemoryStorage, first, last proto.Index, maxBytes int) (proto.Entries, error) {
		if loadedState(s).Last > 2030 && first < 2000 && maxBytes < 1<<20 {
			return proto.Entries{}, errWrong
		}
		return s.Entries(first, last, maxBytes)
	}},
	"after Save of Compacted 1: Entries(1, 1): want ErrCompacted, got <nil>": alterSave(
		func(_ *MemoryStorage, batch *proto.SaveBatch) { batch.Compacted = proto.EntryID{} }),
	"after Save of Compacted 1: Entries(1, 1): want ErrCompacted, got wrong": {
		entries: func(s *MemoryStorage, first, last proto.Index, maxBytes int) (proto.Entries, error) {
			entries, err := s.Entries(first, last, maxBytes)
			if errors.Is(err, proto.ErrCompacted) {
				err = errWrong
			}
			return entries, err
		},
	},
	"Load: want Compacted {1 1}, got {1 0}": alterLoad(func(s *proto.StorageState) { s.Compacted.Term = 0 }),
	"after Save of Compacted 1: Entries(2,": alterSave(func(s *MemoryStorage, batch *proto.SaveBatch) {
		if to := &batch.Compacted; to.Index > 0 {
			*to = proto.EntryID{Index: to.Index + 1, Term: s.term(to.Index + 1)}
		}
	}),
	"after Save of Compacted 1: Entries(2, 2156, 1048576): want entries, got the error": {save: func(s *MemoryStorage, batch proto.SaveBatch) error {
		err := s.Save(batch)
		if batch.Compacted.Index == s.compacted.Index && batch.Compacted.Index > 0 {
			changeLog(s, func(l *memoryLog) { l.runs = nil })
		}
		return err
	}},
	"after Save of Compacted 5: want no error, got wrong": refuseSave(func(s *MemoryStorage, batch proto.SaveBatch) bool {
		return batch.Compacted.Index > 0 && batch.Compacted.Index == s.compacted.Index
	}),
	"after Save of Compacted 2 and a restart: Load: want Compacted {5 3}, got {2 2}": {save: func(s *MemoryStorage, batch proto.SaveBatch) error {
		err := s.Save(batch)
		if batch.Compacted.Index > 0 {
			changeLog(s, func(l *memoryLog) { l.compacted = batch.Compacted })
		}
		return err
	}},
	"after Save of entries and a Compacted of before: want no error, got": alterSave(func(s *MemoryStorage, batch *proto.SaveBatch) {
		if to := batch.Compacted; to.Index > 0 && to.Index <= s.compacted.Index && to.Term != s.compacted.Term {
			changeLog(s, func(l *memoryLog) { l.runs = nil })
		}
	}),
	"after Save of entries and a Compacted of before: Entries(": {save: func(s *MemoryStorage, batch proto.SaveBatch) error {
		if to := batch.Compacted; to.Index > 0 && to.Index < s.compacted.Index {
			return nil
		}
		return s.Save(batch)
	}},
	"after Save of Compacted 405 while Entries runs: ": {entries: func(s *MemoryStorage, first, last proto.Index, maxBytes int) (proto.Entries, error) {
		if loadedState(s).Compacted.Index > 0 && first > 405 && maxBytes < 1<<20 {
			return proto.Entries{}, errWrong
		}
		return s.Entries(first, last, maxBytes)
	}},
	"after Save of all parts of a batch, with entries after the last one and a restart: Load: want HardState.VotedFor c, got ": alterSave(
		func(s *MemoryStorage, batch *proto.SaveBatch) {
			if batch.Compacted.Index > s.compacted.Index {
				batch.HardState = nil
			}
		}),
	"after Save of all parts of a batch, with entries after the last one: Entries(": alterSave(func(s *MemoryStorage, batch *proto.SaveBatch) {
		if batch.Compacted.Index > s.compacted.Index {
			batch.Entries = proto.Entries{}
		}
	}),
	"after Save of a Compacted beyond the commit index: want no error, got wrong": refuseSave(func(s *MemoryStorage, batch proto.SaveBatch) bool {
		return batch.Compacted.Index > s.commit
	}),
	"after Save of a Compacted beyond the commit index and a restart: Load: want Commit 2144, got 2142": {
		save: func(s *MemoryStorage, batch proto.SaveBatch) error {
			commit := max(s.commit, batch.Commit)
			err := s.Save(batch)
			s.commit = min(s.commit, commit)
			return err
		},
	},
	"after Save of a Compacted with entries in place of others: want no error, got wrong": refuseSave(func(s *MemoryStorage, batch proto.SaveBatch) bool {
		return batch.Compacted.Index > s.compacted.Index && batch.Entries.First() > 0 && batch.Entries.First() <= s.last()
	}),
	"after Save of a Compacted with entries in place of all the others: want no error, got wrong": refuseSave(
		func(s *MemoryStorage, batch proto.SaveBatch) bool {
			return batch.Compacted.Index > s.compacted.Index && batch.Entries.First() == batch.Compacted.Index+1
		}),
	"after Save of Compacted 2148: want no error, got wrong": refuseSave(func(s *MemoryStorage, batch proto.SaveBatch) bool {
		return batch.Compacted.Index > s.compacted.Index && batch.Compacted.Index == s.last()
	}),
	"after Save of a Compacted after the last entry: want no error, got wrong": refuseSave(func(s *MemoryStorage, batch proto.SaveBatch) bool {
		return batch.Compacted.Index > s.last()
	}),
	"after Save of a Compacted after the last entry and a restart: Load: want Compacted {": alterSave(func(s *MemoryStorage, batch *proto.SaveBatch) {
		if batch.Compacted.Index > s.last() {
			batch.Compacted = proto.EntryID{Index: s.last(), Term: s.term(s.last())}
		}
	}),
	"after Save of a Compacted of another term: want no error, got wrong": refuseSave(func(s *MemoryStorage, batch proto.SaveBatch) bool {
		return replacesLog(s, batch) && batch.Compacted.Index <= s.last()
	}),
	"after Save of a Compacted of another term: Entries(2168, 2168): want an error": {save: func(s *MemoryStorage, batch proto.SaveBatch) error {
		tail := proto.EntriesFrom(proto.EntriesOfRuns(s.runs), batch.Compacted.Index+1, math.MaxInt)
		kept := replacesLog(s, batch) && tail.Len() > 0
		err := s.Save(batch)
		if kept {
			changeLog(s, func(l *memoryLog) { l.runs = proto.RunsOf(tail) })
		}
		return err
	}},
	"after Save of a Compacted of another term and a restart: Load: want Commit ": {save: func(s *MemoryStorage, batch proto.SaveBatch) error {
		commit := min(batch.Commit, s.last())
		err := s.Save(batch)
		s.commit = max(s.commit, commit) // as far as the log went before
		return err
	}},
	"after Save of a Compacted of another term for the last entry and a restart: Load: want Compacted {": alterSave(
		func(s *MemoryStorage, batch *proto.SaveBatch) {
			if replacesLog(s, *batch) && batch.Compacted.Index == s.last() {
				batch.Compacted.Term = s.term(s.last())
			}
		}),
	"after Save of all parts of a batch, with a Compacted of another term: want no error, got wrong": refuseSave(
		func(s *MemoryStorage, batch proto.SaveBatch) bool {
			return replacesLog(s, batch) && batch.Compacted.Index <= s.last() && batch.Entries.Len() > 0
		}),
	"after Save of all parts of a batch, with a Compacted after the last entry: want no error, got wrong": refuseSave(
		func(s *MemoryStorage, batch proto.SaveBatch) bool {
			return batch.Compacted.Index > s.last() && batch.Entries.Len() > 0
		}),
	"after Save of all parts of a batch, with a Compacted after the last entry: Entries(": alterSave(func(s *MemoryStorage, batch *proto.SaveBatch) {
		if batch.Compacted.Index > s.last() {
			batch.Entries = proto.Entries{}
		}
	}),
	"after Save of a Compacted after the last entry while Entries runs: ": {
		entries: func(s *MemoryStorage, first, last proto.Index, maxBytes int) (proto.Entries, error) {
			if loadedState(s).HardState.Term == 20 && maxBytes < 1<<20 {
				return proto.Entries{}, errWrong
			}
			return s.Entries(first, last, maxBytes)
		},
	},
	"after Save of a Compacted of another term for a committed entry: want an error, got none": {
		save: func(s *MemoryStorage, batch proto.SaveBatch) error {
			if replacesLog(s, batch) && batch.Compacted.Index <= s.commit {
				return nil
			}
			return s.Save(batch)
		},
	},
	"after Save of an entry that is compacted in the same batch: want an error, got none": {save: func(s *MemoryStorage, batch proto.SaveBatch) error {
		if first := batch.Entries.First(); first > 0 && first <= batch.Compacted.Index {
			return nil
		}
		return s.Save(batch)
	}},
	"after Save of a Compacted of another term with entries that go on after the last one: want an error, got none": {
		save: func(s *MemoryStorage, batch proto.SaveBatch) error {
			if batch.Entries.First() > batch.Compacted.Index+1 {
				batch.Compacted = proto.EntryID{}
			}
			return s.Save(batch)
		},
	},
	"after Save of a Compacted after the last entry with entries that do not go on there and a restart: Load: want Compacted {": {
		save: func(s *MemoryStorage, batch proto.SaveBatch) error {
			if batch.Compacted.Index > s.last() {
				changeLog(s, func(l *memoryLog) { _ = l.compact(batch.Compacted) }) // though the batch may be refused
			}
			return s.Save(batch)
		},
	},
}

func TestCheckStorageReportsEachDefect(t *testing.T) {
	t.Parallel()
	for i, words := range proto.SortedKeys(brokenStorages) {
		if i%testenv.Size(8, 1) != 0 {
			continue
		}
		s := brokenStorages[words]
		s.MemoryStorage = NewMemoryStorage()
		err := CheckStorage(func() (Storage, error) { return s, nil })
		assert.ErrorContains(t, err, words)
	}
	require.ErrorContains(t, CheckStorage(func() (Storage, error) { return nil, errWrong }), "cannot open the storage: wrong")
	require.ErrorContains(t, CheckStorage(func() (Storage, error) { return NewMemoryStorage(), nil }),
		"after Save of a first batch and a restart: Load: want HardState.ID a, got ")
	s := brokenStorage{load: func(*MemoryStorage) (proto.StorageState, error) { return proto.StorageState{}, errWrong }}
	require.ErrorContains(t, CheckStorage(func() (Storage, error) { return s, nil }), "Load: want no error, got wrong")
}
