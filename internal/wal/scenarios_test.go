package wal

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/vfs"
)

// batchOf returns a step that appends one entry of size bytes.
func batchOf(index uint64, size int) step {
	return step{batch: Batch{Runs: []Run{newRun(1, index, strings.Repeat("x", size))}}}
}

// compactionTo is a step that only compacts.
func compactionTo(index, term uint64) step { return step{batch: Batch{Compact: Position{index, term}}} }

// TestD1FailedSync fails each sync of a file or the directory in turn. The unsynced bytes stay readable,
// or vanish.
func TestD1FailedSync(t *testing.T) {
	for _, kind := range []vfs.OpKind{vfs.OpSync, vfs.OpSyncDir} {
		for _, keep := range []bool{false, true} {
			failEach(t, keep, func(n int) func(vfs.Op) error { return vfs.Nth(kind, n, vfs.ErrIO) })
		}
	}
}

// TestFailedOperation fails each operation of the other kinds once.
func TestFailedOperation(t *testing.T) {
	for _, kind := range []vfs.OpKind{vfs.OpCreate, vfs.OpAllocate, vfs.OpRename, vfs.OpRemove, vfs.OpOpen, vfs.OpList, vfs.OpSize, vfs.OpRead} {
		failEach(t, false, func(n int) func(vfs.Op) error { return vfs.Nth(kind, n, vfs.ErrIO) })
	}
}

// TestD13ShortWrite cuts each write short in turn.
func TestD13ShortWrite(t *testing.T) {
	for _, bytes := range []int{0, 1, 45, 60, 600} {
		failEach(t, false, func(n int) func(vfs.Op) error {
			return vfs.Nth(vfs.OpWrite, n, &vfs.ShortWrite{Bytes: bytes, Err: vfs.ErrIO})
		})
	}
}

// failEach repeats a workload, and fails a different operation each time.
func failEach(t *testing.T, keep bool, failure func(n int) func(vfs.Op) error) {
	steps := newGenerator(3, 1<<10).steps(60)
	stride := 1
	if testenv.Brief() {
		stride = 7
	}
	for n := 1; ; n += stride {
		c := newCrasher(t, 1<<10)
		disk := vfs.NewMemory()
		disk.KeepAfterFailedSync(keep)
		disk.Inject(failure(n))
		err := c.runUntilError(disk, steps)
		if err == nil {
			require.Greater(t, n, 1)
			return
		}
		require.ErrorIs(t, err, vfs.ErrIO, c.doing)
		disk.Inject(nil)
		at := fmt.Sprintf("%s fails: %v", c.doing, err)
		c.checkRecovery(disk.CrashClone(vfs.CrashKill, 0), at+", then a restart")
		c.checkRecovery(disk.CrashClone(vfs.CrashLose, 0), at+", then a cut")
		c.checkRecovery(disk.CrashClone(vfs.CrashScatter, uint64(n)), at+", then a crash")
	}
}

// runUntilError applies the steps up to the first error. All later calls must return that error.
func (c *crasher) runUntilError(disk *vfs.Memory, steps []step) error {
	c.doing = "open"
	log, _, err := Open(disk, "log", c.options)
	if err != nil {
		return err
	}
	for i, s := range steps {
		c.doing = fmt.Sprintf("step %d, %v", i, s)
		c.pending = c.acked.after(s)
		if log, err = applyStep(disk, log, c.options, s); err != nil {
			if !s.reopen {
				c.checkStopped(disk, log, err)
			}
			return err
		}
		c.acked = c.pending
	}
	return log.Close()
}

func (c *crasher) checkStopped(disk *vfs.Memory, log *Log, err error) {
	disk.Inject(func(op vfs.Op) error {
		removesSpare := op.Kind == vfs.OpRemove && strings.HasSuffix(op.Name, spareSuffix)
		assert.True(c.t, removesSpare || op.Number == 0, "%s: %v after an error", c.doing, op)
		return nil
	})
	require.Equal(c.t, err, log.Append(c.acked.nextBatch()), c.doing)
	require.Equal(c.t, err, log.Append(Batch{Compact: Position{c.acked.last().Index + 1, 99}}), c.doing)
	got, readErr := observe(log, log.Contents(), 100)
	require.NoError(c.t, readErr, c.doing)
	require.True(c.t, got.equal(c.acked), "%s: reads %v, want %v", c.doing, got, c.acked)
	require.ErrorIs(c.t, log.Close(), err, c.doing)
	disk.Inject(nil)
	require.ErrorIs(c.t, log.Append(c.acked.nextBatch()), errClosed)
}

