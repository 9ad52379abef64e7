package raft

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A snapshot without sessions has an empty table before these fields, which must read as none.
func TestSnapshotTellsReadersWithOrWithoutSessions(t *testing.T) {
	for _, sessions := range [][]byte{nil, {0x93, 1, 1, 0x90}} {
		m := SnapshotMetadata{Configuration: ConfigurationEntry{Index: 1, Data: []byte("members")}, Sessions: sessions}
		*ForReadersIn(&m) = ForReaders{IdleAfter: EntryID{Index: 7, Term: 2}, RetainedFrom: 5}
		data, err := AppendSnapshotMetadata(&m, nil)
		require.NoError(t, err)
		var read SnapshotMetadata
		require.NoError(t, UnmarshalSnapshotMetadata(&read, data))
		require.Equal(t, m, read)
	}
}
