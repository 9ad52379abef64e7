package wal

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// keysAt returns the key that keeps the body at an offset of a file, if there is one.
func keysAt(log *Shared, name string, offset int64) []uint64 {
	for _, k := range log.index.order {
		for _, s := range k.spans.all() {
			if log.index.segment(s.segment).name == name && offset >= int64(s.offset) && offset < int64(s.offset+s.length) {
				return []uint64{k.key}
			}
		}
	}
	return nil
}

// isFraming reports whether an offset lies in the header of a file, or in the head or records of a batch.
func isFraming(file []byte, offset int64) bool {
	return offset < headerEnd(file) || slices.ContainsFunc(batches(file), func(p locatedHead) bool {
		return offset >= p.at && offset < p.at+headBytes+int64(p.recordsLength)
	})
}

// requireDamaged checks that exactly these keys report damage, and that nothing else differs from want.
func requireDamaged(t *testing.T, log *Shared, want sharedModel, damaged []uint64, at string) {
	t.Helper()
	require.Equal(t, slices.Sorted(maps.Keys(want.keys)), log.Keys(), at)
	require.Equal(t, want.owner, string(log.Owner()), at)
	for key, k := range want.keys {
		got, err := observeKey(log, key, 1<<20)
		if !slices.Contains(damaged, key) {
			require.NoError(t, errors.Join(err, log.Damage(key)), at)
			require.True(t, got.equal(k), at)
			continue
		}
		require.ErrorAs(t, err, new(*CorruptError), at)
		require.ErrorAs(t, log.Damage(key), new(*CorruptError), at)
		require.Equal(t, k.contents(), log.Contents(key), at)
		require.Equal(t, k.label, log.Label(key), at)
	}
}

// A flipped byte harms the key that keeps it, or stops the whole log, or harms nobody.
func TestSharedEveryByte(t *testing.T) {
	t.Parallel()
	s := newSharedFixture(t)
	readOnly := Options{ReadOnly: true}
	intact, stride := openShared(t, s.disk.CrashClone(vfs.CrashKeep, 0), readOnly), testenv.Size[int64](17, 1)
	for _, name := range s.order {
		file := s.files[name]
		all := batches(file)
		for offset := int64(0); offset < int64(len(file)); offset += stride {
			at, damaged := fmt.Sprintf("%s at %d", name, offset), keysAt(intact, name, offset)
			disk := s.disk.CrashClone(vfs.CrashKeep, 0)
			running := openShared(t, disk, readOnly)
			require.NoError(t, disk.Corrupt(name, offset, 1<<(offset%8)))
			if err := running.Scrub(noPause); isFraming(file, offset) {
				require.ErrorAs(t, err, new(*CorruptError), at)
			} else {
				require.NoError(t, err, at)
				requireDamaged(t, running, s.want, damaged, at+", scrubbed")
			}
			require.NoError(t, running.Abandon())

			before := disk.Files()
			log, err := OpenShared(disk, "log", inline(1<<10))
			if isFraming(file, offset) && offset < all[len(all)-1].at { // the last is a seal, or records the close
				require.ErrorAs(t, err, new(*CorruptError), at)
				require.True(t, maps.EqualFunc(before, disk.Files(), bytes.Equal), at)
				continue
			}
			require.NoError(t, err, at)
			requireDamaged(t, log, s.want, damaged, at)
		}
	}
}

func TestSharedMissingSegments(t *testing.T) {
	s := newSharedFixture(t)
	for from := range s.order {
		for to := from + 1; to <= len(s.order); to++ {
			disk := s.disk.CrashClone(vfs.CrashKeep, 0)
			for _, name := range s.order[from:to] {
				require.NoError(t, disk.Remove(name))
			}
			before := disk.Files()
			_, err := OpenShared(disk, "log", inline(1<<10))
			require.ErrorAs(t, err, new(*CorruptError), "without %v", s.order[from:to])
			require.ErrorContains(t, err, "missing")
			require.Equal(t, before, disk.Files())
		}
	}
}

// No later record shows that a vote is missing. Only the number of the first segment does.
func TestSharedMissingSegmentWithOnlyAVote(t *testing.T) {
	disk := vfs.NewMemory()
	log := openShared(t, disk, inline(1<<10))
	mustAppend(t, log, Change{Key: 1, State: []byte("a vote")})
	mustAppend(t, log, entryOf(2, 1, 900))
	require.NoError(t, log.Close())
	require.NoError(t, disk.Remove("log/"+fileName(1, segmentSuffix)))
	_, err := OpenShared(disk, "log", inline(1<<10))
	require.ErrorAs(t, err, new(*CorruptError))
}

// damageEntry flips a byte of the body that holds an entry.
func damageEntry(t *testing.T, disk *vfs.Memory, log *Shared, key, index uint64) {
	spans := &log.index.keys[key].spans
	s := spans.all()[spans.search(index)]
	require.NoError(t, disk.Corrupt(log.index.segment(s.segment).name, int64(s.offset+s.length-1), 1))
}

