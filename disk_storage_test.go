package raft

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/testenv"
	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
)

// openTestStorage opens a storage whose files are the same whenever the same was
// done to them.
func openTestStorage(disk vfs.FS) (*diskStorage, error) {
	salt := uint64(0)
	return openDiskStorage(disk, "a.raft", wal.Options{SegmentBytes: 64 << 10, Inline: true, Random: func() uint64 { salt++; return salt }})
}

func mustOpen(t *testing.T, disk vfs.FS) *diskStorage {
	t.Helper()
	s, err := openTestStorage(disk)
	require.NoError(t, err)
	return s
}

// commands returns entries of one term whose data tells where they stand.
func commands(term Term, first Index, count, size int) Entries {
	var entries []LogEntry
	for i := range count {
		data := fmt.Appendf(nil, "%d@%d", first+Index(i), term)
		entries = append(entries, LogEntry{Term: term, Index: first + Index(i), Kind: EntryCommand, Data: append(data, make([]byte, max(0, size-len(data)))...)})
	}
	return MakeEntries(entries...)
}

func listOf(e Entries) []LogEntry {
	var list []LogEntry
	for entry := range e.All() {
		list = append(list, entry)
	}
	return list
}

var someHardState = HardState{
	ID: "a", Term: 300, VotedFor: "b-1", Incarnation: math.MaxUint64, Fingerprint: [16]byte{1, 15: 16},
	Contacts:       []Contact{{"b-1", 7}, {"c", 1 << 40}},
	Configurations: []ConfigurationEntry{{Index: 1, Data: []byte{0x91, 0x90}}},
}

// The bytes of a hard state are on disks: they must be readable for ever.
func TestHardStateGolden(t *testing.T) {
	got, err := appendHardState(&someHardState, nil)
	require.NoError(t, err)
	const golden = "98a161cd012ca3622d31cfffffffffffffffffc410010000000000000000000000000000109292a3622d310792a163cf0000010000000000" + "01c4029190"
	require.Equal(t, golden, fmt.Sprintf("%x", got))
	var h HardState
	require.NoError(t, unmarshalHardState(&h, got))
	require.Equal(t, someHardState, h)

	before := someHardState
	before.Configurations = append([]ConfigurationEntry{{Index: 1, Data: []byte{0x90}}}, ConfigurationEntry{Index: 7, Data: []byte{0x91, 0x90}})
	got, err = appendHardState(&before, nil)
	require.NoError(t, err)
	require.Equal(t, strings.Replace(strings.Replace(golden, "98", "99", 1), "01c4029190", "07c402919091"+"9201c40190", 1), fmt.Sprintf("%x", got))
	require.NoError(t, unmarshalHardState(&h, got))
	require.Equal(t, before, h)

	for _, set := range []func(){
		func() { before.Joined = true }, func() { before.Removed = true }, func() { before.VotedDisk = 1 << 63 },
		func() { before.Learned = learned{met: []Contact{{"b", 7}}}.marshal() },
	} {
		set()
		got, err = appendHardState(&before, nil)
		require.NoError(t, err)
		require.NoError(t, unmarshalHardState(&h, got))
		require.Equal(t, before, h)
	}

	recovered := before
	recovered.Term = termsPerHistory
	marked, err := appendHardState(&recovered, nil)
	require.NoError(t, err)
	require.Equal(t, recoveredMark, string(marked[:1]), "version 0.1.0 must not go on with it")
	require.NoError(t, unmarshalHardState(&h, marked))
	require.Equal(t, recovered, h)

	got[0]++ // a later version has one more field
	require.NoError(t, unmarshalHardState(&h, append(got, 0x07)))
	require.Equal(t, before, h)
}

func FuzzHardState(f *testing.F) {
	b, _ := appendHardState(&someHardState, nil)
	f.Add(b)
	f.Add([]byte{0x90})
	f.Fuzz(func(t *testing.T, data []byte) {
		var h, again HardState
		if unmarshalHardState(&h, data) != nil {
			return
		}
		b, err := appendHardState(&h, nil)
		require.NoError(t, err)
		require.NoError(t, unmarshalHardState(&again, b))
		require.Equal(t, h, again)
	})
}

