package feed

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

func TestRepeatsThatTheRecordHasNoRoomForAreInDoubt(t *testing.T) {
	const last = 2 * maxRecordBytes
	var r Repeats
	for index := proto.Index(2); index <= last; index += 2 {
		r.Add(index, []proto.Index{index})
	}
	record := r.Record(1, last)
	require.Len(t, record.Repeats, maxRecordBytes)
	resumed := Resume(record)
	resumed.Skip(last)
	require.Equal(t, Span{maxRecordBytes + 2, last}, resumed.Doubt())
	require.Equal(t, r.Within(Span{1, maxRecordBytes + 1}), resumed.Within(Span{1, last}))
}

func TestRecordThatCannotBeReadLeavesAllInDoubt(t *testing.T) {
	for _, repeats := range [][]byte{{1}, {0, 0}, {11, 0}, {5, 6}, {0x80}, {1, 0x80}, slices.Repeat([]byte{0xff}, 12)} {
		r := Resume(proto.Retention{From: 1, KnownUpTo: 10, Repeats: repeats})
		r.Skip(10)
		require.Equal(t, Span{1, 10}, r.Doubt(), "%x", repeats)
	}
}
