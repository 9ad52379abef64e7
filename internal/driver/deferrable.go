package driver

import (
	"slices"

	proto "github.com/raft/raft/internal/proto"
)

// Deferrable says which results need no batch of steps of their own. No caller waits for what they change, and
// another event or the deadline follows soon. It holds until the driver is advanced again.
type Deferrable struct {
	Applied bool          // the end of the applier's task
	Saved   bool          // the end of the write
	Acked   proto.EntryID // acknowledgements in this term, up to this index

	// FirstAck lets one acknowledgement of any index wait in place of the end of the write. A commit needs both.
	FirstAck bool
}

// DeferSave reports whether the end of the write may wait, and updates what may wait after it.
func (d *Deferrable) DeferSave() bool {
	d.FirstAck = false
	return d.Saved
}

// DeferAck is DeferSave for a response.
func (d *Deferrable) DeferAck(r *proto.AppendResponse) bool {
	switch {
	case !r.Success || r.DiskFull || r.Term != d.Acked.Term:
		return false
	case r.Match > d.Acked.Index && d.FirstAck:
		d.FirstAck, d.Saved = false, false
		return true
	default:
		return r.Match <= d.Acked.Index
	}
}

// Deferrable returns what may wait for the next batch of steps. On a follower that comes when its write ends, or after a
// [core.ReadyAck] with the leader's next message. On a busy leader it comes with the commit of its last entry, with the next
// command or the notice after that, or at the latest with the next heartbeat.
func (d *Driver) Deferrable() Deferrable {
	c := d.core
	if !d.isApplierServed() {
		return Deferrable{}
	}
	isApplying := d.handedOut > d.applied
	if c.Role() != proto.Leader {
		return Deferrable{Applied: isApplying && c.IsWriting()}
	}
	if !d.isUnawaited() || c.Handover() != nil || d.ProposalCapacity() <= 0 {
		return Deferrable{}
	}
	may := Deferrable{
		Applied: isApplying && c.Settings().Lease == 0, // readers rely on the lease only while all is applied
		Saved:   c.IsWriting() && d.writeChangesNothing(),
	}
	if d.hasSentAll() {
		may.Acked = proto.EntryID{Index: c.Commit(), Term: c.Term()}
		may.FirstAck = d.allowance.IsBusy && may.Saved && c.Log().Durable() <= c.Commit() && d.lacksAcks()
	}
	return may
}

// isApplierServed reports whether the applier has got all committed entries, and nothing waits for it.
func (d *Driver) isApplierServed() bool {
	return d.handedOut == d.core.Commit() && !d.awaitsApplier()
}

// awaitsApplier reports whether a read, a snapshot, a backup or a checksum waits for the applier.
func (d *Driver) awaitsApplier() bool {
	p := &d.compaction
	return len(d.reads.applies)+len(p.waiters)+len(p.backups) > 0 || p.isWanted() || d.core.Marked() > d.applied
}

// writeChangesNothing reports whether the end of a leader's write commits nothing, lets no message leave, and starts
// no other write.
func (d *Driver) writeChangesNothing() bool {
	c := d.core
	return c.Log().IsSubmitted() && c.IsSaved(c.LastChange()) && (d.lacksAcks() || c.StoredByMajority(c.Log().Submitted()) <= c.Commit())
}

// lacksAcks reports whether a commit needs a follower, and none has anything beyond the commit index. That is cheaper to
// see than a majority.
func (d *Driver) lacksAcks() bool {
	c := d.core
	return len(c.Configuration().Incoming) > 1 && !slices.ContainsFunc(d.followers, func(p *follower) bool { return p.Match() > c.Commit() })
}

// hasSentAll reports whether no entry waits for capacity in a follower's window.
func (d *Driver) hasSentAll() bool {
	c := d.core
	for _, p := range d.followers {
		if p.IsProbing() || p.Next() <= c.Log().Last() && !d.awaitsSpareBatch(p) {
			return false
		}
	}
	return true
}
