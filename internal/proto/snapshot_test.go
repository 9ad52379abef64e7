package raft

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Metadata without sessions has only two fields. Both forms can be read.
func TestSnapshotMetadataWithSessions(t *testing.T) {
	without := SnapshotMetadata{Configuration: ConfigurationEntry{7, []byte("members")}}
	data, err := AppendSnapshotMetadata(&without, nil)
	require.NoError(t, err)
	require.Equal(t, byte(0x92), data[0], "two fields")
	with := without
	with.Sessions = []byte("sessions")
	more, err := AppendSnapshotMetadata(&with, nil)
	require.NoError(t, err)
	for _, c := range []struct {
		want SnapshotMetadata
		data []byte
	}{{without, data}, {with, more}} {
		var read SnapshotMetadata
		require.NoError(t, UnmarshalSnapshotMetadata(&read, c.data))
		require.Equal(t, c.want, read)
	}
}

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
