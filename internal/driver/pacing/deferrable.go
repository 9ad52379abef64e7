package pacing

import (
	"slices"

	"github.com/raft/raft/internal/driver/part"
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

// Deferrable returns what may wait, once the applier has got all committed entries and nothing waits for it. On a follower the next batch
// of steps comes when its write ends, or after a [core.ReadyAck] with the leader's next message. On a busy leader it comes with the commit of
// its last entry, with the next command or the notice after that, or at the latest with the next heartbeat.
func (p *Pace) Deferrable(t *part.Turn, takesCommands bool) Deferrable {
	isApplying := t.Commit() > t.Applied
	if !t.Leads() {
		return Deferrable{Applied: isApplying && t.IsWriting()}
	}
	if !p.isUnawaited(t.Now) || t.Handover() != nil || !takesCommands {
		return Deferrable{}
	}
	may := Deferrable{
		Applied: isApplying && t.Settings().Lease == 0, // readers rely on the lease only while all is applied
		Saved:   t.IsWriting() && writeChangesNothing(t),
	}
	if p.hasSentAll(t) {
		may.Acked = proto.EntryID{Index: t.Commit(), Term: t.Term()}
		may.FirstAck = t.Allowance.IsBusy && may.Saved && t.Log().Durable() <= t.Commit() && lacksAcks(t)
	}
	return may
}

// writeChangesNothing reports whether the end of a leader's write commits nothing, lets no message leave, and starts no other write.
func writeChangesNothing(t *part.Turn) bool {
	return t.Log().IsSubmitted() && t.IsSaved(t.LastChange()) && (lacksAcks(t) || t.StoredByMajority(t.Log().Submitted()) <= t.Commit())
}

// lacksAcks reports whether a commit needs a follower, and none has anything beyond the commit index. That is cheaper to
// see than a majority.
func lacksAcks(t *part.Turn) bool {
	return len(t.Configuration().Incoming) > 1 && !slices.ContainsFunc(t.Followers, func(f *part.Follower) bool { return f.Match() > t.Commit() })
}

// hasSentAll reports whether no entry waits for capacity in a follower's window.
func (p *Pace) hasSentAll(t *part.Turn) bool {
	for _, f := range t.Followers {
		if f.IsProbing() || f.Next() <= t.Log().Last() && !p.awaitsSpareBatch(f) {
			return false
		}
	}
	return true
}
