package wal

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// filler appends entries to a Shared on a small volume.
type filler struct {
	t      *testing.T
	disk   *vfs.Memory
	log    *Shared
	want   sharedModel
	random *rand.Rand
	size   int // the bound on an entry
}

const fillerKeys = 8

func newFiller(t *testing.T, seed uint64, capacity int64, size int) *filler {
	f := &filler{t: t, disk: vfs.NewMemory(), random: rand.New(rand.NewPCG(seed, 0)), size: size}
	f.disk.SetCapacity(capacity)
	options := inline(capacity / 32 << (seed % 2)) // only files of this size are recycled
	options.KeepsReserve, options.Inline = true, seed%3 != 2
	f.log = openShared(t, f.disk, options)
	return f
}

// append reports whether the change found room.
func (f *filler) append(c Change) bool {
	s := sharedStep{changes: []Change{c}}
	require.NoError(f.t, f.log.Append(s.changes))
	if err := s.changes[0].Err; err != nil {
		require.ErrorIs(f.t, err, ErrNoSpace)
	}
	f.want = f.want.after(s)
	return s.changes[0].Err == nil
}

// fill appends entries to the keys from first on, until they are refused although nothing is left to clean.
// It returns their bytes.
func (f *filler) fill(first, keys uint64) (bytes int64) {
	for refusals := 0; refusals < 3; {
		key, size := first+f.random.Uint64N(keys), f.size/2+f.random.IntN(f.size/2)
		if f.append(entryOf(key, f.want.key(key).last().Index+1, size)) {
			bytes, refusals = bytes+int64(size), 0
		} else {
			cleanAll(f.t, f.log)
			refusals++
		}
	}
	return bytes
}

func (f *filler) compact(key uint64) {
	require.True(f.t, f.append(compactionOf(key, f.want.key(key).last().Index)))
}

func (f *filler) restart() {
	f.log.background.Wait()
	f.log.remover.Wait()
	f.disk = f.disk.CrashClone(vfs.CrashLose, 0)
	f.log = openShared(f.t, f.disk, f.log.options)
	requireShared(f.t, f.log, f.want, "after a restart")
}

// A full log takes any number of votes, and takes entries again once a few keys compact. The dead bytes lie
// between and behind live ones.
func TestSharedFullLogRecovers(t *testing.T) {
	t.Parallel()
	const capacity = 1 << 20
	for seed := range testenv.Size[uint64](1, 24) {
		f := newFiller(t, seed, capacity, []int{2000, 9000, 600, 20_000}[seed%4])
		filled, refilled := f.fill(0, fillerKeys), int64(0)
		require.Greater(t, filled, int64(capacity/4), seed)
		room := f.log.MeasureSpace(false)
		require.Less(t, room.Entries, int64(f.size+200), seed)
		require.LessOrEqual(t, room.Secured-room.Reserve, room.Entries, seed)
		for i := range testenv.Size(200, 2000) {
			vote := Change{Key: uint64(i % fillerKeys), State: fmt.Appendf(nil, "vote %300d", i)}
			require.True(t, f.append(vote), "seed %d, vote %d", seed, i)
		}
		for i := range 20 { // faster than the cleaning in the same batch
			require.True(t, f.append(Change{Key: 0, State: make([]byte, 8<<10)}), "seed %d, large vote %d", seed, i)
		}
		for key := uint64(0); key < fillerKeys; key += 2 {
			f.compact(key)
			f.compact(key + 1)
			if key == 2 {
				f.restart()
			}
			refilled += f.fill(key, 2)
		}
		require.Greater(t, refilled, filled*2/3, seed)
		f.restart()
		require.NoError(t, f.log.Close())
	}
}

// Another program takes all free space at some step of cleaning.
func TestSharedDiskFillsDuringCleaning(t *testing.T) {
	t.Parallel()
	const capacity = 512 << 10
	for steps := 0; steps < 60; steps += testenv.Size(13, 1) {
		f := newFiller(t, uint64(steps%2*3), capacity, 1500)
		f.fill(0, fillerKeys)
		f.compact(0)
		f.compact(1)
		require.True(t, f.log.NeedsCleaning())
		for range steps {
			require.NoError(t, f.log.Append(nil))
		}
		require.NoError(t, f.disk.Put("other", make([]byte, f.disk.Space("").Free)))
		cleanAll(t, f.log)
		f.fill(0, 2)
		f.restart()
		for key := range uint64(fillerKeys) {
			f.compact(key)
		}
		cleanAll(t, f.log)
		require.Greater(t, f.fill(0, fillerKeys), int64(capacity/4), steps)
		f.restart()
	}
}
