package replica

import (
	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/space"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// limitSpace passes on the first measurement of a disk. A batch of commands is accepted or refused as a whole, so a
// small volume gets small batches.
func (r *Replica) limitSpace(d *driver.Driver, disk proto.DiskSpace) {
	d.LimitSpace(disk)
	if disk.Total > 0 {
		r.Inbox.mu.Lock()
		defer r.Inbox.mu.Unlock()
		r.Inbox.maxBatchBytes = int(min(int64(r.settings.MaxBatchBytes), disk.Total/128))
	}
}

// executeSpaceWork hands out the work on disk space.
func (r *Replica) executeSpaceWork(w space.Jobs) {
	if w.Measure {
		r.env.Run(Job{JobSpace, func() core.Event {
			if w.ShrinkLog {
				store.ShrinkLog(r.storage)
			}
			if w.Probe > 0 {
				r.snapshots.ExpectGrowth(w.Probe)
			}
			return space.Measured(store.MeasureSpace(r.storage, w.ReleaseRecycled))
		}})
	}
	if w.DropOlderThan.Index > 0 {
		r.env.Run(Job{JobSpace, func() core.Event {
			return space.OlderDropped{Than: w.DropOlderThan, Err: r.snapshots.Files.DropOlder(r.jobs, store.FileID(w.DropOlderThan))}
		}})
	}
}
