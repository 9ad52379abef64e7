package wal

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
)

// entryBytes is the size of an entry in the measurements.
const entryBytes = 128

var batchSizes = []int{1, 64, 1024}

// bareLoop is the baseline. It writes as many bytes as a log, to files that are prepared in the same way.
type bareLoop struct {
	fs       vfs.FS
	dir      string
	size     int64
	file     vfs.File
	next     chan vfs.File
	number   int
	position int64
}

func newBareLoop(tb testing.TB, dir string, size int64) *bareLoop {
	b := &bareLoop{fs: vfs.OS(), dir: dir, size: size, next: make(chan vfs.File, 1)}
	b.prepare(tb)
	b.file = <-b.next
	go b.prepare(tb)
	return b
}

func (b *bareLoop) prepare(tb testing.TB) {
	b.number++
	file, err := b.fs.Create(fmt.Sprintf("%s/%d", b.dir, b.number))
	if err == nil {
		err = file.Allocate(b.size)
	}
	if err == nil {
		err = file.Sync()
	}
	if err == nil {
		err = b.fs.SyncDir(b.dir)
	}
	if err != nil {
		tb.Error(err)
	}
	b.next <- file
}

func (b *bareLoop) write(tb testing.TB, bytes []byte) error {
	if b.position+int64(len(bytes)) > b.size {
		if err := b.file.Close(); err != nil {
			return err
		}
		b.file, b.position = <-b.next, 0
		go b.prepare(tb)
	}
	if _, err := b.file.WriteAt(bytes, b.position); err != nil {
		return err
	}
	b.position += int64(len(bytes))
	return b.file.Sync()
}

func (b *bareLoop) close(tb testing.TB) {
	require.NoError(tb, b.file.Close())
	require.NoError(tb, (<-b.next).Close())
}

// batchBytes is how many bytes a log writes for a batch of one run.
func batchBytes(count int) int {
	return int(align(int64(headBytes + runRecordBytes + count*entryBytes)))
}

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

func BenchmarkBareLoop(b *testing.B) {
	for _, count := range batchSizes {
		b.Run(fmt.Sprint(count), func(b *testing.B) {
			bare := newBareLoop(b, filepath.ToSlash(b.TempDir()), 64<<20)
			bytes := noise(batchBytes(count))
			b.SetBytes(int64(count * entryBytes))
			b.ReportAllocs()
			for b.Loop() {
				if err := bare.write(b, bytes); err != nil {
					b.Fatal(err)
				}
			}
			bare.close(b)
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

// BenchmarkAppendAgainstBareLoop alternates between the two, so that other load on the disk affects both
// alike. Run it with -benchtime 60s.
func BenchmarkAppendAgainstBareLoop(b *testing.B) {
	for _, count := range batchSizes {
		b.Run(fmt.Sprint(count), func(b *testing.B) {
			log := openReal(b, b.TempDir())
			a := newAppender(log, count)
			bare := newBareLoop(b, filepath.ToSlash(b.TempDir()), 64<<20)
			bytes := noise(batchBytes(count))
			var appends, writes []time.Duration
			for b.Loop() {
				before := time.Now()
				require.NoError(b, a.append())
				middle := time.Now()
				require.NoError(b, bare.write(b, bytes))
				appends, writes = append(appends, middle.Sub(before)), append(writes, time.Since(middle))
			}
			require.NoError(b, log.Close())
			bare.close(b)
			b.ReportMetric(0, "ns/op") // would be the sum of both
			reportLatency(b, "append", appends)
			reportLatency(b, "bare", writes)
		})
	}
}

// reportLatency reports the mean, the median and the 99th percentile.
func reportLatency(b *testing.B, name string, samples []time.Duration) {
	var total time.Duration
	for _, d := range samples {
		total += d
	}
	slices.Sort(samples)
	b.ReportMetric(float64(total)/float64(len(samples)), name+"-mean-ns")
	for _, percent := range []int{50, 99} {
		b.ReportMetric(float64(samples[(len(samples)-1)*percent/100]), fmt.Sprintf("%s-p%d-ns", name, percent))
	}
}
