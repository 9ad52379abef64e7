package replica

import (
	"sync/atomic"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// leaseView publishes this node's lease to the goroutines of readers, so that they can read without the
// loop. The loop updates it after every step, before any message or result of that step leaves.
// That makes reading it as safe as asking the core:
//
//   - An entry may be known as committed, or its effect seen, only after the view showed the entry
//     or showed no lease, because a lease is shown only while everything committed is applied. The
//     reader loads the end of the lease first and then the index, which only grows. So the index
//     covers everything that was committed when the read began.
//   - When the reader loads an end that is not 0, nothing has been sent that voids the lease early:
//     no TimeoutNow, and no entry of another configuration. The reader looks at its clock after
//     that. If the clock is not at the end yet, no other node could have been elected, or have
//     committed anything, when the read began.
//
// However long the reader pauses between these steps, its answer is correct for the moment when it
// began.
type leaseView struct {
	clock   scheduler // the driver's
	end     atomic.Int64
	applied atomic.Uint64
}

// publish sets the lease. Only the loop calls it. An end of 0 means that there is no lease.
func (v *leaseView) publish(end time.Duration, applied proto.Index) {
	if v.applied.Load() != uint64(applied) { // avoid a store that would invalidate the readers' caches
		v.applied.Store(uint64(applied))
	}
	if v.end.Load() != int64(end) {
		v.end.Store(int64(end))
	}
}

// read returns the applied index if the lease is enough to answer the read.
func (v *leaseView) read(o proto.ReadOptions) (proto.Index, bool) {
	end := time.Duration(v.end.Load())
	if end == 0 || o.Level != proto.ReadLinearizable || v.clock.Now() >= end {
		return 0, false
	}
	index := proto.Index(v.applied.Load())
	return index, index >= o.MinIndex
}

// ReadByLease is [leaseView.read], and counts the reads that it answers. Any goroutine may call it.
func (r *Replica) ReadByLease(o proto.ReadOptions) (proto.Index, bool) {
	index, ok := r.lease.read(o)
	if ok {
		r.Meters.Leased.Increment()
	}
	return index, ok
}

// LeaseFor returns how long after sending a heartbeat a leader may answer reads by its clock.
func LeaseFor(electionTimeout time.Duration, maxClockDrift float64) time.Duration {
	return time.Duration(float64(electionTimeout) * (1 - maxClockDrift))
}
