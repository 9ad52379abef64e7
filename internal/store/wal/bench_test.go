package wal

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
)

// entryBytes is the size of an entry in the measurements.
const entryBytes = 128

var batchSizes = []int{1, 64, 1024}

// appender appends batches of one size.
type appender struct {
	log  *Log
	runs []Run
}

func newAppender(log *Log, count int) *appender {
	return &appender{log, []Run{{Term: 1, First: log.Contents().Last.Index + 1, Count: count, Body: noise(count * entryBytes)}}}
}

// noise returns incompressible bytes.
func noise(n int) []byte {
	b := make([]byte, n)
	random := rand.New(rand.NewPCG(1, 1))
	for i := range b {
		b[i] = byte(random.Uint32())
	}
	return b
}

func (a *appender) append() error {
	err := a.log.Append(Batch{Runs: a.runs})
	a.runs[0].First += uint64(a.runs[0].Count)
	return err
}

func openReal(tb testing.TB, dir string) *Log {
	log, _, err := Open(vfs.OS(), filepath.ToSlash(dir), Options{})
	require.NoError(tb, err)
	return log
}

func BenchmarkAppend(b *testing.B) {
	for _, count := range batchSizes {
		b.Run(fmt.Sprint(count), func(b *testing.B) {
			log := openReal(b, b.TempDir())
			a := newAppender(log, count)
			b.SetBytes(int64(count * entryBytes))
			b.ReportAllocs()
			for b.Loop() {
				if err := a.append(); err != nil {
					b.Fatal(err)
				}
			}
			require.NoError(b, log.Close())
		})
	}
}

// BenchmarkRecovery opens a log of a million entries, and reports the peak memory use.
func BenchmarkRecovery(b *testing.B) {
	for _, count := range []int{1, 256} {
		b.Run(fmt.Sprint(count), func(b *testing.B) {
			dir := b.TempDir()
			fill(b, dir, count)
			var most uint64
			for b.Loop() {
				runtime.GC()
				done := watchHeap(&most)
				log := openReal(b, dir)
				done()
				require.NoError(b, log.Close())
			}
			b.ReportMetric(float64(most)/(1<<20), "peak-MiB")
		})
	}
}

// unsyncedFS is a disk whose syncs do nothing, which is enough for a log that is read at once.
type unsyncedFS struct{ vfs.FS }

type unsyncedFile struct{ vfs.File }

func (u unsyncedFS) Create(name string) (vfs.File, error) {
	file, err := u.FS.Create(name)
	return unsyncedFile{file}, err
}

func (unsyncedFile) Sync() error { return nil }

// fill makes a log of a million entries.
func fill(b *testing.B, dir string, count int) {
	log, _, err := Open(unsyncedFS{vfs.OS()}, filepath.ToSlash(dir), Options{})
	require.NoError(b, err)
	a := newAppender(log, count)
	for a.runs[0].First <= 1_000_000 {
		require.NoError(b, a.append())
	}
	require.NoError(b, log.Close())
}

// watchHeap records the peak memory use in most. It samples every millisecond until done is called.
func watchHeap(most *uint64) (done func()) {
	stop, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		ticker := time.NewTicker(time.Millisecond)
		defer ticker.Stop()
		var stats runtime.MemStats
		for {
			runtime.ReadMemStats(&stats)
			*most = max(*most, stats.HeapInuse+stats.StackInuse)
			select {
			case <-ticker.C:
			case <-stop:
				return
			}
		}
	}()
	return func() {
		close(stop)
		<-ended
	}
}
