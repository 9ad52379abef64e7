package witness

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core/raftlog"
	proto "github.com/raft/raft/internal/proto"
)

const markSize = 200

// marked returns a leader whose entry 2 marks the floor 1, and which has then appended entries of these sizes.
func marked(t *testing.T, sizes ...int) *Marks {
	log := raftlog.New(proto.StorageState{})
	var m Marks
	grow(t, &log, 1, 1000)
	m.Follow(log.View())
	require.False(t, m.IsDue(0, true), "there is no floor")
	require.True(t, m.IsDue(1, false), "each leader marks once")
	m.Appended(1, 2)
	grow(t, &log, 1, append([]int{markSize}, sizes...)...)
	m.Follow(log.View())
	return &m
}

func TestCommandsTakeAWindowAfterTheReportOrTheFloor(t *testing.T) {
	m := marked(t, 1000, 2000)
	require.EqualValues(t, 10_000-3000-markSize, m.Allowed(10_000, 1), "there is no report yet")
	m.Room = Room{Last: 3, Left: 50_000, Window: 5000}
	require.EqualValues(t, 3000, m.Allowed(10_000, 20_000), "the report does not know entry 4")
	require.False(t, m.KnowsRoom())
	m.Room.Last = 4
	require.EqualValues(t, 5000, m.Allowed(10_000, 1))
	require.EqualValues(t, 20_000, m.Allowed(10_000, 20_000), "one batch may be larger")
	require.EqualValues(t, 5000, m.Allowed(10_000, 50_001))
	require.True(t, m.KnowsRoom())
	m.Room.Left = 0
	require.EqualValues(t, 5000-3000-markSize, m.Allowed(10_000, 1))
	require.Zero(t, m.Allowed(3000, 1))
}
