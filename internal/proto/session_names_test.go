package raft

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func namesOf(founding uint64, from Index) SessionNames {
	return Configuration{Founding: founding, TaggedFrom: from}.SessionNames()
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
