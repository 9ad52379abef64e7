package wal

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
)

// FuzzSharedRecords decodes arbitrary bytes as records. Whatever it accepts encodes to the same bytes. As
// the next batch of a log, the records are either refused, or leave the log usable.
func FuzzSharedRecords(f *testing.F) {
	s := newSharedFixture(f)
	f.Add(allSharedRecords())
	for _, name := range s.order {
		for _, p := range batches(s.files[name]) {
			f.Add(s.files[name][p.at+headBytes:][:p.recordsLength])
		}
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var r sharedRecords
		if r.decode(b) != nil || r.seal {
			return
		}
		var encoded []byte
		for _, k := range r.keys {
			before := len(encoded)
			encoded = k.appendTo(encoded)
			require.Equal(t, k.size(), len(encoded)-before)
		}
		if r.owner != nil {
			encoded = appendOwnerRecord(encoded, r.owner)
		}
		if r.first != 0 {
			encoded = appendFirstRecord(encoded, r.first)
		}
		require.Equal(t, string(b), string(encoded))
		if len(r.runs) < 100 && !slices.ContainsFunc(r.runs, func(run keyRun) bool { return run.length > 4<<10 }) {
			replayRecords(t, s.disk.CrashClone(vfs.CrashKeep, 0), b, r.runs)
		}
	})
}

// replayRecords writes records that the index has not seen, with bodies of zeros, and reopens the log.
func replayRecords(t *testing.T, disk *vfs.Memory, records []byte, runs []keyRun) {
	log := openShared(t, disk, inline(1<<10))
	log.beginBatch()
	log.buffer = append(log.buffer, records...)
	for _, run := range runs {
		log.pieces = append(log.pieces, zeros[:run.length])
	}
	_, err := log.writeBatch()
	require.NoError(t, err)
	log.beginBatch()
	_, err = log.writeBatch() // proves that the batch is not torn
	require.NoError(t, err)
	require.NoError(t, log.Abandon())

	if log, err = OpenShared(disk, "log", Options{SegmentBytes: 1 << 10, Inline: true}); err != nil { // with other salts
		require.ErrorAs(t, err, new(*CorruptError))
		return
	}
	requireSums(t, log)
	unused := uint64(100)
	for log.index.keys[unused] != nil {
		unused++
	}
	churn(t, log, unused, func(Change) {})
	require.NoError(t, log.Close())
	again := openShared(t, disk, inline(1<<10))
	for _, key := range log.Keys() {
		require.Equal(t, log.Contents(key), again.Contents(key))
		require.Equal(t, log.Damage(key) == nil, again.Verify(key, noPause) == nil)
	}
}
