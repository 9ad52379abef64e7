package store

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
	"github.com/raft/raft/internal/test/testenv"
)

// openTestStorage opens a storage in which equal calls lead to equal files.
func openTestStorage(disk vfs.FS) (*DiskStorage, error) {
	salt := uint64(0)
	return OpenDiskStorage(disk, "a.raft", wal.Options{SegmentBytes: 64 << 10, Inline: true, Random: func() uint64 { salt++; return salt }})
}

func mustOpen(t *testing.T, disk vfs.FS) *DiskStorage {
	t.Helper()
	s, err := openTestStorage(disk)
	require.NoError(t, err)
	return s
}

// commands returns entries of one term whose data names their index and term.
func commands(term proto.Term, first proto.Index, count, size int) proto.Entries {
	var entries []proto.LogEntry
	for i := range count {
		data := fmt.Appendf(nil, "%d@%d", first+proto.Index(i), term)
		entries = append(entries, proto.LogEntry{Term: term, Index: first + proto.Index(i), Kind: proto.EntryCommand,
			Data: append(data, make([]byte, max(0, size-len(data)))...)})
	}
	return proto.MakeEntries(entries...)
}

var someHardState = proto.HardState{
	ID: "a", Term: 300, VotedFor: "b-1", Incarnation: math.MaxUint64, Fingerprint: [16]byte{1, 15: 16},
	Contacts:       []proto.Contact{{ID: "b-1", Incarnation: 7}, {ID: "c", Incarnation: 1 << 40}},
	Configurations: []proto.ConfigurationEntry{{Index: 1, Data: []byte{0x91, 0x90}}},
}

// Entries returns exactly the requested range, also within a run, and omits replaced entries.
func TestDiskStorageCutsRuns(t *testing.T) {
	s := mustOpen(t, vfs.NewMemory())
	require.NoError(t, s.Save(proto.SaveBatch{HardState: &someHardState, Entries: commands(1, 1, 100, 0)}))
	require.NoError(t, s.Save(proto.SaveBatch{Entries: commands(2, 51, 10, 0)}))
	require.NoError(t, s.Save(proto.SaveBatch{Entries: commands(3, 56, 1, 0)}))
	want := append(slices.Collect(commands(1, 1, 50, 0).All()), slices.Collect(commands(2, 51, 5, 0).All())...)
	want = append(want, slices.Collect(commands(3, 56, 1, 0).All())...)
	for first := proto.Index(1); first <= 56; first++ {
		for last := first; last <= 56; last += 5 {
			got, err := s.Entries(first, last, math.MaxInt)
			require.NoError(t, err)
			require.Equal(t, want[first-1:last], slices.Collect(got.All()), "%d to %d", first, last)
			one, err := s.Entries(first, last, 1)
			require.NoError(t, err)
			require.Equal(t, want[first-1:first], slices.Collect(one.All()))
		}
	}
	for _, bad := range [][2]proto.Index{{0, 1}, {1, 57}, {57, 57}, {5, 4}} {
		_, err := s.Entries(bad[0], bad[1], math.MaxInt)
		require.Error(t, err, "%v", bad)
	}
	require.NoError(t, s.Close())
}

// A record with a valid checksum and malformed entries is reported as damage, and causes no panic.
func TestDiskStorageChecksEntries(t *testing.T) {
	s := mustOpen(t, vfs.NewMemory())
	require.NoError(t, s.log.Append(wal.Batch{Runs: []wal.Run{{Term: 1, First: 1, Count: 2, Body: []byte("no entry")}}}))
	_, err := s.Entries(1, 2, math.MaxInt)
	var corrupt *proto.CorruptError
	require.ErrorAs(t, err, &corrupt)
	require.Equal(t, "a.raft", corrupt.File)
	require.ErrorIs(t, err, proto.ErrCorrupt)
	require.ErrorContains(t, err, "entries 1 to 2")
	more := append(proto.AppendEntry(nil, proto.EntryNoop, nil), 0)
	require.NoError(t, s.log.Append(wal.Batch{Runs: []wal.Run{{Term: 1, First: 3, Count: 1, Body: more}}}))
	_, err = s.Entries(3, 3, math.MaxInt)
	require.ErrorIs(t, err, proto.ErrCorrupt)

	require.NoError(t, s.log.Append(wal.Batch{State: []byte("no hard state")}))
	_, err = s.Load()
	corrupt = nil
	require.ErrorAs(t, err, &corrupt)
	require.Equal(t, "a.raft", corrupt.File)
	require.ErrorContains(t, err, "hard state")
}

