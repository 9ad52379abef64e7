package raft

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// docs/internals/formats.md states these numbers.
func TestHistoriesInARow(t *testing.T) {
	inARow := func(draw func(left Term) uint64) (n int) {
		for last := (EntryID{1 << 40, 5}); HistoryOf(last.Term) < LastHistory; n++ {
			first := EntryID{last.Index + 1, NextHistory(last.Term, draw(LastHistory-HistoryOf(last.Term)))}
			if first.Term <= last.Term || SessionID(first) <= SessionID(last) || HistoryOf(first.Term) > LastHistory {
				t.Fatalf("%v follows %v", first, last)
			}
			last = first
		}
		return n
	}
	require.GreaterOrEqual(t, inARow(func(left Term) uint64 { return uint64(max(1, left/8)-1) << 32 }), 75)
	random := rand.New(rand.NewPCG(1, 2))
	sum := 0
	for range 100 {
		sum += inARow(func(Term) uint64 { return random.Uint64() })
	}
	require.InDelta(t, 140, sum/100, 5)
}

func TestFirstRecoveryDrawsFrom8191Histories(t *testing.T) {
	histories := map[Term]bool{}
	for random := range uint64(1 << 14) {
		histories[HistoryOf(NextHistory(Term(7), random<<32|1))] = true
	}
	require.Len(t, histories, 8191)
}