// What is read starts and ends where it was asked to, also within a run, and
// without what was replaced since.
func TestDiskStorageCutsRuns(t *testing.T) {
	s := mustOpen(t, vfs.NewMemory())
	require.NoError(t, s.Save(SaveBatch{HardState: &someHardState, Entries: commands(1, 1, 100, 0)}))
	require.NoError(t, s.Save(SaveBatch{Entries: commands(2, 51, 10, 0)}))
	require.NoError(t, s.Save(SaveBatch{Entries: commands(3, 56, 1, 0)}))
	want := append(listOf(commands(1, 1, 50, 0)), listOf(commands(2, 51, 5, 0))...)
	want = append(want, listOf(commands(3, 56, 1, 0))...)
	for first := Index(1); first <= 56; first++ {
		for last := first; last <= 56; last += 5 {
			got, err := s.Entries(first, last, math.MaxInt)
			require.NoError(t, err)
			require.Equal(t, want[first-1:last], listOf(got), "%d to %d", first, last)
			one, err := s.Entries(first, last, 1)
			require.NoError(t, err)
			require.Equal(t, want[first-1:first], listOf(one))
		}
	}
	for _, bad := range [][2]Index{{0, 1}, {1, 57}, {57, 57}, {5, 4}} {
		_, err := s.Entries(bad[0], bad[1], math.MaxInt)
		require.Error(t, err, "%v", bad)
	}
	require.NoError(t, s.Close())
}

// What looks right to the log but is no entry is damage, and no panic.
func TestDiskStorageChecksEntries(t *testing.T) {
	s := mustOpen(t, vfs.NewMemory())
	require.NoError(t, s.log.Append(wal.Batch{Runs: []wal.Run{{Term: 1, First: 1, Count: 2, Body: []byte("no entry")}}}))
	_, err := s.Entries(1, 2, math.MaxInt)
	var corrupt *CorruptError
	require.ErrorAs(t, err, &corrupt)
	require.Equal(t, "a.raft", corrupt.File)
	require.ErrorIs(t, err, ErrCorrupt)
	require.ErrorContains(t, err, "entries 1 to 2")
	more := append(appendEntry(nil, EntryNoop, nil), 0)
	require.NoError(t, s.log.Append(wal.Batch{Runs: []wal.Run{{Term: 1, First: 3, Count: 1, Body: more}}}))
	_, err = s.Entries(3, 3, math.MaxInt)
	require.ErrorIs(t, err, ErrCorrupt)

	require.NoError(t, s.log.Append(wal.Batch{State: []byte("no hard state")}))
	_, err = s.Load()
	corrupt = nil
	require.ErrorAs(t, err, &corrupt)
	require.Equal(t, "a.raft", corrupt.File)
	require.ErrorContains(t, err, "hard state")
}

func TestE3TermAndVoteAreNeverTornApart(t *testing.T) {
	t.Parallel()
	states := []HardState{{ID: "a", Term: 5, VotedFor: "b", Incarnation: 1}, {ID: "a", Term: 6, Incarnation: 1}, {ID: "a", Term: 6, VotedFor: "c", Incarnation: 1}}
	work := func(disk vfs.FS) (saved int) {
		s, err := openTestStorage(disk)
		if err != nil {
			return 0
		}
		for i := range states {
			if s.Save(SaveBatch{HardState: &states[i]}) != nil {
				return i
			}
		}
		return len(states)
	}
	whole := vfs.NewMemory()
	require.Equal(t, len(states), work(whole))
	for operation := 1; operation <= whole.Operations()+1; operation++ {
		for _, mode := range []vfs.CrashMode{vfs.CrashLose, vfs.CrashKeep, vfs.CrashTear, vfs.CrashScatter, vfs.CrashKill} {
			for seed := range uint64(20) {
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
				require.GreaterOrEqual(t, at, saved-1, "%v after operation %d: term %d and vote for %q", mode, operation, state.HardState.Term, state.HardState.VotedFor)
			}
		}
	}
}

