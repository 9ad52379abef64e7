package wal

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// blankEntries is the Blanker of encodeEntry.
func blankEntries(body []byte, entries int) (unused int, ok bool) {
	for at := 0; entries > 0; entries-- {
		end := at + 4 + int(binary.BigEndian.Uint32(body[at:]))
		clear(body[at+4 : end])
		unused, at = end-4, end
	}
	return unused, true
}

// secrets maps a text that only one entry has to its index, or to 0 once its log is cleared.
type secrets map[string]uint64

// note makes the generated entries of a key differ from those of others, and remembers them.
func (all secrets) note(key uint64, runs []Run) {
	for _, r := range runs {
		copy(r.Body, bytes.ReplaceAll(r.Body, []byte("entry"), fmt.Appendf(nil, "key%02x", byte(key))))
		for i, body := range split(r.Body) {
			all[strings.TrimRight(body, "x")] = r.First + uint64(i)
		}
	}
}

// in returns the secrets up to an index that a disk has, at present or after a power cut.
func (all secrets) in(disk *vfs.Memory, upTo uint64) (found []string) {
	for _, d := range []*vfs.Memory{disk, disk.CrashClone(vfs.CrashLose, 0)} {
		for name, content := range d.Files() {
			for text, index := range all {
				if index <= upTo && bytes.Contains(content, []byte(text)) {
					found = append(found, text+"in "+name)
				}
			}
		}
	}
	return found
}

// A crash at any operation of an erasure loses nothing, and the next erasure completes it.
func TestEraseRemovesCompactedEntries(t *testing.T) {
	t.Parallel()
	erased, heads := 0, 0
	for seed := range testenv.Size[uint64](2, 4) {
		c, all, disk := newCrasher(t, 2<<10), secrets{}, vfs.NewMemory()
		c.options.Prewrite = seed%2 == 0
		log := openLog(t, disk, c.options)
		for i, s := range newGenerator(seed, 2<<10).steps(90) {
			all.note(0, s.batch.Runs)
			var err error
			log, err = applyStep(disk, log, c.options, s)
			require.NoError(t, err)
			c.acked = c.acked.after(s)
			c.pending = c.acked
			if s.batch.Compact.Index == 0 || i%2 == 0 {
				continue
			}
			erased += len(all.in(disk, c.acked.compacted.Index))
			if spans := log.index.segments[0].spans; len(spans) > 0 && spans[0].first <= c.acked.compacted.Index {
				heads++
			}
			crashAtEachOperation(disk, testenv.Size(11, 1), func(crashed *vfs.Memory, at string) {
				c.checkRecovery(crashed.CrashClone(vfs.CrashKill, 0), at)
				require.NoError(t, openLog(t, crashed, c.options).Erase(t.Context(), blankEntries), at)
				require.Empty(t, all.in(crashed, c.acked.compacted.Index), at)
			})
			require.NoError(t, log.Erase(t.Context(), blankEntries))
			disk.Inject(nil)
			require.Empty(t, all.in(disk, c.acked.compacted.Index))
			require.NoError(t, log.Scrub(noPause))
			c.requireLog(disk.CrashClone(vfs.CrashLose, 0), c.acked, "erased")
		}
	}
	require.Positive(t, erased)
	require.Positive(t, heads, "no run was compacted in part")
}

func TestSharedEraseRemovesDiscardedEntries(t *testing.T) {
	t.Parallel()
	erased := 0
	for seed := range testenv.Size[uint64](1, 2) {
		var acked sharedModel
		disk, all := vfs.NewMemory(), map[uint64]secrets{}
		log := openShared(t, disk, inline(2<<10))
		for i, s := range newSharedGenerator(seed, 3, 2<<10).steps(100) {
			for _, c := range s.changes {
				if all[c.Key] == nil {
					all[c.Key] = secrets{}
				}
				for text := range all[c.Key] {
					if c.Clear {
						all[c.Key][text] = 0
					}
				}
				all[c.Key].note(c.Key, c.Runs)
			}
			var err error
			log, err = s.apply(disk, log)
			require.NoError(t, err)
			acked = acked.after(s)
			if i%5 != 4 {
				continue
			}
			key := log.Keys()[i%len(log.Keys())]
			upTo := acked.key(key).compacted.Index
			erased += len(all[key].in(disk, upTo))
			crashAtEachOperation(disk, testenv.Size(53, 1), func(crashed *vfs.Memory, at string) {
				checkSharedRecovery(t, crashed.CrashClone(vfs.CrashKill, 0), acked, acked, at)
				require.NoError(t, openShared(t, crashed, inline(2<<10)).Erase(t.Context(), Unguarded, blankEntries, key), at)
				require.Empty(t, all[key].in(crashed, upTo), at)
			})
			require.NoError(t, log.Erase(t.Context(), Unguarded, blankEntries, key))
			disk.Inject(nil)
			require.Empty(t, all[key].in(disk, upTo))
			requireShared(t, log, acked, "erased")
			requireSums(t, log)
			for _, s := range log.segments { // every checksum holds, as in a log of version 1
				r := &batchReader{records: new(sharedRecords)}
				require.NoError(t, r.scrub(disk, s, s.filled, false, noPause))
			}
		}
	}
	require.Positive(t, erased)
}

