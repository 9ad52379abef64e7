package witness

import (
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// The floor rises by one entry at a time, while the last command is entry 10.
func TestMarksThatAreUnderWayTogetherCallForNoFurtherOnes(t *testing.T) {
	m, last := Marks{Room: Room{Window: 1}}, proto.Index(10)
	for floor := proto.Index(8); floor <= last && floor < 100; floor++ {
		if m.IsDue(floor, true) {
			last++
			m.Appended(floor, last)
		}
	}
	require.Equal(t, proto.Index(14), last)
	require.Equal(t, last-1, m.floor, "the witness keeps only the last mark")
}
