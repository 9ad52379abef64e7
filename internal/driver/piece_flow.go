package driver

import (
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// pieceFlow keeps the pieces of a restore from filling the queues of links and disks, which other groups share.
type pieceFlow struct {
	path core.Path

	// One piece is timed at a time.
	timed        proto.Index // 0: none is
	timedAt      time.Duration
	finishedThen proto.Index
}

// restoreWindow is how many pieces may be unfinished, at most.
const restoreWindow = 8

// lastFinished returns the last entry that is applied, and on this node's disk.
func (d *Driver) lastFinished() proto.Index { return min(d.applied, d.core.Log().Durable()) }

// timePiece is called for a piece that has just been appended.
func (d *Driver) timePiece(now time.Duration, f *pieceFlow) {
	if f.timed == 0 {
		f.timed, f.timedAt, f.finishedThen = d.core.Log().Last(), now, d.lastFinished()
	}
}

// pieceWindow returns how many pieces may be unfinished at present.
func (d *Driver) pieceWindow(now time.Duration, f *pieceFlow) proto.Index {
	size := d.core.Settings().ChunkBytes
	if finished := d.lastFinished(); f.timed > 0 && finished >= f.timed {
		f.path.Measure(uint64(finished-f.finishedThen)*uint64(size), now-f.timedAt, d.core.ElectionTimeout())
		f.timed = 0
	}
	return proto.Index(min(f.path.Chunks(size), restoreWindow))
}
