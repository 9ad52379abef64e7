package wal

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
)

// sharedFixture is a closed Shared, of which tests damage copies.
type sharedFixture struct {
	fixture
	want sharedModel
}

// sharedFixtureSteps leave labels, a tombstone, a key that was created again, replaced and compacted
// entries, and idle keys whose entries cleaning has relocated.
func sharedFixtureSteps() []sharedStep {
	steps := []sharedStep{
		{owner: "the host"},
		{changes: []Change{
			{Key: 0, Label: []byte("zero"), State: []byte("term 1"), Runs: []Run{newRun(1, 1, "one", "two")}},
			{Key: 1, Label: []byte("doomed"), State: []byte("forgotten"), Runs: []Run{newRun(1, 1, "gone")}},
			{Key: 2, Runs: []Run{newRun(3, 1, "of the first life")}, Commit: 1},
		}},
		{changes: []Change{{Key: 0, Runs: []Run{newRun(1, 3, "three", "replaced")}, Commit: 2}}},
		{changes: []Change{
			{Key: 0, State: []byte("term 2"), Compact: Position{1, 1}, Runs: []Run{newRun(2, 4, "four")}},
			{Key: 1, Clear: true, Label: []byte("tombstone")},
			{Key: 2, Clear: true, Label: []byte("again"), Runs: []Run{newRun(1, 1, "of the second life")}},
		}},
	}
	for index := uint64(1); index <= 44; index++ {
		body := fmt.Sprintf("entry %d of a few bytes, which make it fill some of the space", index)
		busy := Change{Key: 1 << 63, Runs: []Run{newRun(1, index, body)}, Compact: Position{max(index, 2) - 2, 1}}
		steps = append(steps, sharedStep{changes: []Change{busy}})
	}
	return append(steps,
		sharedStep{changes: []Change{
			{Key: 2, Runs: []Run{newRun(1, 2, "kept", "cut off")}},
			{Key: 3, Label: []byte("late"), Compact: Position{9, 4}, Runs: []Run{newRun(4, 10, "ten")}},
		}},
		sharedStep{changes: []Change{{Key: 2, Runs: []Run{newRun(5, 3, "the new three")}}, {Key: 4, Clear: true, Label: []byte("tombstone")}}})
}

func newSharedFixture(t testing.TB) *sharedFixture {
	s, disk := &sharedFixture{}, vfs.NewMemory()
	log := openShared(t, disk, inline(1<<10))
	for _, step := range sharedFixtureSteps() {
		_, err := step.apply(disk, log)
		require.NoError(t, err)
		requireAccepted(t, step.changes)
		s.want = s.want.after(step)
	}
	require.Equal(t, uint32(4), log.index.keys[0].spans.all()[0].total, "two runs were relocated and merged")
	require.NoError(t, log.Close())
	s.set(disk)
	require.NotContains(t, s.files, "log/"+fileName(1, segmentSuffix))
	return s
}

// allSharedRecords returns every kind of record of version 2 but the seal.
func allSharedRecords() []byte {
	positions := summary{commit: 0x21, compacted: Position{0x22, 0x23}, last: Position{0x24, 0x25}}
	relocation := keyRecord{relocates: true, key: 0x11, summary: positions, runs: []keyRun{
		{runRecord{0x31, 0x32, 0x33, 0x35, 0x36}, 0x34}, {runRecord{term: 0x41, first: 0x42, count: 0x43}, 0},
	}}
	change := keyRecord{key: 0x0102030405060708, clear: true, label: []byte("label"), summary: positions}
	change.state = []byte("state")
	return appendFirstRecord(appendOwnerRecord(change.appendTo(relocation.appendTo(nil)), []byte("owner")), 0x51)
}

func TestGoldenSharedFormat(t *testing.T) {
	h := header{number: 0x61, salt: 0x0102030405060708, size: 0x7000, firstBatch: 0x62, previous: 0x63, base: base{summary{state: []byte("owner")}, 0x60}}
	checkGolden(t, "testdata/golden/shared_format.txt", []string{
		fmt.Sprintf("header: %x", h.encode()),
		fmt.Sprintf("records: %x", allSharedRecords()),
	})
	got, err := decodeHeader(h.encode())
	require.NoError(t, err)
	require.Equal(t, h, got)
}

// TestGoldenSharedLog reads a stored log of version 2, and checks that the same steps write the same bytes.
// If cleaning chooses other moments, the stored log must stay, and be read all the same.
func TestGoldenSharedLog(t *testing.T) {
	s := newSharedFixture(t)
	log := openShared(t, goldenDisk(t, "testdata/golden/shared", s.files), inline(1<<10))
	got := observeShared(t, log, "golden")
	require.True(t, got.equal(s.want))
	lines := []string{"owner " + got.owner}
	for _, key := range log.Keys() {
		k := got.key(key)
		lines = append(append(lines, fmt.Sprintf("key %d: label %q, %v", key, k.label, k.model)), k.entryLines()...)
	}
	checkGolden(t, "testdata/golden/shared.txt", lines)
	require.NoError(t, log.Close())
}
