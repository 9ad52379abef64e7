package wal

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// One key writes 20 times the live bytes, and never leaves cleaning a turn of its own.
func TestSharedIdleKeysPinNothing(t *testing.T) {
	t.Parallel()
	const segment, busy = 32 << 10, 999
	for _, sizes := range testenv.Size([][2]int{{300, 4 << 10}}, [][2]int{{10, 100}, {300, 4 << 10}, {3000, 1 << 10}, {3000, 12 << 10}}) {
		disk := vfs.NewMemory()
		log := openShared(t, disk, inline(segment))
		var idle sharedStep
		for key := range uint64(busy) {
			c := entryOf(key, 1, sizes[0])
			c.Label, c.State = fmt.Append(nil, "label ", key), fmt.Append(nil, "state ", key)
			mustAppend(t, log, c)
			idle.changes = append(idle.changes, c)
		}
		want, peak := sharedModel{}.after(idle), 0.0
		for index, written := uint64(1), int64(0); written < 20*log.index.entryBytes; index++ {
			s := sharedStep{changes: []Change{entryOf(busy, index, sizes[1])}}
			s.changes[0].Compact = Position{index - 1, 1}
			mustAppend(t, log, s.changes...)
			want.keys[busy] = keyModel{model: want.key(busy).after(step{batch: s.changes[0].Batch})}
			written += int64(sizes[1])
			live := log.index.entryBytes + log.index.keyBytes
			require.LessOrEqual(t, log.FileBytes(), 3*live+8*segment)
			peak = max(peak, float64(log.FileBytes())/float64(live))
		}
		t.Logf("sizes %v: the files reached %.2f times the live bytes", sizes, peak)
		require.NoError(t, log.Close())
		requireShared(t, openShared(t, disk, inline(segment)), want, "reopened")
	}
}

// With many small runs the index is small, and cleaning finds them over many steps.
func TestSharedManyRuns(t *testing.T) {
	require.Equal(t, uintptr(RunOverhead/8), unsafe.Sizeof(span{}))
	const segment = 1 << 20
	for _, keys := range []int{1, testenv.Size(256, 16384)} {
		runs := testenv.Size(100_000, 1_000_000)
		disk := vfs.NewMemory()
		log := openShared(t, disk, inline(segment))
		changes, perKey := make([]Change, keys), max(1, 1000/keys)
		for first := 1; (first-1)*keys < runs; first += perKey {
			some := make([]Run, perKey)
			for i := range some {
				some[i] = newRun(1, uint64(first+i), "x")
			}
			for key := range changes {
				changes[key] = Change{Key: uint64(key), Runs: some}
			}
			mustAppend(t, log, changes...)
		}
		slots := 0
		for _, k := range log.index.order {
			slots += len(k.spans.slots)
		}
		require.LessOrEqual(t, slots, int(log.index.runs)*5/4+4*keys)

		// A short volume makes cleaning due. The dead bytes lie behind all the runs.
		const filler = 1 << 40
		mustAppend(t, log, entryOf(filler, 1, segment))
		mustAppend(t, log, compactionOf(filler, 1))
		log.options.KeepsReserve = true
		largest := int64(0)
		for _, s := range log.index.segments {
			largest = max(largest, s.kept)
		}
		disk.SetCapacity(max(log.FileBytes()+spaceToClean(largest)+segment, 32*segment))
		require.NoError(t, disk.Put("other", make([]byte, disk.Space("").Free-spaceToClean(largest)-segment)))
		cleanAll(t, log)
		require.Greater(t, log.index.first, uint64(2))
		requireSums(t, log)
		want := log.Contents(0)
		require.NoError(t, log.Close())
		log = openShared(t, disk, inline(segment))
		require.Equal(t, want, log.Contents(0))
		_, err := observeKey(log, 0, 1<<20)
		require.NoError(t, err)
	}
}

// Readers see intact entries while cleaning relocates them, and recycles their files.
func TestSharedReadsDuringCleaning(t *testing.T) {
	t.Parallel()
	const keys, entries = 5, 20
	log := openShared(t, vfs.NewMemory(), Options{SegmentBytes: 2 << 10})
	want := sharedModel{}
	for index := uint64(1); index <= entries; index++ {
		var s sharedStep
		for key := range uint64(keys) {
			s.changes = append(s.changes, Change{Key: key, Runs: []Run{newRun(index/4, index, fmt.Sprint(key, index))}})
		}
		mustAppend(t, log, s.changes...)
		want = want.after(s)
	}
	var done atomic.Bool
	var readers sync.WaitGroup
	for _, read := range []func(key uint64) error{
		func(key uint64) error {
			got, err := observeKey(log, key, 100<<key)
			if err == nil && !got.equal(want.key(key)) {
				return fmt.Errorf("found %v", got)
			}
			return err
		},
		func(key uint64) error { return errors.Join(log.Verify(key, noPause), log.Verify(keys, noPause)) },
		func(key uint64) error {
			_, _, _ = log.Keys(), log.FileBytes(), log.MeasureSpace(key == 0)
			return errors.Join(log.Scrub(noPause), log.Damage(key), log.CheckName())
		},
	} {
		readers.Go(func() {
			for i := uint64(0); !done.Load(); i++ {
				if err := read(i % keys); err != nil {
					t.Errorf("key %d: %v", i%keys, err)
					return
				}
			}
		})
	}
	defer func() {
		done.Store(true)
		readers.Wait()
		require.NoError(t, log.Close())
	}()
	for range testenv.Size(10, 200) {
		churn(t, log, keys, func(Change) {})
	}
}

// The other methods answer while an Append waits for its sync.
func TestSharedReadsDoNotWaitForAnAppend(t *testing.T) {
	s := newSharedFixture(t)
	log := openShared(t, s.disk, inline(1<<10))
	s.disk.Inject(func(op vfs.Op) error {
		if op.Kind == vfs.OpSync {
			requireShared(t, log, s.want, "during a sync")
			require.NoError(t, errors.Join(log.Scrub(noPause), log.Verify(0, noPause)))
		}
		return nil
	})
	mustAppend(t, log, Change{Key: 0, Clear: true})
}

// A body with replaced entries at its end is not merged with the next, even within one term.
func TestSharedMergesOnlyWholeBodies(t *testing.T) {
	log, want := openShared(t, vfs.NewMemory(), inline(1<<10)), sharedModel{}
	record := func(c Change) { want = want.after(sharedStep{changes: []Change{c}}) }
	for _, run := range []Run{newRun(1, 1, "one"), newRun(1, 2, "two", "replaced"), newRun(1, 3, "three"), newRun(1, 4, "four")} {
		c := Change{Key: 1, Runs: []Run{run}}
		mustAppend(t, log, c)
		record(c)
	}
	churn(t, log, 2, record)
	requireShared(t, log, want, "after cleaning")
	require.Len(t, log.index.keys[1].spans.all(), 2)
}
