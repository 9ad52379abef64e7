package store

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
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

// Scenario E3.
func TestTermAndVoteAreSavedAtomically(t *testing.T) {
	t.Parallel()
	states := []proto.HardState{{ID: "a", Term: 5, VotedFor: "b", Incarnation: 1}, {ID: "a", Term: 6, Incarnation: 1},
		{ID: "a", Term: 6, VotedFor: "c", Incarnation: 1}}
	work := func(disk vfs.FS) (saved int) {
		s, err := openTestStorage(disk)
		if err != nil {
			return 0
		}
		for i := range states {
			if s.Save(proto.SaveBatch{HardState: &states[i]}) != nil {
				return i
			}
		}
		return len(states)
	}
	whole := vfs.NewMemory()
	require.Equal(t, len(states), work(whole))
	for operation := 1; operation <= whole.Operations()+1; operation++ {
		for _, mode := range []vfs.CrashMode{vfs.CrashLose, vfs.CrashKeep, vfs.CrashTear, vfs.CrashScatter, vfs.CrashKill} {
			for seed := range testenv.Size[uint64](3, 20) {
				disk := vfs.NewMemory()
				disk.FailAfter(operation)
				saved := work(disk)
				s := mustOpen(t, disk.CrashClone(mode, seed))
				state, err := s.Load()
				require.NoError(t, err)
				if saved == 0 && state.HardState.Term == 0 {
					continue
				}
				at := -1
				for i := range states {
					if state.HardState.Term == states[i].Term && state.HardState.VotedFor == states[i].VotedFor {
						at = i
					}
				}
				require.GreaterOrEqual(t, at, saved-1, "%v after operation %d: term %d and vote for %q", mode,
					operation, state.HardState.Term, state.HardState.VotedFor)
			}
		}
	}
}

