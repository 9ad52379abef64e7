package wal

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// crasher applies steps to a log, and checks what a crash at each disk operation would leave.
type crasher struct {
	t       *testing.T
	options Options
	wrap    func(*vfs.Memory) vfs.FS // the log's view of the disk

	scatterSeeds    int  // the number of CrashScatter seeds for each operation
	crashRecoveries bool // crash in each recovery too
	stride          int  // one in this many crashes is checked
	candidates      int  // crashes so far, checked or not
	background      bool // the log does some of its work in the background

	mu       sync.Mutex // guards what follows, which background goroutines read
	acked    *model     // after the last step that returned
	pending  *model     // after the one under way
	doing    string
	cases    int
	recycled int // files of removed segments that were kept
}

func newCrasher(t *testing.T, segment int64) *crasher {
	c := &crasher{t: t, options: inline(segment), scatterSeeds: testenv.Size(2, 8), acked: &model{}, pending: &model{}}
	c.wrap = func(disk *vfs.Memory) vfs.FS { return disk }
	c.stride = testenv.Size(7, 1)
	return c
}

// run applies the steps, and simulates a crash before each operation. It returns the number of segments
// that were created.
func (c *crasher) run(steps []step) int {
	disk := vfs.NewMemory()
	fs := c.wrap(disk)
	disk.Inject(func(op vfs.Op) error {
		if op.Number > 0 { // a crash at a read leaves the same as one at the next change
			c.crash(disk, op)
		}
		if op.Kind == vfs.OpRename && strings.HasSuffix(op.To, spareSuffix) {
			c.recycled++
		}
		return nil
	})
	options := inline(c.options.SegmentBytes) // with a separate random source
	options.Inline, options.Prewrite = !c.background, c.options.Prewrite
	c.setProgress("open", c.acked, c.pending)
	log, _, err := Open(fs, "log", options)
	require.NoError(c.t, err)
	for i, s := range steps {
		doing, next := fmt.Sprintf("step %d, %v", i, s), c.acked.after(s)
		c.setProgress(doing, c.acked, next)
		log, err = applyStep(fs, log, options, s)
		require.NoError(c.t, err, doing)
		c.setProgress(doing+", done", next, next)
	}
	require.NoError(c.t, log.Close())
	disk.Inject(nil)
	c.crash(disk, vfs.Op{})
	return int(log.active().number)
}

// setProgress records the current step and the states that a crash may leave.
func (c *crasher) setProgress(doing string, acked, pending *model) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.doing, c.acked, c.pending = doing, acked, pending
}

// inSample reports whether to check the next crash. The stride is a prime, so that the sample has all
// kinds of crashes.
func (c *crasher) inSample() bool {
	c.candidates++
	return c.candidates%c.stride == 0
}

// crash checks the disks that a crash at this moment may leave.
func (c *crasher) crash(disk *vfs.Memory, op vfs.Op) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at := fmt.Sprintf("%s, crash at %v", c.doing, op)
	for _, mode := range []vfs.CrashMode{vfs.CrashLose, vfs.CrashKeep, vfs.CrashKill} {
		if c.inSample() {
			c.checkRecovery(disk.CrashClone(mode, 0), fmt.Sprintf("%s: %v", at, mode))
		}
	}
	for seed := range uint64(c.scatterSeeds) {
		if c.inSample() {
			c.checkRecovery(disk.CrashClone(vfs.CrashScatter, seed), fmt.Sprintf("%s: scatter %d", at, seed))
		}
		if seed%2 == 0 {
			if c.inSample() {
				c.checkRecovery(disk.CrashClone(vfs.CrashTear, seed), fmt.Sprintf("%s: tear %d", at, seed))
			}
		}
	}
	length := disk.LastWrite()
	stride := int64(1) // small writes are torn at every byte
	if length > 100 || c.scatterSeeds < 8 {
		stride = length/12 + 1
	}
	for keep := int64(1); keep < length; keep += stride {
		if c.inSample() {
			c.checkRecovery(disk.TearClone(keep), fmt.Sprintf("%s: torn at byte %d of %d", at, keep, length))
		}
	}
}

