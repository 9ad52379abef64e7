package feed

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

func indexesIn(spans []Span) (indexes []proto.Index) {
	for _, s := range spans {
		for index := s.First; index <= s.Last; index++ {
			indexes = append(indexes, index)
		}
	}
	return indexes
}

// Whatever a node applies, skips, examines, compacts and loses in a restart, each entry is in doubt or known rightly.
func TestRepeatsAreRightOrInDoubt(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		below := func(n proto.Index) proto.Index { return proto.Index(random.Uint64N(uint64(n))) }
		isRepeat := make([]bool, 1000)
		for i := range isRepeat {
			isRepeat[i] = random.IntN(3) == 0
		}
		among := func(s Span) []proto.Index {
			return slices.DeleteFunc(indexesIn([]Span{s}), func(index proto.Index) bool { return !isRepeat[index] })
		}
		var r Repeats
		var compacted, applied proto.Index
		for range 80 {
			switch doubt := r.Doubt(); random.IntN(6) {
			case 0:
				applied += below(10)
				r.Skip(applied)
			case 1:
				if doubt.Last > 0 {
					examined := Span{doubt.First, doubt.First + below(doubt.Last-doubt.First+1)}
					r.Resolve(Finding{Span: examined, Repeats: among(examined)})
				}
			case 2:
				compacted += below(applied-compacted+1) / 2
			case 3:
				r = Resume(r.Record(1, below(applied+1)))
				applied = compacted + below(applied-compacted+1)
				r.Skip(applied)
			default:
				next := Span{applied + 1, applied + 1 + below(10)}
				r.Add(next.Last, among(next))
				applied = next.Last
			}
			r.Forget(compacted)
			readable := []Span{{compacted + 1, applied}}
			if doubt := r.Doubt(); doubt.Last > 0 {
				readable = []Span{{compacted + 1, min(applied, doubt.First-1)}, {doubt.Last + 1, applied}}
			}
			for _, s := range readable {
				require.True(t, slices.Equal(among(s), indexesIn(r.Within(s))), "seed %d: entries %v have the repeats %v, not %v", seed, s, among(s), r.Within(s))
			}
		}
	}
}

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
