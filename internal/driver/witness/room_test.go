package witness

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

func TestWitnessIsFullAtItsLimitOrAtHalfOfItsRoom(t *testing.T) {
	const kept = 100
	for why, c := range map[string]struct {
		Disk
		left, window int64
	}{
		"the limit":         {Disk{Limit: 150, Unused: 1000, Commands: 300}, 50, 300},
		"beyond the limit":  {Disk{Limit: 50, Unused: 1000, Commands: 300}, 0, 300},
		"the volume":        {Disk{Limit: 5000, Unused: 300, Commands: 100}, 100, 100},
		"a full volume":     {Disk{Limit: 5000}, 0, 1},
		"an unknown volume": {Disk{Limit: 5000, Unused: math.MaxInt64, Commands: 300}, 4900, 300},
		"the log of a host": {Disk{Limit: 5000, Unused: 1000, Commands: 300, Share: proto.LogShare{Step: 1, Unused: 200, Window: 20}}, 50, 20},
	} {
		room := RoomOf(7, kept, c.Disk)
		require.Equal(t, Room{Last: 7, Left: c.left, Window: c.window}, room, why)
		var answer proto.HeartbeatResponse
		room.Write(&answer)
		require.Equal(t, room, RoomIn(&answer), why)
	}
}

func TestNoReportOverflows(t *testing.T) {
	m := marked(t, 1000)
	m.Room = RoomIn(&proto.HeartbeatResponse{WitnessLast: math.MaxUint64, WitnessRoom: math.MaxUint64, WitnessWindow: math.MaxUint64})
	require.EqualValues(t, 10_000, m.Allowed(10_000, 1))
}
