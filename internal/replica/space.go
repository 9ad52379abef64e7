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
	most := r.driver.DiskSpace()
	if r.share == nil {
		return most
	}
	bytes, runs := r.Inbox.batchesWithin(most)
	for _, e := range r.Inbox.requests {
		if m, ok := e.Request.(*proto.AppendEntries); ok {
			bytes, runs = bytes+int(space.LogBytes(m.Entries)), runs+len(proto.RunsOf(m.Entries))
		}
	}
	r.share.allow(r.driver, int64(bytes+runs*space.SharedRunBytes))
	bytes, _ = r.Inbox.batchesWithin(min(most, r.driver.DiskSpace()))
	return bytes
}

// batchesWithin returns the size and the number of the first batches that fit into a grant of a host. That allows for one run, so the
// others count as they will in the shared log.
func (q *Inbox) batchesWithin(grant int) (bytes, runs int) {
	for _, b := range q.batches {
		if b.LogBytes()+runs*space.SharedRunBytes > grant-bytes {
			break
		}
		bytes, runs = bytes+b.LogBytes(), runs+1
	}
	return bytes, runs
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
