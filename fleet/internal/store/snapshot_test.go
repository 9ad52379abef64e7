package store

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestViewOutlastsCommandsAndCompactions(t *testing.T) {
	t.Parallel()
	m := newStore(t).shard(1)
	m.run("set:a:old set:b:old emit:old")
	want := m.snapshot()
	view, err := m.CaptureSnapshot()
	require.NoError(t, err)
	defer view.Close()
	m.run("set:a:new delete:b emit:new")
	require.NoError(t, m.db.Compact(t.Context(), nil, []byte{0xff}, false))

	var got bytes.Buffer
	require.NoError(t, view.WriteTo(t.Context(), &got))
	require.Equal(t, want, got.Bytes())
}

func TestSnapshotTakesTheLargestRecord(t *testing.T) {
	t.Parallel()
	s := newStore(t)
	source, target := s.shard(1), s.shard(2)
	source.run(fmt.Sprintf("set:: fill:%s:%d", strings.Repeat("k", MaxKeyBytes), maxValueBytes))
	snapshot := source.snapshot()
	require.NoError(t, target.restore(snapshot))
	require.True(t, bytes.Equal(snapshot, target.snapshot()))
}

func TestMalformedSnapshotsAreRefused(t *testing.T) {
	t.Parallel()
	m := newStore(t).shard(1)
	m.run("set:a:1 set:b: emit:event")
	good := m.snapshot()
	records := good[:len(good)-1]
	bad := [][]byte{
		slices.Concat(good, []byte{0}),
		slices.Concat(records, []byte("\x01h\x00\x00")),
		slices.Concat(records, []byte("\x02e1\x00\x00")),
		slices.Concat(records, []byte("\x01k\xff\xff\xff\xff\x7f")),
		slices.Concat(records, bytes.Repeat([]byte{0xff}, 11)),
		{2, formatVersion, 0, 0},
	}
	for length := range good {
		bad = append(bad, good[:length])
	}
	for _, snapshot := range bad {
		require.NoError(t, m.restore(good))
		_, refusal := m.CheckBackup(t.Context(), bytes.NewReader(snapshot))
		require.Error(t, refusal, "%q", snapshot)
		require.Equal(t, refusal, m.restore(snapshot))
		require.True(t, m.Header().Applied == raft.PartialState || bytes.Equal(good, m.snapshot()), "%q", snapshot)
	}
}

// The checksums of package raft find a flipped bit. What passes them must be a state that commands can use.
func TestSnapshotWithAnyFlippedBitCausesNoPanic(t *testing.T) {
	t.Parallel()
	s := newStore(t)
	source := s.shard(1)
	source.run("set:a:1 emit:event")
	good := source.snapshot()
	for bit := 0; bit < 8*len(good); bit += sized(5, 1) {
		snapshot, m := bytes.Clone(good), s.shard(raft.GroupID(bit+2))
		snapshot[bit/8] ^= 1 << (bit % 8)
		_, refusal := m.CheckBackup(t.Context(), bytes.NewReader(snapshot))
		require.Equal(t, refusal, m.restore(snapshot))
		require.NotPanics(t, func() {
			_, _ = m.try(request(0, ""), request(2*DefaultLimits.ChosenFor, "scan emit"), Command{Op: OpDelivered, Number: 1 << 63})
		})
	}
}

func TestSnapshotOfALaterFormatLeavesTheState(t *testing.T) {
	t.Parallel()
	m := newStore(t).shard(1)
	m.run("set:a:1")
	require.ErrorIs(t, m.restore([]byte{1, formatVersion + 1, 0}), raft.ErrUnsupported)
	require.Equal(t, "a=1 ", m.query("scan"))
}

func TestInterruptedRestoreLeavesAPartialState(t *testing.T) {
	t.Parallel()
	m := newStore(t).shard(1)
	m.run(largeScript)
	snapshot := m.snapshot()
	require.ErrorIs(t, m.RestoreFrom(t.Context(), io.MultiReader(bytes.NewReader(snapshot), iotest.ErrReader(errScript))), errScript)
	require.Equal(t, raft.PartialState, m.sync())

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, m.RestoreFrom(ended, bytes.NewReader(snapshot)), context.Canceled)
	require.NoError(t, m.restore(snapshot))
	require.True(t, bytes.Equal(snapshot, m.snapshot()))
}

func TestBackupOfAnotherShardIsRefused(t *testing.T) {
	t.Parallel()
	s, c := newStore(t), request(0, "")
	first, second := s.shard(1), s.shard(2)
	first.apply(c)
	c.Shard = 1
	second.apply(c)
	_, err := second.CheckBackup(t.Context(), bytes.NewReader(first.snapshot()))
	require.ErrorContains(t, err, "of shard 0")
}

func TestLoadsMayBeRepeatedLateOrFromAnotherAttempt(t *testing.T) {
	t.Parallel()
	s := newStore(t)
	source, other, m := s.shard(1), s.shard(2), s.shard(3)
	source.run(largeScript)
	other.run("set:abandoned:attempt " + largeScript)
	loads, abandoned := loadsOf(t, 1, source.snapshot()), loadsOf(t, 2, other.snapshot())

	require.Equal(t, Done, m.apply(abandoned[0]).Code)
	for i, c := range loads {
		if i+1 < len(loads) {
			require.Equal(t, Refused, m.apply(loads[i+1]).Code, "no chunk is skipped")
		}
		require.Equal(t, []Code{Done, Done, Done}, []Code{m.apply(c).Code, m.apply(c).Code, m.apply(loads[0]).Code})
		m.apply(abandoned[1])
	}
	m.apply(abandoned[0])
	require.True(t, source.query("scan") == m.query("scan"))
	require.Equal(t, source.Header().Checksum, m.Header().Checksum)
	require.Equal(t, Reply{Code: Done, Number: 1}, m.apply(request(0, largeScript)), "the replies are loaded too")
	requireExactCounts(t, m)
}

func TestSmallShardIsFilledByOneCommand(t *testing.T) {
	t.Parallel()
	s := newStore(t)
	source, m := s.shard(1), s.shard(2)
	source.run("set:a:b emit:e")
	loads := loadsOf(t, 1, source.snapshot())
	require.Len(t, loads, 1)
	require.Equal(t, Done, m.apply(loads[0]).Code)
	require.Equal(t, source.query("scan"), m.query("scan"))
	require.Equal(t, source.Header().Table, m.Header().Table)
	requireExactCounts(t, m)
}

func TestBareSealInALogStillApplies(t *testing.T) {
	t.Parallel()
	s := newStore(t)
	source, m := s.shard(1), s.shard(2)
	source.run("set:a:b emit:e")
	h, chunk, err := ReadSnapshot(t.Context(), bytes.NewReader(source.snapshot()), nil)
	require.NoError(t, err)
	require.Equal(t, Done, m.apply(Command{Op: OpLoad, ID: ID{Low: 1}, Data: chunk}).Code)
	require.Equal(t, Done, m.apply(Command{Op: opBareSeal, ID: ID{Low: 1}, Number: 1, Data: h.encode()}).Code)
	require.Equal(t, source.query("scan"), m.query("scan"))
	require.Equal(t, h.Table, m.Header().Table)
	requireExactCounts(t, m)
}
