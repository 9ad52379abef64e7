package raft

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSessionsOfVersion020KeepTheirNames(t *testing.T) {
	for _, recoveries := range []Term{0, 1, 2, maxRecoveries} {
		for _, elections := range []Term{0, 1, 1 << 20} {
			require.Equal(t, 77+Index(recoveries)<<48, EntryID{77, recoveries<<32 + elections}.session())
		}
	}
}

func TestTermsAndSessionsRiseThroughAllHistories(t *testing.T) {
	last := EntryID{1 << 40, 5}
	for n := range uint64(maxRecoveries) {
		first := EntryID{last.Index + 1, last.Term.nextHistory(n % 2 * math.MaxUint64)}
		require.True(t, first.Term > last.Term && first.session() > last.session(), "%v follows %v", first, last)
		last = EntryID{first.Index + 1, first.Term + firstTerms}
		require.True(t, first.Term.isDrawn() && last.Term.isDrawn() && last.Term.recoveries() == Term(n+1), "%v to %v", first, last)
		last.Term -= firstTerms / 2
	}
}
