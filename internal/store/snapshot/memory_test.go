package snapshot

import (
	"hash/crc32"
	"io"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// unsyncedFS skips all syncs, to speed up tests that do not depend on them.
type unsyncedFS struct{ vfs.FS }

type unsyncedFile struct{ vfs.File }

func (u unsyncedFS) Create(name string) (vfs.File, error) {
	file, err := u.FS.Create(name)
	return unsyncedFile{file}, err
}

func (u unsyncedFS) Open(name string) (vfs.File, error) {
	file, err := u.FS.Open(name)
	return unsyncedFile{file}, err
}

func (unsyncedFS) SyncDir(string) error { return nil }

func (unsyncedFile) Sync() error { return nil }

// generated is a state of any size that takes no memory.
type generated struct{ at, size int64 }

func (g *generated) Read(p []byte) (int, error) {
	if g.at == g.size {
		return 0, io.EOF
	}
	n := min(int64(len(p)), g.size-g.at)
	for i := range p[:n] {
		p[i] = byte((g.at + int64(i)) * 2654435761 >> 11)
	}
	g.at += n
	return int(n), nil
}

func (g generated) checksum() uint32 {
	sum := crc32.NewIEEE()
	_, _ = io.Copy(sum, &g)
	return sum.Sum32()
}

// Taking, verifying, reading, sending or receiving a snapshot of any size needs memory for a few chunks
// only.
func TestMemoryIsBounded(t *testing.T) {
	size := testenv.Size[int64](4<<20, 64<<20)
	const bound = 4 * 256 << 10
	want := generated{size: size}.checksum()
	fs := unsyncedFS{vfs.OS()}
	base := filepath.ToSlash(t.TempDir())
	here, err := openClean(fs, base+"/here", Options{})
	require.NoError(t, err)
	there, err := openClean(fs, base+"/there", Options{})
	require.NoError(t, err)
	metadata := noise(1, 1000)

	require.Less(t, allocatedBy(func() {
		w, err := here.Create(at(10), metadata)
		require.NoError(t, err)
		_, err = io.Copy(w, &generated{size: size})
		require.NoError(t, err)
		_, err = w.Commit()
		require.NoError(t, err)
	}), uint64(bound))
	require.Less(t, allocatedBy(func() {
		_, err := openClean(fs, base+"/here", Options{})
		require.NoError(t, err)
	}), uint64(bound/8))
	require.Less(t, allocatedBy(func() { require.NoError(t, here.Verify(t.Context(), at(10))) }), uint64(bound))
	require.Less(t, allocatedBy(func() { transfer(t, here, there, at(10)) }), uint64(bound))
	require.Less(t, allocatedBy(func() {
		r, err := there.Open(at(10))
		require.NoError(t, err)
		sum := crc32.NewIEEE()
		n, err := io.Copy(sum, r)
		require.NoError(t, err)
		require.Equal(t, size, n)
		require.Equal(t, want, sum.Sum32())
		require.Equal(t, metadata, r.Metadata())
		require.NoError(t, r.Close())
	}), uint64(bound))
}

// transfer sends a file from one store to another in pieces of 64 KiB, with an interruption halfway.
func transfer(t testing.TB, here, there *Store, id ID) {
	raw, err := here.Raw(id)
	require.NoError(t, err)
	defer raw.Close()
	info := raw.Info()
	wire := make([]byte, 64<<10)
	for _, upTo := range []int64{info.Size / 2, info.Size} {
		r, err := there.Receive(info)
		require.NoError(t, err)
		for r.Next() < upTo {
			p := wire[:min(int64(len(wire)), info.Size-r.Next())]
			_, err := raw.ReadAt(p, r.Next())
			require.NoError(t, err)
			require.NoError(t, r.Write(r.Next(), p))
		}
		if upTo < info.Size {
			require.NoError(t, r.Close())
			continue
		}
		_, err = r.Commit()
		require.NoError(t, err)
	}
}