// checkRecovery opens a crashed disk. The log must hold what was acknowledged, with or without the pending
// step. The recovered log must survive further crashes.
func (c *crasher) checkRecovery(disk *vfs.Memory, at string) {
	c.cases++
	if c.crashRecoveries {
		c.crashInRecovery(disk, at)
	}
	fs := c.wrap(disk)
	log, contents, err := Open(fs, "log", c.options)
	require.NoError(c.t, err, at)
	got, err := observe(log, contents, 1<<20)
	require.NoError(c.t, err, at)
	require.True(c.t, got.equal(c.acked) || got.equal(c.pending), "%s: found %v, want %v or %v", at, got, c.acked, c.pending)

	c.requireLog(disk.CrashClone(vfs.CrashLose, 0), got, at+", power cut after the recovery")
	more := got.nextBatch()
	require.NoError(c.t, log.Append(more), at)
	c.requireLog(disk.CrashClone(vfs.CrashLose, 0), got.after(step{batch: more}), at+", power cut after one more batch")
	require.NoError(c.t, log.Close(), at)
}

// nextBatch returns a batch that fits the log. It replaces the last entry unless that is committed.
func (w *model) nextBatch() Batch {
	last := w.last()
	if last.Index > w.commit {
		last.Index--
	}
	return Batch{State: []byte("more"), Runs: []Run{newRun(last.Term+1, last.Index+1, "one", "two")}}
}

// requireLog opens a log, which must equal want.
func (c *crasher) requireLog(disk *vfs.Memory, want *model, at string) {
	log, contents, err := Open(c.wrap(disk), "log", c.options)
	require.NoError(c.t, err, at)
	got, err := observe(log, contents, 1<<20)
	require.NoError(c.t, err, at)
	require.True(c.t, got.equal(want), "%s: found %v, want %v", at, got, want)
	require.NoError(c.t, log.Close(), at)
}

// crashInRecovery simulates a crash at each operation of Open, and checks the next recovery.
func (c *crasher) crashInRecovery(disk *vfs.Memory, at string) {
	disk = disk.CrashClone(vfs.CrashKill, 0)
	c.crashRecoveries = false
	defer func() { c.crashRecoveries = true }()
	disk.Inject(func(op vfs.Op) error {
		if op.Number > 0 {
			for i, mode := range []vfs.CrashMode{vfs.CrashLose, vfs.CrashKill, vfs.CrashScatter, vfs.CrashScatter, vfs.CrashTear} {
				if c.inSample() {
					c.checkRecovery(disk.CrashClone(mode, uint64(i)), fmt.Sprintf("%s, crash of the recovery at %v: %v", at, op, mode))
				}
			}
		}
		return nil
	})
	log, _, err := Open(c.wrap(disk), "log", c.options)
	require.NoError(c.t, err, at)
	require.NoError(c.t, log.release())
}

// workload returns 200 steps with many rotations. The first 60 include every kind of step.
func workload() []step { return newGenerator(921, 2<<10).steps(200) }

// The main guarantee of the package: an acknowledged batch survives a crash, and every batch is atomic.
// Some batches hold only a vote.
//
// Scenario E1.
func TestCrashAtEveryOperation(t *testing.T) {
	t.Parallel()
	steps := workload()[:testenv.Size(60, 200)]
	kinds, w := make(map[string]int), &model{}
	for _, s := range steps {
		kinds[w.kind(s)]++
		w = w.after(s)
	}
	require.Len(t, kinds, 8, "all kinds of steps: %v", kinds)
	c := newCrasher(t, 2<<10)
	names := c.run(steps)
	t.Logf("%d crashes in %d steps (%v, %d segments, %d removed ones whose files were kept), all recovered",
		c.cases, len(steps), kinds, names, c.recycled)
	require.Greater(t, c.recycled, names/4)
	require.Greater(t, names, len(steps)/15)
}

