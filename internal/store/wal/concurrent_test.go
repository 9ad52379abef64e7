package wal

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// entryText returns an entry that names its own position.
func entryText(index, term uint64) string { return fmt.Sprintf("entry %d of term %d", index, term) }

// Several goroutines read while the log is appended to, truncated, compacted, restarted and closed.
func TestReadBesideAppend(t *testing.T) {
	log := openLog(t, vfs.NewMemory(), Options{SegmentBytes: 2 << 10})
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
	for i := 0; i < testenv.Size(400, 1500) || read.Load() < 300; i++ {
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
