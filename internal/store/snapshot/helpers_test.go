package snapshot

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

const dir = "snapshots"

func TestMain(m *testing.M) {
	testenv.Begin()
	os.Exit(m.Run())
}

// smallOptions returns options for small files, which are equal for equal seeds.
func smallOptions(seed uint64) Options {
	return Options{
		Fingerprint: [16]byte{0: 0xf1, 15: 0x1f}, ChunkBytes: 100, SyncBytes: 250,
		Random: rand.New(rand.NewPCG(seed, 0)).Uint64,
	}
}

// openClean opens a directory and removes what was left behind there.
func openClean(fs vfs.FS, dir string, options Options) (*Store, error) {
	s, err := Open(fs, dir, options)
	if err != nil {
		return nil, err
	}
	if err := s.Clean(); err != nil {
		return nil, err
	}
	return s, nil
}

func open(t testing.TB, fs vfs.FS, options Options) *Store {
	t.Helper()
	s, err := openClean(fs, dir, options)
	require.NoError(t, err)
	return s
}

// noise returns n random bytes that depend only on the seed.
func noise(seed uint64, n int) []byte {
	b := make([]byte, n)
	for i, random := 0, rand.New(rand.NewPCG(seed, 1)); i < n; i++ {
		b[i] = byte(random.Uint32())
	}
	return b
}

// contentsCache holds the results of contents by index, because the crash tests need them very often.
var contentsCache sync.Map

// contents returns the metadata and data of a test snapshot, which follow from its index. The caller
// must not change them.
func contents(id ID) (metadata, data []byte) {
	if cached, ok := contentsCache.Load(id.Index); ok {
		both := cached.([2][]byte)
		return both[0], both[1]
	}
	random := rand.New(rand.NewPCG(id.Index, 2))
	metadata, data = noise(id.Index, random.IntN(250)), noise(id.Index+1<<32, random.IntN(1500))
	contentsCache.Store(id.Index, [2][]byte{metadata, data})
	return metadata, data
}

func at(index uint64) ID { return ID{index, index/10 + 1} }

// take writes a snapshot, and commits it if commit is set.
func take(s *Store, id ID, commit bool) (*Writer, error) {
	metadata, data := contents(id)
	w, err := s.Create(id, metadata)
	if err != nil {
		return nil, err
	}
	if _, err := w.Write(data); err != nil || !commit {
		return w, err
	}
	_, err = w.Commit()
	return w, err
}

func mustTake(t testing.TB, s *Store, ids ...ID) {
	t.Helper()
	for _, id := range ids {
		_, err := take(s, id, true)
		require.NoError(t, err)
	}
}

// check reads a snapshot in pieces, and compares it with the expected contents.
func check(s *Store, id ID) error {
	r, err := s.Open(id)
	if err != nil {
		return err
	}
	defer r.Close()
	metadata, data := contents(id)
	if !bytes.Equal(r.Metadata(), metadata) {
		return errors.New("the metadata differs")
	}
	got, err := io.ReadAll(&unevenReader{r, 0})
	if err != nil {
		return err
	}
	if !bytes.Equal(got, data) || r.DataSize() != int64(len(data)) || r.Info().ID != id {
		return errors.New("the data differs")
	}
	return s.Verify(context.Background(), id)
}

// unevenReader reads pieces of changing length.
type unevenReader struct {
	io.Reader
	n int
}

func (o *unevenReader) Read(p []byte) (int, error) {
	o.n = o.n*7%191 + 1
	return o.Reader.Read(p[:min(len(p), o.n)])
}

// checkedIDs returns the listed snapshots, which must be intact.
func checkedIDs(t testing.TB, s *Store) []ID {
	t.Helper()
	var found []ID
	for _, info := range s.List() {
		require.NoError(t, info.Err)
		require.NoError(t, check(s, info.ID))
		found = append(found, info.ID)
	}
	return found
}

// fileNames returns the names of the files on a disk.
func fileNames(disk *vfs.Memory) []string {
	var found []string
	for _, name := range slices.Sorted(maps.Keys(disk.Files())) {
		found = append(found, strings.TrimPrefix(name, dir+"/"))
	}
	return found
}

func namesOf(ids ...ID) []string {
	var names []string
	for _, id := range ids {
		names = append(names, fileName(id))
	}
	slices.Sort(names)
	return names
}

// remoteFile is a snapshot file of another node.
type remoteFile struct {
	Info
	bytes []byte
}

// newRemoteFile takes a snapshot on another node. Different seeds give different files.
func newRemoteFile(t testing.TB, id ID, seed uint64) remoteFile {
	t.Helper()
	options := smallOptions(seed*1000 + id.Index)
	options.ChunkBytes += int(seed)
	s := open(t, vfs.NewMemory(), options)
	mustTake(t, s, id)
	raw, err := s.Raw(id)
	require.NoError(t, err)
	f := remoteFile{raw.Info(), make([]byte, raw.Info().Size)}
	_, err = raw.ReadAt(f.bytes, 0)
	require.NoError(t, err)
	require.NoError(t, raw.Close())
	return f
}

// sendUpTo writes the missing bytes up to an offset, in pieces.
func (f remoteFile) sendUpTo(r *Receiver, upTo int64, piece int64) error {
	for r.Next() < upTo {
		at := r.Next()
		if err := r.Write(at, f.bytes[at:min(at+piece, upTo)]); err != nil {
			return err
		}
	}
	return nil
}

func (f remoteFile) receive(s *Store, piece int64) error {
	r, err := s.Receive(f.Info)
	if err != nil {
		return err
	}
	if err := f.sendUpTo(r, f.Size, piece); err != nil {
		return err
	}
	_, err = r.Commit()
	return err
}

func (s *Store) newest() uint64 {
	if list := s.List(); len(list) > 0 {
		return list[0].Index
	}
	return 0
}

// allocatedBy returns how many bytes a call allocates, including those that are freed again.
func allocatedBy(call func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	call()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// diskWith returns a disk that has these bytes as the file of a snapshot.
func diskWith(t testing.TB, id ID, file []byte) *vfs.Memory {
	disk := vfs.NewMemory()
	require.NoError(t, disk.Put(dir+"/"+fileName(id), file))
	return disk
}
