package raft

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// FuzzSnapshotMetadata decodes arbitrary bytes as the metadata of a snapshot.
func FuzzSnapshotMetadata(f *testing.F) {
	for _, sessions := range [][]byte{nil, []byte("sessions")} {
		m := SnapshotMetadata{Configuration: ConfigurationEntry{5, []byte("members")}, Sessions: sessions}
		data, err := AppendSnapshotMetadata(&m, nil)
		require.NoError(f, err)
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var m, again SnapshotMetadata
		if err := UnmarshalSnapshotMetadata(&m, data); err != nil {
			require.ErrorIs(t, err, ErrInvalidMessage)
			return
		}
		once, err := AppendSnapshotMetadata(&m, nil)
		require.NoError(t, err)
		require.NoError(t, UnmarshalSnapshotMetadata(&again, once))
		twice, err := AppendSnapshotMetadata(&again, nil)
		require.NoError(t, err)
		require.Equal(t, once, twice)
	})
}
