package store

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/snapshot"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

type fixedView []byte

func (v fixedView) WriteTo(_ context.Context, w io.Writer) error {
	_, err := w.Write(v)
	return err
}

func (fixedView) Close() error { return nil }

func TestStreamIsWholeHoweverItIsSpooled(t *testing.T) {
	state := make([]byte, 5000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(state)
	for seed := range uint64(50) {
		random, disk := rand.New(rand.NewPCG(seed, 0)), vfs.NewMemory()
		storage, err := OpenDiskStorage(disk, "data", wal.Options{Inline: true})
		require.NoError(t, err)
		s := SnapshotsOf(storage)
		require.NoError(t, s.Open([16]byte{}))
		stream := s.Stream(t.Context(), proto.SnapshotJob{Metadata: proto.SnapshotMetadata{EntryID: proto.EntryID{Index: 1, Term: 1}}, View: fixedView(state)})
		var sent bytes.Buffer
		var last proto.ReadResult
		for maySpool := true; last.Size == 0; sent.Write(last.Data) {
			if random.IntN(20) == 0 {
				disk.SetCapacity(1)
			}
			for maySpool && random.IntN(2) == 0 {
				maySpool = stream.Spool(1 + random.IntN(500))
			}
			last = stream.Read(proto.SnapshotRead{Bytes: 1 + random.IntN(500)})
			require.NoError(t, last.Err)
		}
		require.EqualValues(t, sent.Len(), last.Size)
		file, err := snapshot.NewStream(&sent, "sent")
		require.NoError(t, err)
		got, err := io.ReadAll(file)
		require.NoError(t, err)
		require.Equal(t, state, got)
		require.NoError(t, stream.Close())
		left, _ := disk.List(s.Dir)
		require.Empty(t, left)
		require.NoError(t, storage.Close())
	}
}