// Term, vote, commit index and log change together, whatever the log was.
//
// Scenario S1.
func TestSnapshotReplacesTheLogAtomically(t *testing.T) {
	before := proto.HardState{ID: "a", Term: 1, Incarnation: 1}
	after := proto.HardState{ID: "a", Term: 3, VotedFor: "b", Incarnation: 1}
	first := proto.SaveBatch{HardState: &before, Entries: commands(1, 1, 5, 0), Commit: 3}
	for name, batch := range map[string]proto.SaveBatch{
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

// A vote survives the truncation of earlier entries, and the removal of the segment that held it.
func TestVotesSurviveTruncationAndCompaction(t *testing.T) {
	disk := vfs.NewMemory()
	s := mustOpen(t, disk)
	vote := proto.HardState{ID: "a", Term: 1, Incarnation: 1}
	require.NoError(t, s.Save(proto.SaveBatch{HardState: &vote, Entries: commands(1, 1, 10, 0), Commit: 4}))
	vote.Term, vote.VotedFor = 7, "b"
	require.NoError(t, s.Save(proto.SaveBatch{HardState: &vote}))
	require.NoError(t, s.Save(proto.SaveBatch{Entries: commands(2, 5, 1, 0)}))
	s = mustOpen(t, disk.CrashClone(vfs.CrashLose, 0))
	state, err := s.Load()
	require.NoError(t, err)
	require.Equal(t, vote, state.HardState)
	require.Equal(t, proto.Index(5), state.Last)

	segments := func(disk *vfs.Memory) (n int) {
		for name := range disk.Files() {
			if strings.HasSuffix(name, ".wal") {
				n++
			}
		}
		return n
	}
	disk = disk.CrashClone(vfs.CrashLose, 0)
	s = mustOpen(t, disk)
	for i := proto.Index(6); i < 200; i++ {
		require.NoError(t, s.Save(proto.SaveBatch{Entries: commands(7, i, 1, 4<<10), Commit: i}))
	}
	before := segments(disk)
	require.Greater(t, before, 5)
	require.NoError(t, s.Save(proto.SaveBatch{Compacted: proto.EntryID{Index: 198, Term: 7}}))
	require.Less(t, segments(disk), 3)
	s = mustOpen(t, disk.CrashClone(vfs.CrashLose, 0))
	state, err = s.Load()
	require.NoError(t, err)
	require.Equal(t, vote, state.HardState)
	require.Equal(t, proto.EntryID{Index: 198, Term: 7}, state.Compacted)
	require.Equal(t, proto.Index(199), state.Last)
	_, err = s.Entries(198, 199, math.MaxInt)
	require.ErrorIs(t, err, proto.ErrCompacted)
	require.NoError(t, s.Save(proto.SaveBatch{Compacted: proto.EntryID{Index: 100, Term: 7}}), "these entries are compacted already")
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

// Scenario D1.
func TestAFailedSyncIsNeverTriedAgain(t *testing.T) {
	for _, keep := range []bool{false, true} {
		disk := vfs.NewMemory()
		disk.KeepAfterFailedSync(keep)
		s := mustOpen(t, disk)
		require.NoError(t, s.Save(proto.SaveBatch{HardState: &someHardState, Entries: commands(1, 1, 1, 0)}))
		disk.Inject(vfs.Nth(vfs.OpSync, 1, vfs.ErrIO))
		require.ErrorIs(t, s.Save(proto.SaveBatch{Entries: commands(1, 2, 1, 0)}), vfs.ErrIO)
		operations := disk.Operations()
		require.ErrorIs(t, s.Save(proto.SaveBatch{Entries: commands(1, 2, 1, 0)}), vfs.ErrIO)
		require.Equal(t, operations, disk.Operations(), "nothing is written any more")
		require.ErrorIs(t, s.Close(), vfs.ErrIO)

		// The next process makes durable what it finds, so that survives a power loss.
		disk.Inject(nil)
		s = mustOpen(t, disk)
		state, err := s.Load()
		require.NoError(t, err)
		found := state.Last
		disk = disk.CrashClone(vfs.CrashLose, 0)
		s = mustOpen(t, disk)
		state, err = s.Load()
		require.NoError(t, err)
		require.Equal(t, found, state.Last)
		require.GreaterOrEqual(t, state.Last, proto.Index(1))
	}
}

// A full disk fails the write and loses nothing that was acknowledged. Package wal tests a real file system.
//
// Scenario D10.
func TestDiskFull(t *testing.T) {
	disk := vfs.NewMemory()
	disk.SetCapacity(4 << 20)
	fillDisk(t, disk, "a.raft", func() { disk.SetCapacity(0) })
}

// fillDisk saves until the disk is full, makes room, and checks the contents.
func fillDisk(t *testing.T, disk vfs.FS, dir string, makeRoom func()) {
	options := wal.Options{SegmentBytes: 256 << 10}
	s, err := OpenDiskStorage(disk, dir, options)
	require.NoError(t, err)
	acknowledged := proto.Index(0)
	for err == nil {
		next := acknowledged + 1
		if err = s.Save(proto.SaveBatch{HardState: &someHardState, Entries: commands(1, next, 1, 10<<10)}); err == nil {
			acknowledged = next
		}
		require.Less(t, acknowledged, proto.Index(1000), "the disk never becomes full")
	}
	require.ErrorIs(t, err, vfs.ErrNoSpace)
	require.Greater(t, acknowledged, proto.Index(300))
	require.Error(t, s.Save(proto.SaveBatch{Entries: commands(1, acknowledged+1, 1, 0)}), "a full disk stops a node")
	require.ErrorIs(t, s.Close(), vfs.ErrNoSpace)
	makeRoom()
	s, err = OpenDiskStorage(disk, dir, options)
	require.NoError(t, err)
	state, err := s.Load()
	require.NoError(t, err)
	require.Contains(t, []proto.Index{acknowledged, acknowledged + 1}, state.Last)
	for first := proto.Index(1); first <= acknowledged; first++ {
		got, err := s.Entries(first, first, 1)
		require.NoError(t, err)
		require.Equal(t, slices.Collect(commands(1, first, 1, 10<<10).All()), slices.Collect(got.All()))
	}
	require.NoError(t, s.Save(proto.SaveBatch{Entries: commands(2, acknowledged+1, 1, 10<<10)}))
	require.NoError(t, s.Close())
}

func TestDiskStorageLeavesForeignFilesAlone(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(dir+"/notes.txt", []byte("mine"), 0o644))
	s, err := OpenDiskStorage(vfs.OS(), dir, wal.Options{SegmentBytes: 64 << 10})
	require.NoError(t, err)
	require.NoError(t, s.Close())
	text, err := os.ReadFile(dir + "/notes.txt")
	require.NoError(t, err)
	require.Equal(t, "mine", string(text))
	_, err = os.Stat(dir + "/0000000000000002.spare")
	require.True(t, errors.Is(err, fs.ErrNotExist), "nothing is left in reserve after Close")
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

// Entries can be read after a restart, whether their checksums came with them or the log computed them.
func TestLargeCommandsSurviveARestart(t *testing.T) {
	t.Parallel()
	dir := filepath.ToSlash(t.TempDir())
	storage, err := OpenDiskStorage(vfs.OS(), dir, wal.Options{SegmentBytes: 1 << 20})
	require.NoError(t, err)
	summed := func(first proto.Index) proto.EntryRun {
		r := proto.RunsOf(commands(1, first, 3, 50_000))[0].WithChecksum()
		require.True(t, r.Known)
		return r
	}
	runs := []proto.EntryRun{summed(1), proto.RunsOf(commands(1, 4, 1, 100))[0], summed(5)}
	require.NoError(t, storage.Save(proto.SaveBatch{Entries: proto.EntriesOfRuns(runs[:2])}))
	require.NoError(t, storage.Save(proto.SaveBatch{Entries: proto.EntriesOfRuns(runs[2:])}))
	require.NoError(t, storage.Close())

	storage, err = OpenDiskStorage(vfs.OS(), dir, wal.Options{SegmentBytes: 1 << 20})
	require.NoError(t, err)
	entries, err := storage.Entries(1, 7, 1<<20)
	require.NoError(t, err)
	require.Equal(t, slices.Collect(proto.EntriesOfRuns(runs).All()), slices.Collect(entries.All()))
	require.NoError(t, storage.Close())
}

func mustLoad(t *testing.T, s Storage) proto.StorageState {
	t.Helper()
	state, err := s.Load()
	require.NoError(t, err)
	return state
}