// Term, vote, commit index and log change together, whatever the log was.
func TestS1SnapshotTakesThePlaceOfTheLogAtOnce(t *testing.T) {
	before := HardState{ID: "a", Term: 1, Incarnation: 1}
	after := HardState{ID: "a", Term: 3, VotedFor: "b", Incarnation: 1}
	first := SaveBatch{HardState: &before, Entries: commands(1, 1, 5, 0), Commit: 3}
	for name, batch := range map[string]SaveBatch{
		"behind the end": {HardState: &after, Compacted: EntryID{8, 2}},
		"on a conflict":  {HardState: &after, Compacted: EntryID{4, 2}},
		"with entries":   {HardState: &after, Compacted: EntryID{5, 2}, Entries: commands(3, 6, 2, 0), Commit: 6},
	} {
		memory := NewMemoryStorage()
		require.NoError(t, memory.Save(first))
		old := loaded(memory)
		require.NoError(t, memory.Save(batch))
		replaced := loaded(memory)
		work := func(disk vfs.FS) (saved int) {
			s, err := openTestStorage(disk)
			for _, batch := range []SaveBatch{first, batch} {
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
				found := []StorageState{{}, old, replaced}[saved:]
				require.Contains(t, found[:min(2, len(found))], loaded(s), "%s: %v after operation %d", name, mode, operation)
			}
		}
	}
}

// A vote after truncated entries, and one that stands only in a segment that is
// gone, both survive.
func TestVotesSurviveTruncationAndCompaction(t *testing.T) {
	disk := vfs.NewMemory()
	s := mustOpen(t, disk)
	vote := HardState{ID: "a", Term: 1, Incarnation: 1}
	require.NoError(t, s.Save(SaveBatch{HardState: &vote, Entries: commands(1, 1, 10, 0), Commit: 4}))
	vote.Term, vote.VotedFor = 7, "b"
	require.NoError(t, s.Save(SaveBatch{HardState: &vote}))
	require.NoError(t, s.Save(SaveBatch{Entries: commands(2, 5, 1, 0)}))
	s = mustOpen(t, disk.CrashClone(vfs.CrashLose, 0))
	state, err := s.Load()
	require.NoError(t, err)
	require.Equal(t, vote, state.HardState)
	require.Equal(t, Index(5), state.Last)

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
	for i := Index(6); i < 200; i++ {
		require.NoError(t, s.Save(SaveBatch{Entries: commands(7, i, 1, 4<<10), Commit: i}))
	}
	before := segments(disk)
	require.Greater(t, before, 5)
	require.NoError(t, s.Save(SaveBatch{Compacted: EntryID{198, 7}}))
	require.Less(t, segments(disk), 3)
	s = mustOpen(t, disk.CrashClone(vfs.CrashLose, 0))
	state, err = s.Load()
	require.NoError(t, err)
	require.Equal(t, vote, state.HardState)
	require.Equal(t, EntryID{198, 7}, state.Compacted)
	require.Equal(t, Index(199), state.Last)
	_, err = s.Entries(198, 199, math.MaxInt)
	require.ErrorIs(t, err, ErrCompacted)
	require.NoError(t, s.Save(SaveBatch{Compacted: EntryID{100, 7}}), "that is forgotten already")
}

func TestDiskStorageErrors(t *testing.T) {
	disk := vfs.NewMemory()
	s := mustOpen(t, disk)
	_, err := openTestStorage(disk)
	require.ErrorIs(t, err, ErrDataDirInUse)
	require.NoError(t, s.Save(SaveBatch{HardState: &someHardState, Entries: commands(1, 1, 3, 0), Commit: 2}))
	for _, first := range []Index{2, 5} {
		require.Error(t, s.Save(SaveBatch{Entries: commands(1, first, 1, 0)}), "behind a gap, or in place of what is committed")
	}
	require.Error(t, s.Save(SaveBatch{Compacted: EntryID{2, 9}}), "in place of what is committed")
	require.NoError(t, s.Save(SaveBatch{Commit: 100}), "which counts as far as the log goes")
	require.NoError(t, s.Close())
	require.Error(t, s.Save(SaveBatch{Commit: 3}))

	name := "a.raft/0000000000000001.wal"
	before := disk.Files()
	require.NoError(t, disk.Corrupt(name, 20, 1))
	damaged := disk.Files()
	_, err = openTestStorage(disk)
	var corrupt *CorruptError
	require.ErrorAs(t, err, &corrupt)
	require.ErrorIs(t, err, ErrCorrupt)
	require.Equal(t, name, corrupt.File)
	require.ErrorContains(t, err, name)
	require.Equal(t, damaged, disk.Files())
	require.NoError(t, disk.Corrupt(name, 20, 1))
	require.Equal(t, before, disk.Files())
	s = mustOpen(t, disk)
	state, err := s.Load()
	require.NoError(t, err)
	require.Equal(t, Index(3), state.Commit)
}

