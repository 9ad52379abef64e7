package store

import (
	"errors"
	"flag"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

var writeGolden = flag.Bool("write-missing", false, "write the golden directories that are missing")

// Data directories in version 1 of the format. They never change: a later version must read them, and adds its
// own.
const (
	goldenClosed = "testdata/golden/data-1-closed" // of a node that was stopped
	goldenKilled = "testdata/golden/data-1-killed" // of one that was not
)

// saveGolden saves what the golden directories hold. It never changes.
func saveGolden(t *testing.T, s Storage) {
	hard := someHardState
	hard.Term, hard.VotedFor = 1, ""
	vote := func(term proto.Term, id proto.NodeID) *proto.HardState {
		h := hard
		h.Term, h.VotedFor = term, id
		return &h
	}
	configuration := proto.LogEntry{Term: 1, Index: 1, Kind: proto.EntryConfiguration, Data: hard.Configurations[0].Data}
	noop := func(term proto.Term, index proto.Index) proto.Entries {
		return proto.MakeEntries(proto.LogEntry{Term: term, Index: index, Kind: proto.EntryNoop})
	}
	for _, batch := range []proto.SaveBatch{
		{HardState: &hard, Entries: proto.MakeEntries(configuration), Commit: 1},
		{HardState: vote(2, "a")},
		{Entries: noop(2, 2)},
		{Entries: commands(2, 3, 20, 40), Commit: 2},
		{Entries: commands(2, 23, 20, 300), Commit: 10}, // more than a file
		{HardState: vote(4, "b-1"), Entries: noop(3, 30), Commit: 12},
		{Entries: commands(4, 31, 5, 10)}, // instead of what was there
	} {
		require.NoError(t, s.Save(batch))
	}
	require.NoError(t, s.Save(proto.SaveBatch{Compacted: proto.EntryID{Index: 8, Term: 2}}))
	require.NoError(t, s.Save(proto.SaveBatch{HardState: vote(5, ""), Commit: 31}))
	require.NoError(t, s.Save(proto.SaveBatch{Entries: commands(5, 36, 1, 5000)})) // larger than a file
}

// openGolden opens a directory in which equal calls lead to equal files.
func openGolden(t *testing.T, dir string) *DiskStorage {
	salt := uint64(0)
	s, err := OpenDiskStorage(vfs.OS(), filepath.ToSlash(dir),
		wal.Options{SegmentBytes: 4 << 10, Inline: true, Random: func() uint64 { salt++; return salt }})
	require.NoError(t, err)
	return s
}

// The golden directories hold what was saved, and accept further entries.
//
// Scenario V1.
func TestGoldenDirectories(t *testing.T) {
	want := NewMemoryStorage()
	saveGolden(t, want)
	state, err := want.Load()
	require.NoError(t, err)
	entries, err := want.Entries(state.Compacted.Index+1, state.Last, math.MaxInt)
	require.NoError(t, err)
	for _, golden := range []string{goldenClosed, goldenKilled} {
		dir := t.TempDir()
		require.NoError(t, os.CopyFS(dir, os.DirFS(golden)))
		for _, more := range []proto.Index{0, 1} {
			s := openGolden(t, dir)
			got, err := s.Load()
			require.NoError(t, err)
			require.Equal(t, state.Last+more, got.Last)
			got.Last = state.Last
			require.Equal(t, state, got, golden)
			var list []proto.LogEntry
			for next := got.Compacted.Index + 1; next <= got.Last; {
				e, err := s.Entries(next, got.Last, math.MaxInt)
				require.NoError(t, err)
				list = append(list, slices.Collect(e.All())...)
				next = proto.LastIndex(e) + 1
			}
			require.Equal(t, slices.Collect(entries.All()), list, golden)
			if more == 0 {
				require.NoError(t, s.Save(proto.SaveBatch{Entries: commands(5, state.Last+1, 1, 10)}))
			}
			require.NoError(t, s.Close())
		}
	}
}

// Scenario V1.
func TestWrittenFilesMatchTheGoldenDirectories(t *testing.T) {
	dir := t.TempDir()
	s := openGolden(t, dir)
	saveGolden(t, s)
	compareGolden(t, goldenKilled, dir)
	require.NoError(t, s.Close())
	compareGolden(t, goldenClosed, dir)
}

func compareGolden(t *testing.T, golden, dir string) {
	written := contents(t, dir)
	if _, err := os.Stat(golden); *writeGolden && errors.Is(err, fs.ErrNotExist) {
		require.NoError(t, os.MkdirAll(golden, 0o755))
		for name, data := range written {
			require.NoError(t, os.WriteFile(filepath.Join(golden, name), []byte(data), 0o644))
		}
	}
	require.Equal(t, contents(t, golden), written, golden)
}

// contents returns the files of a directory, except for its lock.
func contents(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, entry := range entries {
		if entry.Name() == "LOCK" {
			continue
		}
		data, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		require.NoError(t, err)
		files[entry.Name()] = string(data)
	}
	return files
}

// Scenario V1.
func TestGoldenRetainedEntries(t *testing.T) {
	const golden = "testdata/golden/retained-1"
	pieces := map[proto.Index]proto.Entries{7: commands(2, 7, 3, 10), 10: commands(4, 10, 2, 300)}
	dir := t.TempDir()
	s := &NewSnapshotStore(dir).snapshots
	s.Options.Random = func() uint64 { return 1 }
	require.NoError(t, s.Open([16]byte{1}))
	name, err := s.SetAside(7, 11, func(next proto.Index) (proto.Entries, error) { return pieces[next], nil })
	require.NoError(t, err)
	compareGolden(t, golden, dir)

	var got []proto.LogEntry
	require.NoError(t, ReadRetained(vfs.OS(), golden+"/"+filepath.Base(name), func(e proto.LogEntry) bool {
		got = append(got, e)
		return true
	}))
	require.Equal(t, slices.AppendSeq(slices.Collect(pieces[7].All()), pieces[10].All()), got)
}
