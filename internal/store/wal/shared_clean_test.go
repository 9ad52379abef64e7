package wal

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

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
