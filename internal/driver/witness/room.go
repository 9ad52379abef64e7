package witness

import (
	"math"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Room is what a witness tells its leader: see [proto.HeartbeatResponse]. It states bytes and not only that it is full, so the
// leader stops in time, however late a report is.
type Room struct {
	Last   proto.Index
	Left   int64 // after Last, until it is full
	Window int64 // after the floor, once it is full; 0: there is no report
}

// Disk is what bounds the log of a witness.
type Disk struct {
	Limit    int64 // Config.WitnessBytes
	Unused   int64 // of its volume
	Commands int64 // what the log takes of that before the next measurement
	Share    part.Grant
}

// growth is how many times what it keeps the window of a witness on a host may be.
const growth = 3

// RoomOf returns the room of a witness that keeps so many bytes. It is full at its limit, or at half of its room, so that the
// other half holds the window.
//
// All witnesses of a host are told of the same room, so their windows must fit into it together. They divide half of it by what they
// keep. An idle one has only its even part of the rest, because all may wake at once.
func RoomOf(last proto.Index, kept int64, d Disk) Room {
	unused, window := min(d.Unused, Unknown), d.Commands
	if d.Share.IsShared() {
		unused = min(unused, d.Share.Unused)
		byUse := float64(kept) * min(growth, float64(unused)/2/float64(max(1, kept, d.Share.All)))
		window = min(window, max(d.Share.Window, int64(byUse)))
	}
	return Room{Last: last, Left: max(0, min(d.Limit-kept, (unused-kept)/2)), Window: max(1, window)}
}

// Write puts the room into the answer to a heartbeat.
func (r Room) Write(answer *proto.HeartbeatResponse) {
	answer.WitnessLast, answer.WitnessRoom, answer.WitnessWindow = r.Last, uint64(r.Left), uint64(min(r.Window, Unknown))
}

// RoomIn returns what Write has put into an answer.
func RoomIn(answer *proto.HeartbeatResponse) Room {
	return Room{Last: min(answer.WitnessLast, math.MaxInt64), Left: int64(min(answer.WitnessRoom, Unknown)), Window: int64(min(answer.WitnessWindow, Unknown))}
}
