package fromhashicorp_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	hashicorp "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/fromhashicorp"
)

// commandOf returns the command at an index. The first file of raft-wal ends with entry 18.
func commandOf(index uint64) []byte {
	return fmt.Appendf(nil, "<%d>%s", index, bytes.Repeat([]byte{'x'}, 200))
}

// storeEntries adds the entries from first to last to a log, each in its own batch. Entry 1 names the voters.
func storeEntries(t *testing.T, log, voters string, first, last uint64) {
	require.NoError(t, os.MkdirAll(filepath.Join(filepath.Dir(log), "snapshots"), 0o700))
	logs, err := openStore(log)
	require.NoError(t, err)
	for index := first; index <= last; index++ {
		entry := &hashicorp.Log{Index: index, Term: 2, Data: commandOf(index)}
		if index == 1 {
			entry = parseEntry(t, "1/1{"+voters+"}")
		}
		require.NoError(t, logs.StoreLog(entry))
	}
	require.NoError(t, logs.Close())
}

// newLog writes the entries up to last to a new store of that kind.
func newLog(t *testing.T, kind, voters string, last uint64) string {
	log := filepath.Join(t.TempDir(), kind)
	storeEntries(t, log, voters, 1, last)
	return log
}

// batchInFile is the place of the batch with one entry in a file of raft-wal.
type batchInFile struct {
	file       []byte
	start, end int // end follows its commit frame
}

// changeBatch replaces the file with an entry by what change returns, or removes it for nil.
func changeBatch(t *testing.T, log string, index uint64, change func(batchInFile) []byte) {
	names, err := filepath.Glob(filepath.Join(log, "*.wal"))
	require.NoError(t, err)
	for _, name := range names {
		file, err := os.ReadFile(name)
		require.NoError(t, err)
		at := bytes.Index(file, commandOf(index))
		if at < 0 {
			continue
		}
		b := batchInFile{file: file, start: at&^7 - 8}
		b.end = b.start + 8 + (int(file[b.start+4])+7)&^7 + 8
		require.Equal(t, []byte{1, 3}, []byte{file[b.start], file[b.end-8]}, "an entry frame and a commit frame")
		if file = change(b); file == nil {
			require.NoError(t, os.Remove(name))
		} else {
			require.NoError(t, os.WriteFile(name, file, 0o600))
		}
		return
	}
	require.FailNow(t, "no file has the entry")
}

func (b batchInFile) flip(offset int, bits byte) []byte { b.file[offset] ^= bits; return b.file }
func (b batchInFile) zero(from, to int) []byte          { clear(b.file[from:to]); return b.file }

// requireDoubted checks that a sole voter is imported only with AllowLoss, and that the report says why.
func requireDoubted(t *testing.T, log string, last raft.Index) {
	t.Helper()
	a := openCopy(t, "a", log)
	requireRefused(t, fromhashicorp.ErrNoMajority, "source a: its log may have lost entries", a)
	report, err := fromhashicorp.Import(t.Context(), io.Discard, new(ledger), []fromhashicorp.Source{a}, fromhashicorp.Options{AllowLoss: true})
	require.NoError(t, err)
	require.True(t, report.MayLoseWrites)
	require.Contains(t, report.Warnings[0], log)
	require.Equal(t, last, report.Last.Index)
}

func TestWALThatMayHaveLostItsEndDoesNotCount(t *testing.T) {
	for name, test := range map[string]struct {
		index  uint64
		change func(batchInFile) []byte
		last   raft.Index
	}{
		"cut between batches":       {7, func(b batchInFile) []byte { return b.file[:b.start] }, 6},
		"cut in a batch":            {7, func(b batchInFile) []byte { return b.file[:b.start+21] }, 6},
		"unknown type":              {7, func(b batchInFile) []byte { return b.flip(b.start, 0x40) }, 6},
		"no type":                   {7, func(b batchInFile) []byte { return b.flip(b.start, 1) }, 6},
		"length beyond the file":    {7, func(b batchInFile) []byte { return b.flip(b.start+7, 0x80) }, 6},
		"hole":                      {7, func(b batchInFile) []byte { return b.zero(b.start, b.end+300) }, 6},
		"commit before the last":    {11, func(b batchInFile) []byte { return b.zero(b.end-8, b.end) }, 10},
		"type in the last batch":    {12, func(b batchInFile) []byte { return b.flip(b.start, 0x40) }, 11},
		"command in the last batch": {12, func(b batchInFile) []byte { return b.flip(b.start+50, 1) }, 11},
		"last commit":               {12, func(b batchInFile) []byte { return b.flip(b.end-8, 0x40) }, 11},
	} {
		t.Run(name, func(t *testing.T) {
			log := newLog(t, walLog, "a", 12)
			changeBatch(t, log, test.index, test.change)
			requireDoubted(t, log, test.last)
		})
	}
}

func TestWALWithoutItsLastFileDoesNotCount(t *testing.T) {
	for name, file := range map[string][]byte{"missing": nil, "empty": {}} {
		t.Run(name, func(t *testing.T) {
			log := newLog(t, walLog, "a", 24)
			changeBatch(t, log, 24, func(batchInFile) []byte { return file })
			for _, changed := range []time.Time{time.Now().Add(time.Minute), time.Unix(1, 0)} { // later, and as an archive rounds it
				require.NoError(t, os.Chtimes(log, changed, changed))
				requireDoubted(t, log, 18)
			}
		})
	}
}