func TestD1AFailedSyncIsNeverTriedAgain(t *testing.T) {
	for _, keep := range []bool{false, true} {
		disk := vfs.NewMemory()
		disk.KeepAfterFailedSync(keep)
		s := mustOpen(t, disk)
		require.NoError(t, s.Save(SaveBatch{HardState: &someHardState, Entries: commands(1, 1, 1, 0)}))
		disk.Inject(vfs.Nth(vfs.OpSync, 1, vfs.ErrIO))
		require.ErrorIs(t, s.Save(SaveBatch{Entries: commands(1, 2, 1, 0)}), vfs.ErrIO)
		operations := disk.Operations()
		require.ErrorIs(t, s.Save(SaveBatch{Entries: commands(1, 2, 1, 0)}), vfs.ErrIO)
		require.Equal(t, operations, disk.Operations(), "nothing is written any more")
		require.ErrorIs(t, s.Close(), vfs.ErrIO)

		// The next process makes durable what it finds, and then a power cut comes.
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
		require.GreaterOrEqual(t, state.Last, Index(1))
	}
}

// TestD10DiskFull is about a real file system of 4 MiB, which
// TestD10OnARealFileSystem makes; by itself it uses one in memory.
func TestD10DiskFull(t *testing.T) {
	disk := vfs.NewMemory()
	disk.SetCapacity(4 << 20)
	fillDisk(t, disk, "a.raft", func() { disk.SetCapacity(0) })
}

// fillDisk saves until the disk is full, makes room, and looks at what is there.
func fillDisk(t *testing.T, disk vfs.FS, dir string, makeRoom func()) {
	options := wal.Options{SegmentBytes: 256 << 10}
	s, err := openDiskStorage(disk, dir, options)
	require.NoError(t, err)
	acknowledged := Index(0)
	for err == nil {
		next := acknowledged + 1
		if err = s.Save(SaveBatch{HardState: &someHardState, Entries: commands(1, next, 1, 10<<10)}); err == nil {
			acknowledged = next
		}
		require.Less(t, acknowledged, Index(1000), "the disk never becomes full")
	}
	require.ErrorIs(t, err, vfs.ErrNoSpace)
	require.Greater(t, acknowledged, Index(300))
	require.Error(t, s.Save(SaveBatch{Entries: commands(1, acknowledged+1, 1, 0)}), "a full disk stops a node")
	require.ErrorIs(t, s.Close(), vfs.ErrNoSpace)
	makeRoom()
	s, err = openDiskStorage(disk, dir, options)
	require.NoError(t, err)
	state, err := s.Load()
	require.NoError(t, err)
	require.Contains(t, []Index{acknowledged, acknowledged + 1}, state.Last)
	for first := Index(1); first <= acknowledged; first++ {
		got, err := s.Entries(first, first, 1)
		require.NoError(t, err)
		require.Equal(t, listOf(commands(1, first, 1, 10<<10)), listOf(got))
	}
	require.NoError(t, s.Save(SaveBatch{Entries: commands(2, acknowledged+1, 1, 10<<10)}))
	require.NoError(t, s.Close())
}

// A directory that belongs to somebody else's files is not touched, but for ours.
func TestDiskStorageLeavesForeignFilesAlone(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(dir+"/notes.txt", []byte("mine"), 0o644))
	s, err := openDiskStorage(vfs.OS(), dir, wal.Options{SegmentBytes: 64 << 10})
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

	dir := t.TempDir()
	require.NoError(t, CheckStorage(func() (Storage, error) {
		return openDiskStorage(vfs.OS(), dir, wal.Options{SegmentBytes: 64 << 10})
	}))
}