// churn writes and compacts entries of a key until all present segments are removed. It calls after with
// each change.
func churn(t *testing.T, log *Shared, key uint64, after func(Change)) {
	for last := log.active().number; log.segments[0].number <= last; {
		c := entryOf(key, log.Contents(key).Last.Index+1, 300)
		c.Compact = log.Contents(key).Last
		mustAppend(t, log, c)
		after(c)
		require.Less(t, log.Segments(), 100)
	}
}

// Cleaning records a damaged body as lost. The batch that carries this is whole, and the neighbours stay.
func TestSharedCleaningPassesDamage(t *testing.T) {
	for name, cure := range map[string]Change{
		"compaction": compactionOf(1, 2),
		"truncation": {Key: 1, Batch: Batch{Runs: []Run{newRun(2, 2, "new")}}},
		"clear":      {Key: 1, Clear: true},
	} {
		disk := vfs.NewMemory()
		log, want := openShared(t, disk, inline(1<<10)), sharedModel{}
		for index := uint64(1); index <= 3; index++ {
			s := sharedStep{changes: []Change{entryOf(1, index, 20), entryOf(2, index, 20)}}
			mustAppend(t, log, s.changes...)
			want = want.after(s)
		}
		damageEntry(t, disk, log, 1, 2)
		require.NoError(t, log.Damage(1), "nothing has read it")
		for range 2 { // the second round relocates the record of the loss
			churn(t, log, 3, func(c Change) {
				want = want.after(sharedStep{changes: []Change{c}})
				requireDamaged(t, openShared(t, disk.CrashClone(vfs.CrashLose, 0), inline(1<<10)), want, []uint64{1}, name)
			})
			requireDamaged(t, log, want, []uint64{1}, name)
		}
		require.ErrorContains(t, log.Verify(1, noPause), "entries 2 to 2 are lost")
		require.NoError(t, log.Scrub(noPause))
		for _, index := range []uint64{1, 3} {
			_, err := log.Read(1, index, index, 100)
			require.NoError(t, err)
		}
		mustAppend(t, log, cure)
		want = want.after(sharedStep{changes: []Change{cure}})
		requireShared(t, log, want, name)
		requireShared(t, openShared(t, disk.CrashClone(vfs.CrashLose, 0), inline(1<<10)), want, name)
	}
}

func TestSharedVerifyFindsAllDamageOfAKey(t *testing.T) {
	disk := vfs.NewMemory()
	log := openShared(t, disk, inline(1<<20))
	for index := uint64(1); index <= 6; index++ {
		mustAppend(t, log, entryOf(1, index, 300<<10), entryOf(2, index, 20))
	}
	damageEntry(t, disk, log, 1, 1)
	damageEntry(t, disk, log, 1, 2)
	damageEntry(t, disk, log, 1, 6)
	stop := errors.New("stop")
	require.ErrorIs(t, log.Verify(2, func(int) error { return stop }), stop)
	require.NoError(t, log.Verify(2, noPause))
	require.ErrorContains(t, log.Verify(1, noPause), "entries 1 to 1")
	mustAppend(t, log, compactionOf(1, 1))
	require.ErrorContains(t, log.Damage(1), "entries 2 to 2")
	mustAppend(t, log, compactionOf(1, 5))
	require.ErrorContains(t, log.Damage(1), "entries 6 to 6")
	mustAppend(t, log, compactionOf(1, 6))
	require.NoError(t, errors.Join(log.Scrub(noPause), log.Verify(1, noPause)))
}

// Only the head of a torn batch shows that the damaged batch before it was acknowledged. Recovery must
// not destroy that proof, even if it crashes.
func TestSharedDamageBeforeATornBatch(t *testing.T) {
	disk := vfs.NewMemory()
	log := openShared(t, disk, inline(1<<10))
	s := sharedStep{changes: []Change{entryOf(1, 1, 20), entryOf(2, 1, 20)}}
	mustAppend(t, log, s.changes...)
	want := sharedModel{}.after(s)
	mustAppend(t, log, entryOf(2, 2, 200))
	damageEntry(t, disk, log, 1, 1)
	damageEntry(t, disk, log, 2, 2) // as if it were torn
	disk = disk.CrashClone(vfs.CrashLose, 0)

	check := func(crashed *vfs.Memory, at string) {
		for range 2 {
			requireDamaged(t, openShared(t, crashed, inline(1<<10)), want, []uint64{1}, at)
			crashed = crashed.CrashClone(vfs.CrashLose, 0)
		}
	}
	disk.Inject(func(op vfs.Op) error {
		for keep := range disk.LastWrite() {
			check(disk.TearClone(keep), fmt.Sprintf("torn at byte %d before %v", keep, op))
		}
		for i, mode := range crashModes {
			check(disk.CrashClone(mode, uint64(i)), fmt.Sprintf("%v at %v", mode, op))
		}
		return nil
	})
	log = openShared(t, disk, inline(1<<10))
	disk.Inject(nil)
	check(disk.CrashClone(vfs.CrashLose, 0), "after the recovery")
	s = sharedStep{changes: []Change{entryOf(2, 2, 30)}}
	mustAppend(t, log, s.changes...)
	want = want.after(s)
	require.NoError(t, log.Scrub(noPause))
	check(disk.CrashClone(vfs.CrashLose, 0), "after another batch")
}