// TestD2Garbage replaces the sectors of an unsynced batch with arbitrary bytes.
func TestD2Garbage(t *testing.T) {
	options := inline(8 << 10)
	disk := vfs.NewMemory()
	log, _, err := Open(disk, "log", options)
	require.NoError(t, err)
	c := newCrasher(t, 8<<10)
	for _, s := range []step{batchOf(1, 700), batchOf(2, 20), batchOf(3, 2000)} {
		c.pending = c.acked
		require.NoError(t, log.Append(s.batch))
		c.acked = c.acked.after(s)
	}
	c.acked, c.pending = c.pending, c.acked // the last one was not synced
	name := "log/" + fileName(1, segmentSuffix)
	whole := disk.Files()[name]
	all := batches(whole)
	torn := all[len(all)-1]
	random := rand.New(rand.NewPCG(1, 1))
	rounds := 3000
	if testenv.Brief() {
		rounds = 300
	}
	for seed := range rounds {
		file := slices.Clone(whole)
		for at := torn.at; at < torn.end()+1024; at = (at/512 + 1) * 512 {
			end := min((at/512+1)*512, torn.end()+1024)
			switch random.IntN(5) {
			case 0:
				clear(file[at:end])
			case 1:
				for i := at; i < end; i++ {
					file[i] = byte(random.Uint32())
				}
			case 2: // from elsewhere in the file, heads of batches included
				copy(file[at:end], whole[random.Int64N(torn.at):torn.at])
			}
		}
		disk := vfs.NewMemory()
		require.NoError(t, disk.Put(name, file))
		c.checkRecovery(disk, fmt.Sprintf("garbage %d", seed))
	}
}

// Recovery drops a torn batch whose head survived. The next batch has the same offset and body, and a
// crash keeps all of it but the head. It must not complete the dropped batch. That also holds for a second
// recovery, which sees bytes that the first failed to sync.
func TestDroppedBatchDoesNotReturn(t *testing.T) {
	for _, fails := range []bool{false, true} {
		checkCutBatch(t, fails)
	}
}

func checkCutBatch(t *testing.T, fails bool) {
	c := newCrasher(t, 8<<10)
	body := strings.Repeat("x", 2000)
	disk := vfs.NewMemory()
	log, _, err := Open(disk, "log", c.options)
	require.NoError(t, err)
	var torn *vfs.Memory
	disk.Inject(func(op vfs.Op) error {
		if op.Kind == vfs.OpSync {
			torn = disk.TearClone(512 - headerBytes)
		}
		return nil
	})
	require.NoError(t, log.Append(Batch{State: []byte("was cut"), Runs: []Run{newRun(1, 1, body)}}))
	if fails {
		torn.KeepAfterFailedSync(true)
		torn.Inject(vfs.Nth(vfs.OpSync, 1, vfs.ErrIO))
		_, _, err = Open(torn, "log", c.options)
		require.ErrorIs(t, err, vfs.ErrIO)
	}
	log, _, err = Open(torn, "log", c.options)
	require.NoError(t, err)
	next := step{batch: Batch{State: []byte("is next"), Runs: []Run{newRun(1, 1, body)}}}
	c.pending = c.acked.after(next)
	torn.Inject(func(op vfs.Op) error {
		if op.Kind == vfs.OpSync {
			for seed := range uint64(200) {
				c.checkRecovery(torn.CrashClone(vfs.CrashScatter, seed), fmt.Sprintf("scatter %d", seed))
			}
		}
		return nil
	})
	require.NoError(t, log.Append(next.batch))
}