// A node can be stopped while its log waits for a descriptor, however long that lasts.
func TestNodeStopsWithoutAFreeDescriptor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemory()
		storage, err := openDiskStorage(disk, "a.raft", wal.Options{SegmentBytes: 64 << 10})
		require.NoError(t, err)
		config := NewConfig("a", "address", map[NodeID]string{"a": "address"})
		config.Storage = storage
		n, err := NewNode(config, noMachine{}, NewMemoryNetwork().Transport("a"))
		require.NoError(t, err)
		go n.Run(context.Background())
		time.Sleep(time.Minute)
		require.Equal(t, Leader, n.Status().Role)
		disk.Inject(func(op vfs.Op) error {
			if op.Kind == vfs.OpCreate {
				return syscall.EMFILE
			}
			return nil
		})
		for range 3 {
			n.ProposeAsync(make([]byte, 50<<10), nil)
			time.Sleep(100 * time.Millisecond)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		assert.NoError(t, n.Stop(ctx))
		disk.Inject(nil)
		<-n.Done()
		require.ErrorIs(t, storage.Close(), syscall.EMFILE)
	})
}

// What recovery makes of the directory of a survivor, and what a crash leaves of it.

const survivorDir = "a.raft"

// survivors are what node b has, one of three voters.
var survivors = map[string]at{
	"log":                   {log: "1 1 1 2 2", term: 4, commit: 3, vote: "c"},
	"log behind a snapshot": {log: "1 1 1 2 2 3", term: 3, commit: 5, snapshot: 4, compacted: 2},
	"snapshot alone":        {log: "1 1 2", term: 7, commit: 3, snapshot: 3, compacted: 3},
	"snapshot ahead of log": {log: "1 1 1 2 2", term: 4, commit: 2},
}

// survivor returns a rig whose node b does not run, and the terms of all that b has.
func survivor(t *testing.T, name string) (r *rig, terms string) {
	r = newRig(t, "a b c")
	r.inFiles()
	s := survivors[name]
	r.startAt("b", s)
	r.settle()
	r.crash("b")
	if name != "snapshot ahead of log" {
		return r, s.log
	}
	terms = "1 1 1 3 3 3 3" // a crash came before the log has given way
	r.noteCommitted(r.log(terms))
	b := r.node("b")
	b.open()
	b.keepSnapshot(r.log(terms))
	r.crash("b")
	return r, terms
}

// eachSurvivor runs a test with each of them.
func eachSurvivor(t *testing.T, test func(t *testing.T, r *rig, terms string)) {
	for _, name := range slices.Sorted(maps.Keys(survivors)) {
		t.Run(name, func(t *testing.T) {
			r, terms := survivor(t, name)
			test(t, r, terms)
		})
	}
}

// requireRecovered starts a recovered node: it leads at once, has all that it had, and takes
// new commands.
func requireRecovered(r *rig, terms string, before Survivor, want Member) {
	b := r.node("b")
	after, err := inspectSurvivor(b.disk, survivorDir)
	require.NoError(r.t, err)
	require.NotEqual(r.t, before.Fingerprint, after.Fingerprint)
	require.Positive(r.t, historyOf(after.Term))
	require.Equal(r.t, after.Term, after.LastTerm)
	require.Equal(r.t, before.LastIndex+1, after.LastIndex)
	require.Equal(r.t, after.LastIndex, after.CommitIndex)
	require.Equal(r.t, after.LastIndex, after.ConfigurationIndex)
	require.Equal(r.t, before.SnapshotIndex, after.SnapshotIndex)
	require.Equal(r.t, []Member{want}, after.Members)

	r.fingerprint = after.Fingerprint
	r.boot("b")
	c := r.core("b")
	require.Equal(r.t, Leader, c.role)
	require.Equal(r.t, after.Term+1, c.currentTerm)
	require.Equal(r.t, after.LastIndex+1, c.commitIndex)
	require.Equal(r.t, c.commitIndex, r.node("b").driver.applied)
	require.Equal(r.t, map[NodeID]origin{"b": {disk: c.settings.incarnation}}, c.configuration.origins, "the log names nobody else")
	require.Equal(r.t, string(stateAfter(r.log(terms))), string(rigState(r.node("b").machine.commands)))
	index := r.takeSnapshot("b")
	require.Equal(r.t, c.commitIndex, index)
	require.Equal(r.t, EntryID{index, c.currentTerm}, b.held()[0])
	for name := range b.disk.Files() {
		require.False(r.t, strings.HasSuffix(name, ".copy") || strings.HasSuffix(name, ".tmp"), name)
	}
}

