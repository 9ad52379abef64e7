package raft

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Each repetition would be a finding of its own.
func TestRosterListsEachGroupOnce(t *testing.T) {
	require.ErrorIs(t, new(Roster).Unmarshal(Roster{Entries: []RosterEntry{{Group: 1}, {Group: 1}}}.Marshal()), ErrInvalidMessage)
}

func TestTextOfARefusalIsBounded(t *testing.T) {
	_, err := ForwardedOutcome(&ForwardResponse{Code: CodeNotAccepted, Message: strings.Repeat("x", 1<<20)}, "b")
	require.ErrorIs(t, err, ErrNotAccepted)
	require.Less(t, len(err.Error()), 2*maxRefusalBytes)
}

func FuzzRoster(f *testing.F) {
	sample := Roster{Version: 3, Known: 5, HasEntries: true, Entries: []RosterEntry{{1, 2, 3, NotFailed}, {1 << 63, 0, 0, Poisoned}}}
	var read Roster
	require.NoError(f, read.Unmarshal(sample.Marshal()))
	require.Equal(f, sample, read)
	f.Add(sample.Marshal())
	f.Fuzz(func(t *testing.T, data []byte) {
		var r, again Roster
		if err := r.Unmarshal(data); err != nil {
			require.ErrorIs(t, err, ErrInvalidMessage)
			return
		}
		require.NoError(t, again.Unmarshal(r.Marshal()))
		require.Equal(t, r, again)
	})
}
