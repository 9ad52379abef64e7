package wal

import (
	"bufio"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/vfs"
)

// A read locks each file once. A second read lock would deadlock with a pending close.
func TestReadLocksOnce(t *testing.T) {
	log, _, err := Open(vfs.NewMemory(), "log", inline(1<<20))
	require.NoError(t, err)
	for i := range uint64(3) {
		require.NoError(t, log.Append(Batch{State: make([]byte, 2*maxGap), Runs: []Run{newRun(1, i+1, "entry")}}))
	}
	pieces, err := log.locate(1, 3, 1<<20)
	require.NoError(t, err)
	require.Len(t, pieces, 3)
	s := log.active()
	s.use.RUnlock()
	require.True(t, s.use.TryLock(), "it is locked more than once")
}

// The gaps between runs that a read covers count towards its limit.
func TestReadIsBounded(t *testing.T) {
	log, _, err := Open(vfs.NewMemory(), "log", inline(8<<20))
	require.NoError(t, err)
	for i := range uint64(1000) {
		require.NoError(t, log.Append(Batch{State: make([]byte, maxGap*3/4), Runs: []Run{newRun(1, i+1, "entry")}}))
	}
	var runs []Run
	require.Less(t, allocatedBy(func() { runs, err = log.Read(1, 1000, 20<<10) }), uint64(80<<10))
	require.NoError(t, err)
	require.Len(t, runs, 7)
}

// entryText returns an entry that names its own position.
func entryText(index, term uint64) string { return fmt.Sprintf("entry %d of term %d", index, term) }

// Several goroutines read while the log is appended to, truncated, compacted, restarted and closed.
func TestReadBesideAppend(t *testing.T) {
	log, _, err := Open(vfs.NewMemory(), "log", Options{SegmentBytes: 2 << 10})
	require.NoError(t, err)
	var readers sync.WaitGroup
	var closing, done atomic.Bool
	var read atomic.Int64
	for seed := range uint64(3) {
		random := rand.New(rand.NewPCG(seed, 0))
		readers.Go(func() {
			for !done.Load() {
				err := readSome(log, random)
				if err != nil && !closing.Load() {
					t.Error(err)
					return
				}
				read.Add(1)
			}
		})
	}
	random := rand.New(rand.NewPCG(9, 9))
	term := uint64(1)
	for i := 0; i < 1500 || read.Load() < 300; i++ {
		c := log.Contents()
		first := c.Last.Index + 1
		if i%7 == 0 && c.Last.Index > c.Compacted.Index+3 {
			first -= 1 + random.Uint64N(3)
			term++
		}
		require.NoError(t, log.Append(Batch{Runs: []Run{newRun(term, first, entryText(first, term), entryText(first+1, term))}}))
		if i%170 == 0 {
			term++
			first += random.Uint64N(20) // within the log, or past its end
			require.NoError(t, log.Append(Batch{Compact: Position{first, term}, Runs: []Run{newRun(term, first+1, entryText(first+1, term))}}))
		}
		if i%50 == 0 {
			require.NoError(t, log.Append(Batch{Compact: Position{first, term}}))
		}
	}
	closing.Store(true)
	require.NoError(t, log.Close())
	done.Store(true)
	readers.Wait()
}

// readSome reads a random part of a log that is changing.
func readSome(log *Log, random *rand.Rand) error {
	c := log.Contents()
	if c.Last == c.Compacted {
		return nil
	}
	first := c.Compacted.Index + 1 + random.Uint64N(c.Last.Index-c.Compacted.Index)
	runs, err := log.Read(first, c.Last.Index, random.IntN(5000))
	if errors.Is(err, ErrCompacted) || err != nil && strings.Contains(err.Error(), "the log ends at") {
		return nil
	}
	for _, r := range runs {
		for i, body := range split(r.Body) {
			if want := entryText(r.First+uint64(i), r.Term); body != want {
				return fmt.Errorf("read %q, want %q", body, want)
			}
		}
	}
	return err
}

