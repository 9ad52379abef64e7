package raft

import "fmt"

// StorageState is what a Storage keeps. Of the entries it has only their positions and terms.
type StorageState struct {
	HardState HardState
	Commit    Index       // the last commit index saved; at most Last
	Compacted EntryID     // the entry before the first one kept; zero if all are kept
	Last      Index       // the last entry; Compacted.Index if none is kept
	Terms     []TermStart // where each term of the kept entries starts, in order
}

// checkStorageState returns an error if the parts of the state contradict each other.
func checkStorageState(s StorageState) error {
	next, term := s.Compacted.Index+1, s.Compacted.Term
	for i, start := range s.Terms {
		if i == 0 && start.First != next || start.First < next || start.First > s.Last || start.Term < term || i > 0 && start.Term == term {
			return fmt.Errorf("term %d starts at entry %d, which does not fit a log from %d to %d after term %d", start.Term, start.First, s.Compacted.Index+1, s.Last, term)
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

// TermStart says that the entries from First on are of Term, up to the First of the next TermStart.
type TermStart struct {
	First Index
	Term  Term
}

// SaveBatch is what one Save makes durable. Its parts take effect in this order. A batch that does
// not fit the log is an error and changes nothing.
type SaveBatch struct {
	HardState *HardState // unchanged if nil
	// Compacted is the entry after which the log starts from now on. The entries up to it are
	// removed, and the commit index becomes at least as high. If the log has no entry with this
	// index and term, all of the log is removed, and a snapshot takes its place. This happens if
	// the log ends earlier, or has another entry there, which is never committed. If Compacted is
	// zero, or not above the previous one, nothing is compacted.
	Compacted EntryID
	// Entries replace all entries of the log from Entries.First() on. The replaced entries were never
	// committed.
	// First is at most one above the last entry. So if a snapshot has just taken the place of the
	// log, Entries start right after Compacted. If Entries is empty, the log is unchanged.
	Entries Entries
	// Commit is an index known to be committed. The saved commit index never falls, and never
	// exceeds the last entry.
	Commit Index
}