// TestD5NamesAreDurable cuts the power after each append, including the first in each segment.
func TestD5NamesAreDurable(t *testing.T) {
	for _, inlined := range []bool{true, false} {
		c := newCrasher(t, 1<<10)
		options := c.options
		options.Inline = inlined
		disk := vfs.NewMemory()
		log, _, err := Open(disk, "log", options)
		require.NoError(t, err)
		c.requireLog(disk.CrashClone(vfs.CrashLose, 0), c.acked, "first start")
		for i := range uint64(40) {
			s := batchOf(i+1, 100)
			require.NoError(t, log.Append(s.batch))
			c.acked = c.acked.after(s)
			c.requireLog(disk.CrashClone(vfs.CrashLose, 0), c.acked, "cut")
			c.requireLog(disk.CrashClone(vfs.CrashScatter, i), c.acked, "crash")
		}
		require.NoError(t, log.Close())
		require.Greater(t, log.active().number, uint64(4))
	}
}

// TestD6FirstStart crashes at each operation of the first start, and of the following recoveries.
func TestD6FirstStart(t *testing.T) {
	c := newCrasher(t, 1<<10)
	c.scatterSeeds, c.crashRecoveries = min(6, c.scatterSeeds), true
	c.run(nil)
}

// TestD9LargeEntries crashes at each operation. The entries are about as large as a segment or larger, and
// some just fit or just do not.
func TestD9LargeEntries(t *testing.T) {
	t.Parallel()
	const segment = 1 << 10
	overhead := int(headBytes + runRecordBytes + 4)
	sizes := []int{
		10, segment - 1 - overhead, segment - overhead, segment + 1 - overhead,
		segment - 1, segment, segment + 1, 3 * segment, 10, 10, 3 * segment, 3 * segment,
	}
	for fits := segment - headerBytes - int(sealBytes) - overhead - 10; fits < segment-headerBytes-overhead+10; fits += 5 {
		sizes = append(sizes, fits)
	}
	if testenv.Brief() {
		sizes = sizes[:10]
	}
	var steps []step
	for i, size := range sizes {
		steps = append(steps, batchOf(uint64(i+1), size))
	}
	c := newCrasher(t, segment)
	c.scatterSeeds = 2
	c.run(steps)
}

// Each segment holds at least one batch, and no batch is in two segments.
func TestD9SegmentsAreUsed(t *testing.T) {
	disk := vfs.NewMemory()
	log, _, err := Open(disk, "log", inline(1<<10))
	require.NoError(t, err)
	for i, size := range []int{10, 1 << 10, 10, 3 << 10, 3 << 10, 500, 500, 10} {
		require.NoError(t, log.Append(batchOf(uint64(i+1), size).batch))
	}
	number := uint64(0)
	for _, file := range segmentsOf(disk.Files()) {
		all := batches(disk.Files()[file])
		require.NotEmpty(t, all)
		if last := all[len(all)-1]; file != "log/"+fileName(log.active().number, segmentSuffix) {
			require.Equal(t, int64(48), last.length(), "%s has no seal", file)
			all = all[:len(all)-1]
			require.NotEmpty(t, all)
		}
		require.Equal(t, number+1, all[0].number)
		number = all[len(all)-1].number
	}
	require.NoError(t, log.Close())
}

// TestD10FullDisk runs out of space at many points. Acknowledged entries stay readable, also after a
// restart on the full disk. With free space the log is usable again.
func TestD10FullDisk(t *testing.T) {
	steps := newGenerator(5, 1<<10).steps(40)
	stride := int64(97)
	if testenv.Brief() {
		stride = 997
	}
	capacity := int64(1)
	for ; ; capacity += stride {
		c := newCrasher(t, 1<<10)
		disk := vfs.NewMemory()
		disk.SetCapacity(capacity)
		err := c.runUntilError(disk, steps)
		if err == nil {
			break
		}
		require.ErrorIs(t, err, vfs.ErrNoSpace, c.doing)
		at := fmt.Sprintf("%s with %d bytes", c.doing, capacity)
		full := disk.CrashClone(vfs.CrashKill, 0)
		if log, contents, err := Open(full, "log", c.options); err == nil {
			got, err := observe(log, contents, 100)
			require.NoError(t, err, at)
			require.True(t, got.equal(c.acked) || got.equal(c.pending), at)
		} else {
			require.Zero(t, c.acked.last(), "%s: %v", at, err)
			require.ErrorIs(t, err, vfs.ErrNoSpace, at)
		}
		for _, mode := range []vfs.CrashMode{vfs.CrashKill, vfs.CrashLose, vfs.CrashScatter} {
			free := disk.CrashClone(mode, uint64(capacity))
			free.SetCapacity(0)
			c.checkRecovery(free, at)
		}
	}
	require.Greater(t, capacity, int64(5<<10))
}