// Term, vote, commit index and log change together, whatever the log was.
//
// Scenario S1.
func TestEachSaveIsAtomic(t *testing.T) {
	before := proto.HardState{ID: "a", Term: 1, Incarnation: 1}
	after := proto.HardState{ID: "a", Term: 3, VotedFor: "b", Incarnation: 1}
	first := proto.SaveBatch{HardState: &before, Entries: commands(1, 1, 5, 0), Commit: 3}
	for name, batch := range map[string]proto.SaveBatch{
		"only a vote":    {HardState: &after},
		"behind the end": {HardState: &after, Compacted: proto.EntryID{Index: 8, Term: 2}},
		"on a conflict":  {HardState: &after, Compacted: proto.EntryID{Index: 4, Term: 2}},
		"with entries":   {HardState: &after, Compacted: proto.EntryID{Index: 5, Term: 2}, Entries: commands(3, 6, 2, 0), Commit: 6},
	} {
		memory := NewMemoryStorage()
		require.NoError(t, memory.Save(first))
		old := mustLoad(t, memory)
		require.NoError(t, memory.Save(batch))
		replaced := mustLoad(t, memory)
		work := func(disk vfs.FS) (saved int) {
			s, err := openTestStorage(disk)
			for _, batch := range []proto.SaveBatch{first, batch} {
				if err != nil || s.Save(batch) != nil {
					return saved
				}
				saved++
			}
			return saved
		}
		whole := vfs.NewMemory()
		require.Equal(t, 2, work(whole))
		for operation := 1; operation <= whole.Operations()+1; operation++ {
			for _, mode := range []vfs.CrashMode{vfs.CrashLose, vfs.CrashKeep, vfs.CrashTear, vfs.CrashScatter, vfs.CrashKill} {
				disk := vfs.NewMemory()
				disk.FailAfter(operation)
				saved := work(disk)
				s := mustOpen(t, disk.CrashClone(mode, uint64(operation)))
				found := []proto.StorageState{{}, old, replaced}[saved:]
				require.Contains(t, found[:min(2, len(found))], mustLoad(t, s), "%s: %v after operation %d", name, mode, operation)
			}
		}
	}
}

func TestDiskStorageErrors(t *testing.T) {
	disk := vfs.NewMemory()
	s := mustOpen(t, disk)
	_, err := openTestStorage(disk)
	require.ErrorIs(t, err, proto.ErrDataDirInUse)
	require.NoError(t, s.Save(proto.SaveBatch{HardState: &someHardState, Entries: commands(1, 1, 3, 0), Commit: 2}))
	for _, first := range []proto.Index{2, 5} {
		require.Error(t, s.Save(proto.SaveBatch{Entries: commands(1, first, 1, 0)}), "entries must not leave a gap or replace committed ones")
	}
	require.Error(t, s.Save(proto.SaveBatch{Compacted: proto.EntryID{Index: 2, Term: 9}}), "a snapshot must not conflict with committed entries")
	require.NoError(t, s.Save(proto.SaveBatch{Commit: 100}), "the commit index is capped at the last entry")
	require.NoError(t, s.Close())
	require.Error(t, s.Save(proto.SaveBatch{Commit: 3}))

	name := "a.raft/0000000000000001.wal"
	before := disk.Files()
	require.NoError(t, disk.Corrupt(name, 20, 1))
	damaged := disk.Files()
	_, err = openTestStorage(disk)
	var corrupt *proto.CorruptError
	require.ErrorAs(t, err, &corrupt)
	require.ErrorIs(t, err, proto.ErrCorrupt)
	require.Equal(t, name, corrupt.File)
	require.ErrorContains(t, err, name)
	require.Equal(t, damaged, disk.Files())
	require.NoError(t, disk.Corrupt(name, 20, 1))
	require.Equal(t, before, disk.Files())
	s = mustOpen(t, disk)
	state, err := s.Load()
	require.NoError(t, err)
	require.Equal(t, proto.Index(3), state.Commit)
}

func TestCheckDiskStorage(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMemory()
	require.NoError(t, CheckStorage(func() (Storage, error) { return openTestStorage(disk) }))
	if !testenv.Full() {
		return // a real disk takes hundreds of syncs, during which the readers spin
	}
	dir := t.TempDir()
	require.NoError(t, CheckStorage(func() (Storage, error) {
		return OpenDiskStorage(vfs.OS(), dir, wal.Options{SegmentBytes: 64 << 10})
	}))
}

func mustLoad(t *testing.T, s Storage) proto.StorageState {
	t.Helper()
	state, err := s.Load()
	require.NoError(t, err)
	return state
}
