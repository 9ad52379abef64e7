package wal

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
)

// entryOf returns a change that appends one entry of term 1 to a key.
func entryOf(key, index uint64, size int) Change {
	return Change{Key: key, Batch: batchOf(index, size).batch}
}

func compactionOf(key, index uint64) Change {
	return Change{Key: key, Compact: Position{index, 1}}
}

func TestSharedRefusesChangesOneByOne(t *testing.T) {
	disk := vfs.NewMemory()
	log := openShared(t, disk, inline(1<<20))
	mustAppend(t, log, entryOf(1, 1, 10))
	changes := []Change{
		entryOf(1, 2, 10), entryOf(2, 1, 10), {Key: 3}, {Key: 4, Label: []byte{}, Err: ErrNoSpace},
		entryOf(1, 2, 11), entryOf(2, 1, 11), // twice
		{Key: 5, Label: []byte("lost"), Batch: batchOf(2, 10).batch}, // a gap
		{Key: 6, Label: make([]byte, maxLabelBytes+1)},
		{Key: 7, State: make([]byte, maxStateBytes+1)},
	}
	counts := countOperations(disk)
	require.NoError(t, log.Append(changes))
	require.NoError(t, log.Append(nil))
	require.Equal(t, map[vfs.OpKind]int{vfs.OpWrite: 1, vfs.OpSync: 1}, counts)
	for i, c := range changes {
		require.Equal(t, i >= 4, c.Err != nil, "change %d: %v", i, c.Err)
	}
	require.Equal(t, []uint64{1, 2, 4}, log.Keys())
	require.Equal(t, []byte{}, log.Label(4))
	own, all := log.LiveBytes(1)
	require.Equal(t, []int64{2 * (14 + RunOverhead), 3 * (14 + RunOverhead)}, []int64{own, all})

	require.Nil(t, log.Label(5))
	require.Zero(t, log.Contents(5))
	require.NoError(t, log.Damage(5))
	require.NoError(t, log.Verify(5, noPause))
	_, err := log.Read(5, 1, 1, 100)
	require.Error(t, err)
	mustAppend(t, log, compactionOf(1, 1))
	_, err = log.Read(1, 1, 2, 100)
	require.ErrorIs(t, err, ErrCompacted)
}

func TestSharedSplitsLargeAppends(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMemory()
	log := openShared(t, disk, inline(1<<20))
	large := bytes.Repeat([]byte("x"), maxLabelBytes)
	var s sharedStep
	for key := range uint64(3) {
		s.changes = append(s.changes, Change{Key: key, Label: large, State: large}, entryOf(key+10, 1, 10))
	}
	mustAppend(t, log, s.changes...)
	want := sharedModel{}.after(s)
	for index := uint64(1); log.segments[0].number < 8; index++ { // until cleaning has relocated them
		s = sharedStep{changes: []Change{entryOf(20, index, 900<<10)}}
		s.changes[0].Compact = Position{index - 1, 1}
		mustAppend(t, log, s.changes...)
		want = want.after(s)
	}
	require.NoError(t, log.Close())
	requireShared(t, openShared(t, disk, inline(1<<20)), want, "reopened")
}

func TestSharedOwner(t *testing.T) {
	disk := vfs.NewMemory()
	log := openShared(t, disk, inline(1<<10))
	require.Nil(t, log.Owner())
	require.Error(t, log.SetOwner(make([]byte, maxOwnerBytes+1)))
	for _, owner := range [][]byte{make([]byte, maxOwnerBytes), nil} {
		require.NoError(t, log.SetOwner(owner))
		require.Equal(t, owner, log.Owner())
		require.Equal(t, owner, openShared(t, disk.CrashClone(vfs.CrashLose, 0), inline(1<<10)).Owner())
	}
}

// Neither kind of log takes the other for damage, because a repair would move its files away.
func TestKindsOfLogsRefuseEachOther(t *testing.T) {
	plain, shared := newFixture(t, "plain", 30, false, 0), newSharedFixture(t)
	_, notShared := OpenShared(plain.disk, "log", inline(1<<10))
	require.ErrorIs(t, notShared, ErrNotShared)
	require.Equal(t, plain.files, plain.disk.Files())
	_, _, isShared := Open(shared.disk, "log", inline(1<<10))
	require.ErrorIs(t, isShared, ErrShared)
	require.Equal(t, shared.files, shared.disk.Files())

	file := bytes.Clone(shared.files[shared.order[0]])
	file[11] = sharedVersion + 1
	require.NoError(t, shared.disk.Put(shared.order[0], fixChecksums(file)))
	_, newer := OpenShared(shared.disk, "log", inline(1<<10))
	require.ErrorAs(t, newer, new(vfs.NewerError))
	for _, err := range []error{notShared, isShared, newer} {
		require.NotErrorAs(t, err, new(*CorruptError))
		require.NotErrorIs(t, err, vfs.ErrCorruptVersion)
	}
}

func TestSharedReadOnly(t *testing.T) {
	_, err := OpenShared(vfs.NewMemory(), "log", Options{MustExist: true})
	require.ErrorIs(t, err, ErrNoLog)
	s := newSharedFixture(t)
	log := openShared(t, s.disk, Options{ReadOnly: true})
	requireShared(t, log, s.want, "read only")
	require.False(t, log.NeedsCleaning())
	require.ErrorIs(t, log.Append(nil), errReadOnly)
	require.ErrorIs(t, log.SetOwner(nil), errReadOnly)
	require.NoError(t, log.Abandon())
	require.Equal(t, s.files, s.disk.Files())
}

// steadyWriter appends an entry to each key in each batch. The keys take turns to compact.
type steadyWriter struct {
	changes []Change
	index   uint64
}

func newSteadyWriter(keys int) *steadyWriter {
	w := &steadyWriter{}
	for key := range uint64(keys) {
		w.changes = append(w.changes, entryOf(key, 0, entryBytes-4))
		w.changes[key].State = []byte(strings.Repeat("s", 20))
	}
	return w
}

func (w *steadyWriter) append(t testing.TB, log *Shared) {
	w.index++
	for i := range w.changes {
		c := &w.changes[i]
		c.Runs[0].First, c.Commit = w.index, w.index-1
		if w.index > 100 && (w.index+c.Key)%50 == 0 {
			c.Compact = Position{w.index - 100, 1}
		}
	}
	mustAppend(t, log, w.changes...)
}

func BenchmarkSharedAppend(b *testing.B) {
	for _, keys := range []int{1, 256, 1000} {
		b.Run(fmt.Sprint(keys), func(b *testing.B) {
			log, err := OpenShared(vfs.OS(), filepath.ToSlash(b.TempDir()), Options{Prewrite: true, KeepsReserve: true})
			require.NoError(b, err)
			w := newSteadyWriter(keys)
			for range 200 {
				w.append(b, log)
			}
			b.ReportAllocs()
			for b.Loop() {
				w.append(b, log)
			}
			b.ReportMetric(float64(b.N*keys)/b.Elapsed().Seconds(), "changes/s")
			require.NoError(b, log.Close())
		})
	}
}