// The batch that relocates an entry may also discard it. A torn erasure of that body must not make the batch look torn.
func TestSharedEraseKeepsTheLastBatch(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMemory()
	log := openShared(t, disk, inline(4<<10))
	first := sharedStep{changes: []Change{{Key: 1, Runs: []Run{newRun(1, 1, strings.Repeat("s", 800))}}}}
	mustAppend(t, log, first.changes...)
	require.NoError(t, log.switchSegment(0))
	log.segments[0].isDamaged.Store(true) // so that the next batch cleans it
	last := sharedStep{changes: []Change{{Key: 1, Compact: Position{1, 1}}, {Key: 2, State: []byte("vote")}}}
	mustAppend(t, log, last.changes...)
	acked := sharedModel{}.after(first).after(last)
	require.NotEmpty(t, log.index.active().deadBodies[1])
	crashAtEachOperation(disk, 1, func(crashed *vfs.Memory, at string) { checkSharedRecovery(t, crashed, acked, acked, at) })
	require.NoError(t, log.Erase(t.Context(), Unguarded, blankEntries, 1))
}

// A read under way may have located entries that are discarded since. It must not take their erasure for damage.
func TestSharedEraseWaitsForARead(t *testing.T) {
	t.Parallel()
	log := openShared(t, vfs.NewMemory(), inline(4<<10))
	run := newRun(1, 1, "secret")
	mustAppend(t, log, Change{Key: 1, Runs: []Run{run}})
	ranges, err := log.locate(1, 1, 1, 100)
	require.NoError(t, err)
	mustAppend(t, log, Change{Key: 1, Clear: true})
	erased := make(chan error, 1)
	go func() { erased <- log.Erase(t.Context(), Unguarded, blankEntries, 1) }()
	for use := &ranges[0].segment.use; len(erased) == 0 && use.TryRLock(); runtime.Gosched() { // until the erasure waits
		use.RUnlock()
	}
	read, err := readRanges(ranges)
	require.NoError(t, err)
	require.Equal(t, run.Body, read[0].Body)
	require.NoError(t, <-erased)
}

func TestErasingEachKeyInTurnIsLinear(t *testing.T) {
	t.Parallel()
	traffic := func(keys uint64) (bytes int64) {
		disk := vfs.NewMemory()
		log := openShared(t, disk, inline(16<<10))
		for index := range uint64(3) {
			for key := range keys {
				mustAppend(t, log, Change{Key: key, Runs: []Run{newRun(1, 2*index+1, strings.Repeat("s", 200), "second")}})
			}
		}
		disk.Inject(func(op vfs.Op) error { bytes += 100 + op.Length; return nil })
		for key := range keys {
			mustAppend(t, log, Change{Key: key, Compact: Position{5, 1}, Clear: key%2 == 0})
			require.NoError(t, log.Erase(t.Context(), Unguarded, blankEntries, key))
		}
		require.Empty(t, secrets{"sssss": 0}.in(disk, 0))
		return bytes
	}
	require.Less(t, traffic(400), 5*traffic(100))
}

func TestEraseOnAFullVolumeLeavesTheLogUsable(t *testing.T) {
	t.Parallel()
	log, disk := openOnVolume(t, 1<<20, keepingReserve)
	require.NoError(t, log.Append(Batch{Runs: []Run{newRun(1, 1, "secret", "kept")}}))
	require.NoError(t, log.Append(Batch{Compact: Position{1, 1}}))
	fillVolume(t, disk)
	require.ErrorIs(t, log.Erase(t.Context(), blankEntries), ErrNoSpace)
	require.NoError(t, disk.Remove("filler"))
	disk.Inject(vfs.Nth(vfs.OpRename, 1, vfs.ErrNoSpace))
	require.ErrorIs(t, log.Erase(t.Context(), blankEntries), ErrNoSpace)
	require.NoError(t, appendNext(log, 10))
	require.NoError(t, log.Erase(t.Context(), blankEntries))
	require.Empty(t, secrets{"secret": 1}.in(disk, 1))
	require.NoError(t, log.Close())
}