func TestKillAsAWALBeginsAFileIsNoLoss(t *testing.T) {
	for name, file := range map[string][]byte{"missing": nil, "empty": {}} {
		t.Run(name, func(t *testing.T) {
			before := time.Now().Truncate(time.Second).Add(-time.Millisecond)
			log := newLog(t, walLog, "a", 24)
			changeBatch(t, log, 24, func(batchInFile) []byte { return file })
			names, err := filepath.Glob(log + "/*")
			require.NoError(t, err)
			for _, name := range append(names, log) {
				require.NoError(t, os.Chtimes(name, before, before))
			}
			_, report := mustImport(t, new(ledger), openCopy(t, "a", log))
			require.Contains(t, report.Warnings[0], "is missing or empty")
		})
	}
}

func TestWALWithOlderMetadataDoesNotCount(t *testing.T) {
	log := newLog(t, walLog, "a", 12)
	metadata, err := os.ReadFile(log + "/wal-meta.db")
	require.NoError(t, err)
	storeEntries(t, log, "a", 13, 24)
	require.NoError(t, os.WriteFile(log+"/wal-meta.db", metadata, 0o600))
	requireDoubted(t, log, 18)
}

func TestTornLastWriteIsNoLoss(t *testing.T) {
	for name, change := range map[string]func(batchInFile) []byte{
		"only its header":    func(b batchInFile) []byte { return b.zero(b.start+8, b.end) },
		"half of it":         func(b batchInFile) []byte { return b.zero(b.start+101, b.end) },
		"without its commit": func(b batchInFile) []byte { return b.zero(b.end-8, b.end) },
		"without a checksum": func(b batchInFile) []byte { return b.zero(b.end-4, b.end) },
		"without its start":  func(b batchInFile) []byte { return b.zero(b.start, b.start+64) },
		"without its middle": func(b batchInFile) []byte { return b.zero(b.start+64, b.start+128) },
	} {
		t.Run(name, func(t *testing.T) {
			log := newLog(t, walLog, "a", 24)
			changeBatch(t, log, 24, change)
			_, report := mustImport(t, new(ledger), openCopy(t, "a", log))
			require.Empty(t, report.Warnings)
			require.EqualValues(t, 23, report.Last.Index)
		})
	}
}

// raft-wal leaves the rest of a torn write behind the next, shorter one.
func TestRestOfAnEarlierTornWriteIsNoLoss(t *testing.T) {
	log := newLog(t, walLog, "a", 12)
	changeBatch(t, log, 12, func(b batchInFile) []byte { return b.zero(b.start, b.start+8) })
	logs, err := openStore(log)
	require.NoError(t, err)
	require.NoError(t, errors.Join(logs.StoreLog(parseEntry(t, "12/3")), logs.Close()))
	_, report := mustImport(t, new(ledger), openCopy(t, "a", log))
	require.Equal(t, raft.EntryID{Index: 12, Term: 3}, report.Last)
}

func TestDamagedEntryOfAWALIsNotReplayed(t *testing.T) {
	for _, index := range []uint64{5, 21} { // in a sealed file, and in the last one
		log := newLog(t, walLog, "a", 24)
		changeBatch(t, log, index, func(b batchInFile) []byte { return b.flip(b.start+50, 1) })
		requireRefused(t, raft.ErrCorrupt, fmt.Sprint("cannot read entry ", index), openCopy(t, "a", log))
	}
}

func TestDamagedEntryThatASnapshotCoversIsNoLoss(t *testing.T) {
	log := newLog(t, walLog, "a", 24)
	changeBatch(t, log, 5, func(b batchInFile) []byte { return b.flip(b.start+50, 1) })
	a := openCopy(t, "a", log)
	a.Snapshots = source(t, "a: [8/2{a}=x]").Snapshots
	_, report := mustImport(t, new(ledger), a)
	require.EqualValues(t, 24, report.Last.Index)
}

func TestOtherSourcesMakeUpForALostEnd(t *testing.T) {
	cut := newLog(t, walLog, "abc", 12)
	changeBatch(t, cut, 5, func(b batchInFile) []byte { return b.file[:b.start] })
	a, b, c := openCopy(t, "a", cut), openCopy(t, "b", newLog(t, walLog, "abc", 8)), openCopy(t, "c", newLog(t, boltLog, "abc", 12))
	requireRefused(t, fromhashicorp.ErrNoMajority, "the data of [a c] is missing", a, b)
	_, report := mustImport(t, new(ledger), a, b, c)
	require.Len(t, report.Warnings, 1)
	require.Equal(t, map[hashicorp.ServerID]raft.EntryID{"a": {Index: 4, Term: 2}, "b": {Index: 8, Term: 2}, "c": {Index: 12, Term: 2}}, report.LastEntries)
}

func TestBoltFileWithADamagedMetaPageDoesNotCount(t *testing.T) {
	for page, last := range []raft.Index{11, 12} {
		log := newLog(t, boltLog, "a", 12)
		file, err := os.ReadFile(log)
		require.NoError(t, err)
		file[page*os.Getpagesize()+40] ^= 1
		require.NoError(t, os.WriteFile(log, file, 0o600))
		requireDoubted(t, log, last)
	}
}

func TestBoltFileThatIsCutShortIsRefused(t *testing.T) {
	log := newLog(t, boltLog, "a", 12)
	file, err := os.ReadFile(log)
	require.NoError(t, err)
	require.NoError(t, os.Truncate(log, int64(len(bytes.TrimRight(file, "\x00"))-20)))
	_, err = fromhashicorp.OpenCopy("a", log, filepath.Dir(log))
	require.ErrorIs(t, err, raft.ErrCorrupt)
	require.ErrorContains(t, err, "is cut short")
}