// A failure to create the spare ahead of time is harmless if space is free once it is needed.
func TestD10NoSpaceForTheSpare(t *testing.T) {
	disk := vfs.NewMemory()
	disk.SetCapacity(1 << 10)
	log, _, err := Open(disk, "log", Options{SegmentBytes: 1 << 10})
	require.NoError(t, err)
	for i := range uint64(5) {
		require.NoError(t, log.Append(batchOf(i+1, 50).batch))
	}
	failed := <-log.spare // the background has given up
	require.Nil(t, failed.file)
	_, err = log.findSpare(2, 1<<10)
	require.ErrorIs(t, err, vfs.ErrNoSpace)
	log.spare <- failed
	require.Len(t, segmentsOf(disk.Files()), 1)
	disk.SetCapacity(0)
	for i := range uint64(20) {
		require.NoError(t, log.Append(batchOf(i+6, 50).batch))
	}
	require.NoError(t, log.Close())
}

// choppyFS reads and writes seven bytes at a time, as if signals interrupted it.
type choppyFS struct{ vfs.FS }

type choppyFile struct{ vfs.File }

func (c choppyFS) Create(name string) (vfs.File, error) {
	file, err := c.FS.Create(name)
	return choppyFile{file}, err
}

func (c choppyFS) Open(name string) (vfs.File, error) {
	file, err := c.FS.Open(name)
	return choppyFile{file}, err
}

func (f choppyFile) ReadAt(b []byte, offset int64) (int, error) {
	return chop(f.File.ReadAt, b, offset)
}

func (f choppyFile) WriteAt(b []byte, offset int64) (int, error) {
	return chop(f.File.WriteAt, b, offset)
}

func (f choppyFile) WritevAt(pieces [][]byte, offset int64) (int, error) {
	return f.WriteAt(slices.Concat(pieces...), offset)
}