// The reserve is for votes and compactions. A caller may repeat an erasure until there is space.
func TestRepeatedErasureOnAFullVolumeLeavesTheReserve(t *testing.T) {
	t.Parallel()
	log, disk := openOnVolume(t, 1<<20, keepingReserve)
	require.NoError(t, log.Append(Batch{Runs: []Run{newRun(1, 1, "secret", "kept")}}))
	require.NoError(t, log.Append(Batch{Compact: Position{1, 1}}))
	fillVolume(t, disk)
	for range log.MeasureSpace(false).Secured / headBytes {
		require.ErrorIs(t, log.Erase(t.Context(), blankEntries), ErrNoSpace)
	}
	require.NoError(t, log.Append(Batch{State: []byte("vote")}))
}

// Only a log that goes on can be compacted past the loss. Open would refuse it.
func TestEraseOfAMissingSegmentLeavesTheLogUsable(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMemory()
	log := openLog(t, disk, inline(2<<10))
	fillTo(t, log, 2, 99)
	require.NoError(t, log.Append(Batch{Compact: Position{1, 1}}))
	require.NoError(t, disk.Remove(log.segments[0].name))
	require.ErrorAs(t, log.Erase(t.Context(), blankEntries), new(*CorruptError))
	require.NoError(t, log.Append(Batch{Compact: log.Contents().Last}))
	require.NoError(t, log.Erase(t.Context(), blankEntries))
	require.NoError(t, log.Close())
	require.NoError(t, openLog(t, disk, inline(2<<10)).Close())
}

func TestEraseHidesNoDamage(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMemory()
	log := openLog(t, disk, inline(2<<10))
	require.NoError(t, log.Append(Batch{Runs: []Run{newRun(1, 1, "secret", "kept")}}))
	require.NoError(t, log.Append(Batch{Compact: Position{1, 1}}))
	name := log.active().name
	require.NoError(t, disk.Corrupt(name, int64(bytes.Index(disk.Files()[name], []byte("kept"))), 1))
	require.ErrorAs(t, log.Erase(t.Context(), blankEntries), new(*CorruptError))
}

// Damage may hide the batch that has compacted the erased entries.
func TestErasedEntriesCountAsCompactedUpToDamage(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMemory()
	log := openLog(t, disk, inline(2<<10))
	require.NoError(t, log.Append(Batch{Runs: []Run{newRun(1, 1, "secret"), newRun(1, 2, "kept")}}))
	at := log.position
	require.NoError(t, log.Append(Batch{Compact: Position{1, 1}}))
	require.NoError(t, log.Erase(t.Context(), blankEntries))
	require.NoError(t, disk.Corrupt(log.active().name, at, 1))
	require.NoError(t, log.Abandon())
	_, _, err := Open(disk, "log", inline(2<<10))
	require.ErrorAs(t, err, new(*CorruptError), "that batch must not pass for torn")
	require.EqualValues(t, 1, UpToDamage(disk, "log").Contents().Compacted.Index)
}

// Appends, reads, scrubs and measurements go on during erasures of segments that take several steps.
func TestEraseBesideOtherCalls(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMemory()
	disk.SetCapacity(1 << 30)
	log := openLog(t, disk, Options{SegmentBytes: 6 << 20, KeepsReserve: true, firstSegmentBytes: 6 << 20})
	ctx, cancel := context.WithCancel(t.Context())
	var others sync.WaitGroup
	for _, call := range []func() error{
		log.CheckName,
		func() error { return log.Scrub(noPause) },
		func() error { log.MeasureSpace(true); return nil },
		func() error { return log.Erase(t.Context(), blankEntries) },
	} {
		others.Go(func() {
			for ctx.Err() == nil && assert.NoError(t, call()) {
				runtime.Gosched()
			}
		})
	}
	all, filling := secrets{}, strings.Repeat("x", 300<<10)
	for index := uint64(1); index < testenv.Size[uint64](18, 200); index += 2 {
		runs := []Run{newRun(1, index, fmt.Sprint("entry ", index, " ", filling), fmt.Sprint("entry ", index+1, " ", filling))}
		all.note(0, runs)
		batch := Batch{Runs: runs}
		if index > 8 {
			batch.Compact = Position{index - 8, 1}
		}
		require.NoError(t, log.Append(batch))
		read, err := log.Read(index, index+1, 1<<20)
		require.NoError(t, err)
		require.True(t, slices.Equal(runs[0].Body, read[0].Body))
	}
	cancel()
	others.Wait()
	require.NoError(t, log.Erase(t.Context(), blankEntries))
	require.Empty(t, all.in(disk, log.Contents().Compacted.Index))
	require.NoError(t, log.Close())
}