// The next file exists before a batch needs it.
func TestSpareIsMadeAhead(t *testing.T) {
	disk := vfs.NewMemory()
	log, _, err := Open(disk, "log", Options{SegmentBytes: 1 << 10})
	require.NoError(t, err)
	for number := uint64(2); number < 6; number++ {
		require.Equal(t, number > 2, log.spare == nil, "a recycled file may still become free")
		for log.position <= log.active().size/2 {
			require.NoError(t, log.Append(batchOf(log.Contents().Last.Index+1, 50).batch))
		}
		require.NotNil(t, log.spare)
		made := <-log.spare
		require.NotNil(t, made.file)
		log.spare <- made
		name := log.path(fileName(number, spareSuffix))
		require.Contains(t, disk.Files(), name)
		disk.Inject(func(op vfs.Op) error {
			if op.Kind == vfs.OpCreate && op.Name == name {
				return vfs.ErrIO
			}
			return nil
		})
		for log.active().number < number {
			require.NoError(t, log.Append(batchOf(log.index.last.Index+1, 50).batch))
		}
	}
	require.NoError(t, log.Append(batchOf(log.index.last.Index+1, 900).batch))
	require.NotNil(t, log.spare, "one batch has filled a new file")
	require.NoError(t, log.Close())
	for _, name := range segmentsOf(disk.Files()) {
		require.True(t, strings.HasSuffix(name, segmentSuffix), "%s is left", name)
	}
}

// Close waits for a slow spare and for the removals.
func TestCloseWaitsForBackgroundWork(t *testing.T) {
	disk := vfs.NewMemory()
	var gate vfs.Gate
	disk.Inject(func(op vfs.Op) error {
		if op.Kind == vfs.OpRemove || op.Kind == vfs.OpAllocate && strings.HasSuffix(op.Name, fileName(7, spareSuffix)) {
			gate.Pass()
		}
		return nil
	})
	log, _, err := Open(disk, "log", Options{SegmentBytes: 1 << 10})
	require.NoError(t, err)
	gate.Hold()
	for log.active().number < 6 || log.spare == nil {
		require.NoError(t, log.Append(batchOf(log.index.last.Index+1, 300).batch))
	}
	for gate.Waiting() < 1 { // otherwise a recycled file becomes the spare
		runtime.Gosched()
	}
	require.NoError(t, log.Append(Batch{Compact: log.Contents().Last}))
	closed := make(chan error)
	go func() { closed <- log.Close() }()
	for gate.Waiting() < 2 {
		runtime.Gosched()
	}
	_, _, err = Open(disk, "log", Options{})
	require.ErrorIs(t, err, vfs.ErrLocked)
	gate.Release()
	require.NoError(t, <-closed)
	require.Len(t, segmentsOf(disk.Files()), 1)
}

// A failed removal stops the log, because the disk is faulty.
func TestFailedRemoval(t *testing.T) {
	checkFailedRemoval(t, vfs.OpRemove, 1)
	checkFailedRemoval(t, vfs.OpRename, 2) // to a spare
}

func checkFailedRemoval(t *testing.T, kind vfs.OpKind, nth int) {
	disk := vfs.NewMemory()
	log, _, err := Open(disk, "log", Options{SegmentBytes: 1 << 10})
	require.NoError(t, err)
	for log.active().number < maxRecycled+3 { // enough for a removal, even if a recycled file is reused at once
		require.NoError(t, log.Append(batchOf(log.index.last.Index+1, 300).batch))
	}
	disk.Inject(vfs.Nth(kind, nth, vfs.ErrIO))
	require.NoError(t, log.Append(Batch{Compact: log.Contents().Last}))
	// Append nothing meanwhile, because that could recycle all files and remove none.
	for began := time.Now(); log.appendError() == nil; runtime.Gosched() {
		require.Less(t, time.Since(began), time.Minute, "no file was removed")
	}
	require.ErrorIs(t, log.Append(Batch{State: []byte("vote")}), vfs.ErrIO)
	require.ErrorIs(t, log.Close(), vfs.ErrIO)
	disk.Inject(nil)
	log, contents, err := Open(disk, "log", Options{SegmentBytes: 1 << 10})
	require.NoError(t, err)
	require.Equal(t, contents.Compacted, contents.Last)
	require.NoError(t, log.Close())
}

