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
	if r.share != nil {
		r.share.allow(d, 0)
	}
	d.LimitSpace(disk)
	if disk.Total > 0 {
		r.Inbox.mu.Lock()
		defer r.Inbox.mu.Unlock()
		r.Inbox.maxBatchBytes = int(min(int64(r.settings.MaxBatchBytes), disk.Total/128))
	}
}

// takeSpace returns how many bytes of batches a turn may dequeue. On a host it first takes the room for them, and for a
// leader's entries. The inbox is locked, so that nothing is added to either.
func (r *Replica) takeSpace() int {
	most, bytes, runs := r.driver.DiskSpace(), 0, 0
	if r.share == nil {
		return most
	}
	for _, b := range r.Inbox.batches {
		if b.LogBytes() > most-bytes {
			break
		}
		bytes, runs = bytes+b.LogBytes(), runs+1
	}
	for _, e := range r.Inbox.requests {
		if m, ok := e.Request.(*proto.AppendEntries); ok {
			bytes, runs = bytes+int(space.LogBytes(m.Entries)), runs+len(proto.RunsOf(m.Entries))
		}
	}
	r.share.allow(r.driver, int64(bytes+runs*space.SharedRunBytes))
	return min(most, r.driver.DiskSpace())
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