// A survivor becomes the only member, with all that it had, the entries too that are not
// known to be committed.
func TestRecoverCluster(t *testing.T) {
	eachSurvivor(t, func(t *testing.T, r *rig, terms string) {
		disk := r.node("b").disk
		files := disk.Files()
		inspected, err := inspectSurvivor(disk, survivorDir)
		require.NoError(t, err)
		require.Equal(t, files, disk.Files(), "inspection changes nothing")
		require.EqualValues(t, len(strings.Fields(terms)), inspected.LastIndex)
		require.Equal(t, r.fingerprint, inspected.Fingerprint)
		require.Len(t, inspected.Members, 3)

		want := Member{ID: "b", Role: Voter, Address: "elsewhere:7000", Priority: 3, Metadata: []byte("x")}
		before, err := recoverCluster(disk, survivorDir, want, drawNumber)
		require.NoError(t, err)
		require.Equal(t, inspected, before)
		requireRecovered(r, terms, before, want)
	})
}

// The power goes at every operation of a recovery: the directory is as it was, and can be
// recovered, or it is recovered.
func TestCrashInRecovery(t *testing.T) {
	t.Parallel()
	seeds := uint64(5)
	if testenv.Brief() {
		seeds = 1
	}
	member := Member{ID: "b"}
	eachSurvivor(t, func(t *testing.T, r *rig, terms string) {
		old := r.node("b").disk
		before, err := inspectSurvivor(old, survivorDir)
		require.NoError(t, err)
		want, _ := configuration{members: before.Members}.member("b")
		whole := old.CrashClone(vfs.CrashKill, 0)
		_, err = recoverCluster(whole, survivorDir, member, drawNumber)
		require.NoError(t, err)
		operations := whole.Operations()
		require.Greater(t, operations, 5)
		recovered := 0
		for _, mode := range []vfs.CrashMode{vfs.CrashLose, vfs.CrashKeep, vfs.CrashKill, vfs.CrashTear, vfs.CrashScatter} {
			for at := 1; at <= operations; at++ {
				for seed := range seeds {
					disk := old.CrashClone(vfs.CrashKill, 0)
					disk.FailAfter(at)
					_, err := recoverCluster(disk, survivorDir, member, drawNumber)
					require.Error(t, err)
					disk = disk.CrashClone(mode, seed)
					files := disk.Files()
					found, err := inspectSurvivor(disk, survivorDir)
					require.NoError(t, err, "%v at %d", mode, at)
					require.Equal(t, files, disk.Files(), "%v at %d: what a recovery has left undone stays so", mode, at)
					if found.Fingerprint == before.Fingerprint {
						require.Equal(t, before, found, "%v at %d", mode, at)
						_, err = recoverCluster(disk, survivorDir, member, drawNumber)
						require.NoError(t, err)
					} else {
						recovered++
					}
					r, _ := survivor(t, strings.ReplaceAll(t.Name()[strings.LastIndex(t.Name(), "/")+1:], "_", " "))
					r.node("b").disk = disk
					requireRecovered(r, terms, before, want)
					if mode == vfs.CrashLose || mode == vfs.CrashKeep || mode == vfs.CrashKill {
						break // nothing depends on the seed
					}
				}
			}
		}
		require.Positive(t, recovered, "some crashes came late enough")
	})
}