func chop(call func([]byte, int64) (int, error), b []byte, offset int64) (int, error) {
	done := 0
	for done < len(b) {
		n, err := call(b[done:min(done+7, len(b))], offset+int64(done))
		done += n
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

// TestD13ChoppyDisk crashes between the parts of each write.
func TestD13ChoppyDisk(t *testing.T) {
	t.Parallel()
	steps := newGenerator(11, 1<<10).steps(8)
	if testenv.Brief() {
		steps = steps[:3]
	}
	c := newCrasher(t, 1<<10)
	c.scatterSeeds = 2
	c.wrap = func(disk *vfs.Memory) vfs.FS { return choppyFS{disk} }
	c.run(steps)
}

// Read finds damage to an entry, and other entries stay readable.
func TestD17DamageAtRest(t *testing.T) {
	disk := vfs.NewMemory()
	log, _, err := Open(disk, "log", inline(1<<10))
	require.NoError(t, err)
	w := &model{}
	for i := range uint64(20) {
		s := batchOf(i+1, 100)
		require.NoError(t, log.Append(s.batch))
		w = w.after(s)
	}
	for _, s := range log.index.segments {
		for _, span := range s.spans {
			for i := range int64(span.length) {
				at := int64(span.offset) + i
				require.NoError(t, disk.Corrupt(s.name, at, 1<<(i%8)))
				_, err := log.Read(span.first, span.first, 1<<10)
				var corrupt *CorruptError
				require.ErrorAs(t, err, &corrupt)
				require.Equal(t, []any{s.name, int64(span.offset)}, []any{corrupt.File, corrupt.Offset})
				_, err = log.Read(1, 20, 1<<20)
				require.ErrorAs(t, err, &corrupt)
				require.NoError(t, disk.Corrupt(s.name, at, 1<<(i%8)))
			}
		}
	}
	got, err := observe(log, log.Contents(), 1<<20)
	require.NoError(t, err)
	require.True(t, got.equal(w))

	first := log.index.segments[0]
	require.NoError(t, disk.Cut(first.name, 300))
	_, err = log.Read(1, 20, 1<<20)
	var corrupt *CorruptError
	require.ErrorAs(t, err, &corrupt)
	require.Equal(t, first.name, corrupt.File)
	_, err = log.Read(20, 20, 1<<20)
	require.NoError(t, err)
}

// Append returns only once the vote is durable. An earlier crash leaves the previous vote.
func TestE1VoteIsDurable(t *testing.T) {
	disk := vfs.NewMemory()
	log, _, err := Open(disk, "log", inline(1<<10))
	require.NoError(t, err)
	require.NoError(t, log.Append(Batch{State: []byte("term 5, no vote")}))
	voted := false
	disk.Inject(func(op vfs.Op) error {
		require.False(t, voted)
		_, contents, err := Open(disk.CrashClone(vfs.CrashLose, 0), "log", inline(1<<10))
		require.NoError(t, err)
		require.Equal(t, "term 5, no vote", string(contents.State))
		return nil
	})
	require.NoError(t, log.Append(Batch{State: []byte("term 6, vote for A")}))
	voted = true
	_, contents, err := Open(disk.CrashClone(vfs.CrashLose, 0), "log", inline(1<<10))
	require.NoError(t, err)
	require.Equal(t, "term 6, vote for A", string(contents.State))
}

// TestE3TermAndVoteTogether crashes at each operation between three pairs of a
// term and a vote.
func TestE3TermAndVoteTogether(t *testing.T) {
	var steps []step
	for _, state := range []string{"term 5, vote for B", "term 6, no vote", "term 6, vote for C"} {
		steps = append(steps, step{batch: Batch{State: []byte(state)}})
	}
	c := newCrasher(t, 1<<10)
	c.scatterSeeds, c.crashRecoveries = min(4, c.scatterSeeds), true
	c.run(steps)
}

// A vote survives the truncation of the entries in its batch.
func TestVoteSurvivesTruncation(t *testing.T) {
	c := newCrasher(t, 1<<10)
	c.run([]step{
		batchOf(1, 50), batchOf(2, 50),
		{batch: Batch{State: []byte("vote"), Runs: []Run{newRun(1, 3, "three", "four")}}},
		{batch: Batch{Runs: []Run{newRun(2, 2, "another two")}}},
		{reopen: true},
	})
	require.Equal(t, "vote", string(c.acked.state))
}

// A vote survives the removal of its segment. Several segments are removed at once, with a crash between
// any two removals.
func TestVoteInACompactedSegment(t *testing.T) {
	c := newCrasher(t, 1<<10)
	steps := []step{{batch: Batch{State: []byte("vote")}}}
	for i := range uint64(30) {
		steps = append(steps, batchOf(i+1, 200))
	}
	c.run(append(steps, compactionTo(25, 1), step{reopen: true}, compactionTo(40, 3), step{reopen: true}))
	require.Equal(t, "vote", string(c.acked.state))
}

// A failed read is not reported as damage, because the file may be intact.
func TestReadErrorIsNotDamage(t *testing.T) {
	s := newFixture(t, "several segments", 30, false, 0)
	for n := 1; ; n++ {
		disk := s.disk.CrashClone(vfs.CrashKeep, 0)
		disk.Inject(vfs.Nth(vfs.OpRead, n, vfs.ErrIO))
		log, _, err := Open(disk, "log", inline(1<<10))
		disk.Inject(nil)
		if err == nil {
			require.Greater(t, n, len(s.order))
			require.NoError(t, log.Close())
			return
		}
		var corrupt *CorruptError
		require.False(t, errors.As(err, &corrupt))
		require.ErrorIs(t, err, vfs.ErrIO)
		require.Equal(t, s.files, disk.Files())
	}
}