// One batch replaces a short or conflicting log with a snapshot, and adds a vote and later entries. A
// crash at any operation leaves all of it or nothing. That includes crashes during recovery, and while the
// old segments are removed.
//
// Scenario S1.
func TestRestartIsAtomic(t *testing.T) {
	t.Parallel()
	conflicting := step{batch: Batch{State: []byte("term 1"), Runs: []Run{newRun(1, 1, "1", "2", "3", "4", "5")}, Commit: 3}}
	long := []step{conflicting}
	for i := uint64(6); i < 20; i++ {
		long = append(long, batchOf(i, 200))
	}
	for name, steps := range map[string][]step{
		"past the end": {conflicting, {batch: Batch{State: []byte("term 2"), Compact: Position{8, 2}}}},
		"past the end, with entries": {conflicting, {batch: Batch{
			State: []byte("term 2"), Compact: Position{8, 2}, Runs: []Run{newRun(2, 9, "9", "10")}, Commit: 9,
		}}},
		"conflict":                 {conflicting, {batch: Batch{State: []byte("term 2"), Compact: Position{4, 2}}}},
		"conflict of the last one": {conflicting, {batch: Batch{Compact: Position{5, 2}}}, {batch: Batch{Runs: []Run{newRun(2, 6, "6")}}}},
		"conflict, with entries": {conflicting, {batch: Batch{
			State: []byte("term 2"), Compact: Position{4, 2}, Runs: []Run{newRun(2, 5, "5"), newRun(3, 6, "6")}, Commit: 99,
		}}},
		"conflict of many segments": append(slices.Clip(long),
			step{batch: Batch{State: []byte("term 2"), Compact: Position{17, 2}, Runs: []Run{newRun(2, 18, "18")}}}),
		"past the end of several": append(slices.Clip(long),
			step{batch: Batch{Compact: Position{30, 2}}}, step{batch: Batch{Runs: []Run{newRun(2, 31, "31")}}}),
		"a prefix of many segments": append(slices.Clip(long),
			step{batch: Batch{State: []byte("term 2"), Compact: Position{17, 1}, Runs: []Run{newRun(2, 19, "19")}}}),
		"a prefix, and all that is left": {conflicting, {batch: Batch{Compact: Position{4, 1}, Runs: []Run{newRun(2, 5, "another 5")}}}},
	} {
		c := newCrasher(t, 1<<10)
		c.scatterSeeds, c.crashRecoveries = 2, len(steps) < 5 && testenv.Full()
		c.run(steps)
		want := steps[len(steps)-1].batch
		t.Logf("%s: %d crashes, all recovered", name, c.cases)
		require.True(t, want.Compact.Index == 0 || c.acked.compacted == want.Compact, name)
	}
}

// The log creates and removes its files in the background.
func TestCrashWithBackground(t *testing.T) {
	t.Parallel()
	steps := workload()[:testenv.Size(40, 200)]
	c := newCrasher(t, 2<<10)
	c.scatterSeeds, c.background = 2, true
	c.run(steps)
	t.Logf("%d crashes, all recovered", c.cases)
}

func TestCrashInRecovery(t *testing.T) {
	t.Parallel()
	steps := workload()[:testenv.Size(2, 25)]
	c := newCrasher(t, 2<<10)
	c.scatterSeeds, c.crashRecoveries = 1, true
	c.stride = testenv.Size(3, 1) // applies to the first crash and again to the second
	c.run(steps)
	t.Logf("%d crashes, all recovered", c.cases)
}

// TestGarbage replaces the sectors of an unsynced batch with arbitrary bytes.
//
// Scenario D2.
func TestGarbage(t *testing.T) {
	options := inline(8 << 10)
	disk := vfs.NewMemory()
	log := openLog(t, disk, options)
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
	rounds := testenv.Size(60, 3000)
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
			for seed := range testenv.Size[uint64](30, 200) {
				c.checkRecovery(torn.CrashClone(vfs.CrashScatter, seed), fmt.Sprintf("scatter %d", seed))
			}
		}
		return nil
	})
	require.NoError(t, log.Append(next.batch))
}

// TestNamesAreDurable cuts the power after each append, including the first in each segment.
//
// Scenario D5.
func TestNamesAreDurable(t *testing.T) {
	for _, inlined := range []bool{true, false} {
		c := newCrasher(t, 1<<10)
		options := c.options
		options.Inline = inlined
		disk := vfs.NewMemory()
		log := openLog(t, disk, options)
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

// TestFirstStart crashes at each operation of the first start, and of the following recoveries.
//
// Scenario D6.
func TestFirstStart(t *testing.T) {
	c := newCrasher(t, 1<<10)
	c.scatterSeeds, c.crashRecoveries = min(6, c.scatterSeeds), true
	c.stride = testenv.Size(3, 1) // applies to the first crash and again to the second
	c.run(nil)
}

// TestLargeEntries crashes at each operation. The entries are about as large as a segment or larger, and
// some just fit or just do not.
//
// Scenario D9.
func TestLargeEntries(t *testing.T) {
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
	if !testenv.Full() {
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
