package raft

import (
	"fmt"
)

// StorageState is what a Storage keeps.
// The root package documents its fields.
type StorageState struct {
	HardState HardState
	Commit    Index
	Compacted EntryID
	Last      Index
	Terms     []TermStart
}

// CheckStorageState returns an error if the parts of the state contradict each other.
func CheckStorageState(s StorageState) error {
	next, term := s.Compacted.Index+1, s.Compacted.Term
	for i, start := range s.Terms {
		if i == 0 && start.First != next || start.First < next || start.First > s.Last || start.Term < term || i > 0 && start.Term == term {
			return fmt.Errorf("term %d starts at entry %d, which does not fit a log from %d to %d after term %d",
				start.Term, start.First, s.Compacted.Index+1, s.Last, term)
		}
		next, term = start.First+1, start.Term
	}
	switch {
	case s.Last != s.Compacted.Index && len(s.Terms) == 0 || s.Last < s.Compacted.Index:
		return fmt.Errorf("a log from %d to %d has terms %v", s.Compacted.Index+1, s.Last, s.Terms)
	case s.Commit > s.Last || s.Commit < s.Compacted.Index:
		return fmt.Errorf("commit index %d does not fit a log from %d to %d", s.Commit, s.Compacted.Index+1, s.Last)
	case term > s.HardState.Term:
		return fmt.Errorf("the log ends in term %d, later than term %d of the hard state", term, s.HardState.Term)
	}
	return nil
}

// SaveBatch is what one Save makes durable. The root package documents its fields. If the log lacks the entry Compacted, a
// snapshot is replacing the log. Entries that a snapshot or other entries replace were never committed.
type SaveBatch struct {
	HardState *HardState
	Compacted EntryID
	Entries   Entries
	Commit    Index
}
