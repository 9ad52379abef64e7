package replica

import (
	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// limitRoom passes on the first measurement of a disk. A batch of commands is accepted or refused as a whole, so a
// small volume gets small batches.
func (r *Replica) limitRoom(d *driver.Driver, disk proto.DiskRoom) {
	if d.LimitRoom(disk); disk.Total > 0 {
		r.Inbox.mu.Lock()
		defer r.Inbox.mu.Unlock()
		r.Inbox.maxBatchBytes = int(min(int64(r.settings.MaxBatchBytes), disk.Total/128))
	}
}

// executeRoomWork hands out the work on the room of the disk.
func (r *Replica) executeRoomWork(w driver.RoomWork) {
	if w.Measure {
		r.env.Run(Job{JobRoom, func() core.Event {
			return driver.RoomMeasured(store.MeasureRoom(r.storage, w.ReleaseRecycled))
		}})
	}
	if w.DropOlderThan.Index > 0 {
		r.env.Run(Job{JobRoom, func() core.Event {
			return driver.OlderDropped{Than: w.DropOlderThan, Err: r.snapshots.Files.DropOlder(r.jobs, store.FileID(w.DropOlderThan))}
		}})
	}
}
