package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// A read of an earlier leadership neither closes nor replaces the file that is being
// sent, and nothing stays open after the last chunk.
func TestReadsOfTwoLeaderships(t *testing.T) {
	files := SnapshotsOf(NewMemoryStorage())
	writeSnapshot(t, files, 10)
	writeSnapshot(t, files, 20)
	older := proto.SnapshotRead{Peer: "b", ID: proto.EntryID{Index: 10, Term: 1}, Bytes: 100}
	newer := proto.SnapshotRead{Peer: "b", ID: proto.EntryID{Index: 20, Term: 1}, Bytes: 100}
	late, err := files.claim(t.Context(), older)
	require.NoError(t, err)
	require.NoError(t, files.Read(t.Context(), newer).Err)
	open := files.sending["b"]
	require.NotNil(t, open)
	files.release("b", late, true)
	require.Same(t, open, files.sending["b"])
	_, err = late.ReadAt(make([]byte, 1), 0)
	require.Error(t, err, "it is closed")

	writeSnapshot(t, files, 30) // removes the oldest snapshot, but not the one being sent
	require.ErrorContains(t, files.Read(t.Context(), older).Err, "snapshot at entry 10")
	newer.Offset = 100
	chunk := files.Read(t.Context(), newer)
	require.NoError(t, chunk.Err)
	for newer.Offset < chunk.Size {
		chunk = files.Read(t.Context(), newer)
		require.NoError(t, chunk.Err)
		newer.Offset += uint64(len(chunk.Data))
	}
	require.Empty(t, files.sending)
	require.NoError(t, files.Close())
}

// writeSnapshot writes a snapshot of several hundred bytes, up to an entry of term 1.
func writeSnapshot(t *testing.T, files *Snapshots, last proto.Index) {
	if files.Files == nil {
		require.NoError(t, files.Open([16]byte{1}))
	}
	job := proto.SnapshotJob{Metadata: proto.SnapshotMetadata{EntryID: proto.EntryID{Index: last, Term: 1}}, View: make(StateView, 500)}
	require.NoError(t, files.Write(t.Context(), job).Err)
}

func TestViewOfNoKindIsNotWritten(t *testing.T) {
	files := SnapshotsOf(NewMemoryStorage())
	require.NoError(t, files.Open([16]byte{1}))
	job := proto.SnapshotJob{Metadata: proto.SnapshotMetadata{EntryID: proto.EntryID{Index: 1, Term: 1}}, View: StateView("state")}
	require.ErrorContains(t, files.Run(t.Context(), job).Err, "no job")
	require.Zero(t, files.newestIntact())
}
