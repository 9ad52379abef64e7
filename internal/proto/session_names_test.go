package raft

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func namesOf(founding uint64, from Index) SessionNames {
	return Configuration{Founding: founding, TaggedFrom: from}.SessionNames()
}

// Each name leads back to its session in all later histories, and so does an ID from before the names.
func TestSessionNamesOutlastHistories(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, founding := range []uint64{0, 1, 1 << 63, math.MaxUint64, random.Uint64()} {
		names, ids := namesOf(founding, 2), []Index{}
		require.Equal(t, names, namesOf(WithNamesOf(founding, founding*3), 2))
		at, last := EntryID{Index: 7, Term: 2}, Index(0)
		for history := range 64 {
			id := SessionID(at)
			require.Greater(t, names.Name(id), last)
			require.Equal(t, at.Index, names.Name(id)%(1<<48))
			ids, last = append(ids, id), names.Name(id)
			for _, id := range ids {
				require.Equal(t, id, names.ID(names.Name(id), at.Term))
				require.Equal(t, id, namesOf(founding, at.Index+1).ID(id, at.Term))
			}
			if history < 3 {
				at = RestoredID(at.Index, at.Term)
			} else {
				at = EntryID{Index: at.Index + GapIndexes, Term: names.NextHistory(at.Term, random.Uint64())}
			}
		}
	}
}

func TestSessionNameOfAnotherClusterLeadsNowhere(t *testing.T) {
	own, id := namesOf(1<<63, 2), SessionID(EntryID{Index: 13, Term: 2})
	for tag := range uint64(1 << tagBits) {
		other := namesOf(tag<<(64-tagBits)|1, 2)
		require.Equal(t, other == own, own.ID(other.Name(id), 2) == id)
		require.Less(t, uint64(other.Name(id)), uint64(1<<63))
	}
}

func TestHistoryAmongTheTagsKeepsItsSessions(t *testing.T) {
	names := namesOf(1, 2)
	at := EntryID{Index: 13, Term: names.tag * TermsPerHistory}
	require.Equal(t, SessionID(at), names.ID(names.Name(SessionID(at)), at.Term))
}

func TestSessionNameWithoutTagLeadsOnlyToASessionWithout(t *testing.T) {
	names := namesOf(1<<63, 10)
	require.Equal(t, Index(9), names.Name(9))
	require.Equal(t, Index(9), names.ID(9, 2))
	require.Equal(t, noSession, names.ID(11, 2))
	for _, from := range []Index{0, 20} { // the tags have ended, and have begun again
		later := namesOf(1<<63, from)
		require.Equal(t, Index(9), later.ID(9, 2))
		require.Equal(t, Index(11), later.ID(names.Name(11), 2))
	}
}