// TestOpenAndCloseLeakNothing opens and closes a log on a real disk many times.
func TestOpenAndCloseLeakNothing(t *testing.T) {
	dir := filepath.ToSlash(t.TempDir())
	cycles := testenv.Size(20, 200)
	var goroutines, files int
	for i := range cycles {
		log, contents, err := Open(vfs.OS(), dir, Options{SegmentBytes: 4 << 10})
		require.NoError(t, err)
		require.Equal(t, uint64(i), contents.Last.Index)
		require.NoError(t, log.Append(batchOf(uint64(i+1), 200).batch))
		if i%20 == 19 {
			require.NoError(t, log.Append(Batch{Compact: Position{uint64(i), 1}}))
		}
		require.NoError(t, log.Close())
		if i == 5 {
			goroutines, files = runtime.NumGoroutine(), openFiles()
		}
	}
	for runtime.NumGoroutine() > goroutines {
		runtime.Gosched() // the last ones are about to end
	}
	require.LessOrEqual(t, openFiles(), files)
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, entry := range entries {
		require.True(t, entry.Name() == "LOCK" || entry.Name() == markerName || strings.HasSuffix(entry.Name(), segmentSuffix),
			"%s is left", entry.Name())
	}
	require.Less(t, len(entries), 6) // with the lock and the marker
}

// openFiles returns the number of open files, or 0 on systems without /proc.
func openFiles() int {
	entries, _ := os.ReadDir("/proc/self/fd")
	return len(entries)
}

// A closed log fails all calls, including a second Close.
func TestCloseTwice(t *testing.T) {
	log, _, err := Open(vfs.OS(), filepath.ToSlash(t.TempDir()), Options{SegmentBytes: 4 << 10})
	require.NoError(t, err)
	require.NoError(t, log.Append(batchOf(1, 10).batch))
	require.NoError(t, log.Close())
	require.ErrorIs(t, log.Append(batchOf(2, 10).batch), errClosed)
	_, err = log.Read(1, 1, 10)
	require.ErrorIs(t, err, os.ErrClosed)
	require.ErrorIs(t, log.Close(), errClosed)
}

const directoryVariable = "WAL_TEST_DIRECTORY"

// TestMain acts as the child process if directoryVariable is set. It then appends to that log and prints
// each index, until it is killed.
func TestMain(m *testing.M) {
	dir := os.Getenv(directoryVariable)
	if dir == "" {
		testenv.Begin()
		os.Exit(m.Run())
	}
	log, contents, err := Open(vfs.OS(), dir, Options{SegmentBytes: 4 << 10})
	for i := contents.Last.Index + 1; err == nil; i++ {
		if err = log.Append(batchOf(i, 100).batch); err == nil {
			fmt.Println(i)
		}
	}
	fmt.Println(err)
}

// A process locks its open log. After it is killed, another one can open the log and finds all
// acknowledged entries.
func TestD18KilledProcess(t *testing.T) {
	dir := filepath.ToSlash(t.TempDir())
	acked := 0
	for range 3 {
		process := exec.Command(os.Args[0])
		process.Env = append(os.Environ(), directoryVariable+"="+dir)
		output, err := process.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, process.Start())
		lines := bufio.NewScanner(output)
		for range 40 {
			require.True(t, lines.Scan())
		}
		_, _, err = Open(vfs.OS(), dir, Options{})
		require.ErrorIs(t, err, vfs.ErrLocked)
		require.NoError(t, process.Process.Kill())
		for ok := true; ok; ok = lines.Scan() {
			_, err := fmt.Sscan(lines.Text(), &acked)
			require.NoError(t, err)
		}
		_ = process.Wait() // it was killed
		log, contents, err := Open(vfs.OS(), dir, Options{})
		require.NoError(t, err)
		require.GreaterOrEqual(t, contents.Last.Index, uint64(acked))
		require.LessOrEqual(t, contents.Last.Index, uint64(acked)+1)
		_, err = observe(log, contents, 1<<20)
		require.NoError(t, err)
		require.NoError(t, log.Close())
	}
}