// What a crash has left of a recovery that did not take place is gone after the next start.
func TestLeftoverOfARecoveryGoes(t *testing.T) {
	r, _ := survivor(t, "log behind a snapshot")
	b := r.node("b")
	store, err := openTestStorage(b.disk)
	require.NoError(t, err)
	require.NoError(t, store.snapshots.open(r.fingerprint))
	require.NoError(t, store.snapshots.files.CopyFor([16]byte{1}, fileID(store.snapshots.newestWhole())))
	require.NoError(t, store.abandon())
	hasCopy := func() bool {
		return slices.ContainsFunc(slices.Collect(maps.Keys(b.disk.Files())), func(name string) bool { return strings.HasSuffix(name, ".copy") })
	}
	require.True(t, hasCopy())
	r.boot("b")
	require.False(t, hasCopy())
	require.Equal(t, []EntryID{{4, 2}}, b.held())
}

// refusedMembers are what RecoverCluster does not take for b, whose address is known.
var refusedMembers = map[string]Member{
	"no id":            {},
	"another id":       {ID: "a"},
	"a learner":        {ID: "b", Role: Learner},
	"no role":          {ID: "b", Role: 9},
	"a long address":   {ID: "b", Address: strings.Repeat("x", maxAddressBytes+1)},
	"a lot of it":      {ID: "b", Metadata: make([]byte, maxMetadataBytes+1)},
	"another id, alas": {ID: "B"},
}

// A recovery that would be a mistake is refused, and then no file is changed.
func TestRecoveryIsRefused(t *testing.T) {
	for name, member := range refusedMembers {
		t.Run(name, func(t *testing.T) {
			r, _ := survivor(t, "log")
			disk := r.node("b").disk
			files := disk.Files()
			_, err := recoverCluster(disk, survivorDir, member, drawNumber)
			require.ErrorIs(t, err, ErrInvalidChange)
			require.Equal(t, files, disk.Files())
		})
	}

	t.Run("twice", func(t *testing.T) {
		r, _ := survivor(t, "log behind a snapshot")
		disk := r.node("b").disk
		_, err := recoverCluster(disk, survivorDir, Member{ID: "b"}, drawNumber)
		require.NoError(t, err)
		files := disk.Files()
		_, err = recoverCluster(disk, survivorDir, Member{ID: "b"}, drawNumber)
		require.ErrorIs(t, err, ErrInvalidChange)
		require.ErrorContains(t, err, "b is the only voter already")
		require.Equal(t, files, disk.Files())
	})

	t.Run("in use", func(t *testing.T) {
		r, _ := survivor(t, "log")
		b := r.node("b")
		b.open()
		files := b.disk.Files()
		_, err := recoverCluster(b.disk, survivorDir, Member{ID: "b"}, drawNumber)
		require.ErrorIs(t, err, ErrDataDirInUse)
		_, err = inspectSurvivor(b.disk, survivorDir)
		require.ErrorIs(t, err, ErrDataDirInUse)
		require.Equal(t, files, b.disk.Files())
	})

	t.Run("no data", func(t *testing.T) {
		for _, dir := range []string{"nowhere", "empty"} {
			disk := vfs.NewMemory()
			require.NoError(t, disk.MkdirAll("empty"))
			_, err := recoverCluster(disk, dir, Member{ID: "b"}, drawNumber)
			require.ErrorIs(t, err, ErrNoData)
			require.Empty(t, disk.Files())
		}
	})

	t.Run("once too often", func(t *testing.T) {
		last := Survivor{ID: "b", Term: 0xffff_0000_0000 - 1, Members: []Member{{ID: "a", Role: Voter}, {ID: "b", Role: Voter, Address: "b"}}}
		_, err := last.alone(Member{ID: "b"})
		require.NoError(t, err)
		last.Term++
		_, err = last.alone(Member{ID: "b"})
		require.ErrorIs(t, err, ErrInvalidChange)
		require.ErrorContains(t, err, "no cluster can be recovered after term 281470681743359")
	})

	t.Run("no member", func(t *testing.T) {
		stranger := Survivor{ID: "b", Members: []Member{{ID: "a", Role: Voter}, {ID: "c", Role: Voter}}}
		_, err := stranger.alone(Member{ID: "b"})
		require.ErrorIs(t, err, ErrInvalidChange)
		require.ErrorContains(t, err, "b is not a member")
	})
}

