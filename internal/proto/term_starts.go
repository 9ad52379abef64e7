package raft

import (
	"errors"
	"fmt"
	"sort"
)

// TermStart says that the entries from First on are of Term, up to the First of the next TermStart.
type TermStart struct {
	First Index
	Term  Term
}

// TermStarts are the terms of a log, each with its first entry.
type TermStarts []TermStart

// TermStartsOf returns where each term starts.
func TermStartsOf(e Entries) TermStarts {
	var starts TermStarts
	for i, r := range e.runs {
		if i == 0 || r.Term != e.runs[i-1].Term {
			starts = append(starts, TermStart{r.First, r.Term})
		}
	}
	return starts
}

// Position returns the number of the term that holds index, or -1.
func (s TermStarts) Position(index Index) int {
	return sort.Search(len(s), func(i int) bool { return s[i].First > index }) - 1
}

// Term returns the term of the entry at index, which must not be before the first start.
func (s TermStarts) Term(index Index) Term { return s[s.Position(index)].Term }

// Check returns an error unless entries that were read from a storage have the expected indexes and terms:
// at least one from first on, and none after last.
func (s TermStarts) Check(entries Entries, first, last Index) error {
	next := first
	for _, r := range entries.runs {
		if r.First != next || r.Count == 0 || r.Last() > last || s.Term(r.First) != r.Term || s.Term(r.Last()) != r.Term {
			return fmt.Errorf("entries %d to %d of term %d were read where entries from %d on are of term %d",
				r.First, r.Last(), r.Term, next, s.Term(next))
		}
		next = r.Last() + 1
	}
	if next == first {
		return errors.New("nothing was read")
	}
	return nil
}