// A learner that has survived, and a voter in a joint phase of which it is half of, can be
// recovered; one that leads without the others needs no recovery.
func TestWhoCanBeRecovered(t *testing.T) {
	for name, test := range map[string]struct {
		members []Member
		can     bool
	}{
		"learner":               {[]Member{{ID: "a", Role: Voter}, {ID: "b", Role: Learner, Address: "b"}}, true},
		"leaving":               {[]Member{{ID: "a", Role: Voter}, {ID: "b", Role: Leaving, Address: "b"}}, true},
		"others leave":          {[]Member{{ID: "a", Role: Leaving}, {ID: "b", Role: Voter, Address: "b"}}, true},
		"only voter":            {[]Member{{ID: "b", Role: Voter, Address: "b"}}, false},
		"only voter of members": {[]Member{{ID: "a", Role: Learner}, {ID: "b", Role: Voter, Address: "b"}}, false},
	} {
		t.Run(name, func(t *testing.T) {
			next, err := Survivor{ID: "b", Members: test.members}.alone(Member{ID: "b"})
			if !test.can {
				require.ErrorIs(t, err, ErrInvalidChange)
				return
			}
			require.NoError(t, err)
			require.Equal(t, []Member{{ID: "b", Role: Voter, Address: "b"}}, next.members)
		})
	}
}

// Damage is told, with the files as they are, whichever file it is in.
func TestRecoveryRefusesDamage(t *testing.T) {
	r, _ := survivor(t, "log behind a snapshot")
	whole := r.node("b").disk
	for _, name := range slices.Sorted(maps.Keys(whole.Files())) {
		size := len(whole.Files()[name])
		for _, offset := range []int{20, 100, 150, 250, 300} {
			if offset >= size {
				continue
			}
			disk := whole.CrashClone(vfs.CrashKill, 0)
			require.NoError(t, disk.Corrupt(name, int64(offset), 0x40))
			files := disk.Files()
			_, err := recoverCluster(disk, survivorDir, Member{ID: "b"}, drawNumber)
			if err == nil {
				require.Fail(t, "damage went unnoticed", "%s at %d", name, offset)
			}
			require.ErrorIs(t, err, ErrCorrupt, "%s at %d", name, offset)
			require.Equal(t, files, disk.Files(), "%s at %d", name, offset)
		}
	}
}

// The only member of a cluster has given its disk up, since a stranger took it for a founder that had
// lost it. It leads again once it is recovered, with all that it had.
func TestSoleMemberThatGaveItsDiskUpIsRecovered(t *testing.T) {
	disk := vfs.NewMemory()
	storage, err := openDiskStorage(disk, survivorDir, wal.Options{SegmentBytes: 64 << 10, Inline: true})
	require.NoError(t, err)
	batch := bootstrap("b", "", map[NodeID]string{"b": "b:1"}, 5)
	named, err := decodeConfiguration(1, batch.HardState.Configurations[0].Data)
	require.NoError(t, err)
	named.origins["b"], named.founding = origin{disk: 5}, 7
	entries := append(slices.Collect(batch.Entries.All()), LogEntry{2, 2, EntryConfiguration, named.encode()}, LogEntry{2, 3, EntryCommand, []byte("x")})
	batch.Entries, batch.Commit = MakeEntries(entries...), 3
	batch.HardState.Term, batch.HardState.Incarnation, batch.HardState.Joined = 2, 9, true
	batch.HardState.Configurations = []ConfigurationEntry{{2, named.encode()}}
	require.NoError(t, storage.Save(batch))
	c, err := survivingCore(storage)
	require.NoError(t, err)
	require.False(t, c.soleVoter(), "its disk does not count")
	require.NoError(t, storage.Close())

	_, err = recoverCluster(disk, survivorDir, Member{ID: "b"}, drawNumber)
	require.NoError(t, err)
	storage, err = openDiskStorage(disk, survivorDir, wal.Options{SegmentBytes: 64 << 10, Inline: true})
	require.NoError(t, err)
	c, err = survivingCore(storage)
	require.NoError(t, err)
	require.True(t, c.soleVoter())
	require.Equal(t, Index(4), c.log.last(), "the command is there, and the new configuration")
	require.NoError(t, storage.Close())
}
