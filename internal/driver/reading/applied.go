package reading

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Reads that know what they must see, and wait until that is applied.

// appliedWait is such a read.
type appliedWait struct {
	index    proto.Index
	wait     *Wait
	promised proto.Index // a leader has said that this entry is committed, and has to deliver it
}

// awaitApplied ends a read once this node has applied index, and the entry that the reader names. A
// read from another member ends at once.
func (r *Reads) awaitApplied(f Facts, w *Wait, index proto.Index) {
	promised := index
	index = max(index, w.Options.MinIndex)
	if w.Forwarded {
		promised = index
	}
	if w.remote {
		f.End(w.Done, index, nil)
		return
	}
	if index <= f.Applied && !f.HidesState {
		answer(f, w)
		return
	}
	at, _ := slices.BinarySearchFunc(r.applies, index, func(a appliedWait, index proto.Index) int {
		return cmp.Or(cmp.Compare(a.index, index), -1) // after those of the same index
	})
	r.applies = slices.Insert(r.applies, at, appliedWait{index: index, wait: w, promised: promised})
	r.delivery.promised = max(r.delivery.promised, promised)
	r.delivery.bytes = max(r.delivery.bytes, w.Bytes)
	r.count += 1 + w.Others
	r.unnotified = true
}

// answer ends a read whose entries are applied. A diverged node refuses it only here, so that the refusal also covers the
// reads that began before the finding, and tells a start or a backup that the state is current.
func answer(f Facts, w *Wait) {
	if f.Refusal != nil && !w.OfLog {
		f.End(w.Done, 0, f.Refusal)
		return
	}
	f.End(w.Done, f.Applied, nil)
}

// finishApplied ends the reads whose entries are applied.
func (r *Reads) finishApplied(f Facts) {
	ready := 0
	for ready < len(r.applies) && r.applies[ready].index <= f.Applied && !f.HidesState {
		w := r.applies[ready].wait
		answer(f, w)
		r.count -= 1 + w.Others
		ready++
	}
	r.applies = slices.Delete(r.applies, 0, ready)
}

// AwaitsApplier reports whether a read waits for entries.
func (r *Reads) AwaitsApplier() bool { return len(r.applies) > 0 }

// delivery follows the entries that leaders have promised to readers, on their way to this node.
type delivery struct {
	promised proto.Index   // the last one
	bytes    int           // of the largest that is known to be among them
	commit   proto.Index   // this node's commit index at the last check
	received uint64        // the most bytes of a snapshot that it has had since; a transfer may begin again forever
	movedAt  time.Duration // when one of these two last grew, or nothing was promised
}

// patience returns how long nothing of use may arrive. A part of an entry does not show here, so a large one gets the time
// that it takes on half of the thinnest link.
func (v *delivery) patience(t *part.Turn) time.Duration {
	return time.Duration(fitness.StallTimeouts+2*v.bytes/proto.ProbeBytes) * t.ElectionTimeout()
}

func (v *delivery) update(t *part.Turn) {
	if t.Commit() >= v.promised {
		v.bytes = 0
	}
	if t.Commit() > v.commit || t.Commit() >= v.promised {
		v.commit, v.received, v.movedAt = t.Commit(), 0, t.Now
	}
	if in := t.Incoming(); in != nil && in.Next() > v.received {
		v.received, v.movedAt = in.Next(), t.Now
	}
}

// Wake keeps a time without turns from counting against the entries.
func (r *Reads) Wake(t *part.Turn) { r.delivery.update(t) }

// endWithoutSpace ends the waits for entries that this follower has no space for. A forwarded command has
// its outcome from the leader, and only waits to be applied here.
func (r *Reads) endWithoutSpace(f Facts) {
	if !f.IsFull || f.Now < r.delivery.movedAt+f.ElectionTimeout()/2 {
		return
	}
	refusal := fmt.Errorf("%w: node %s has no disk space for committed entries: ask another member", proto.ErrDiskFull, f.ID())
	r.endApplies(f.Turn, func(a appliedWait) (bool, proto.Index, error) {
		if a.wait.Forwarded {
			return a.promised > f.Commit(), a.index, nil
		}
		return a.promised > f.Commit(), 0, refusal
	})
}

// endStranded ends the waits for entries that a leader has promised and does not deliver. No leader
// has been heard for 10 election timeouts, which leaves time for an election, or nothing of use arrives.
func (r *Reads) endStranded(t *part.Turn) {
	var err error
	switch {
	case t.Commit() >= r.delivery.promised:
		return
	case t.Leader() == "" && t.Now >= t.LeaderHeardAt()+10*t.ElectionTimeout():
		err = t.NotLeader()
	case t.Now >= r.delivery.movedAt+r.delivery.patience(t):
		err = fmt.Errorf("%w: committed entries do not reach node %s", proto.ErrNotAccepted, t.ID())
	default:
		return
	}
	r.delivery.promised = 0
	r.endApplies(t, func(a appliedWait) (bool, proto.Index, error) { return a.promised > t.Commit(), 0, err })
}

// endApplies ends the waits for which there is an outcome.
func (r *Reads) endApplies(t *part.Turn, outcome func(appliedWait) (ends bool, index proto.Index, err error)) {
	r.applies = slices.DeleteFunc(r.applies, func(a appliedWait) bool {
		ends, index, err := outcome(a)
		if ends {
			t.End(a.wait.Done, index, err)
			r.count -= 1 + a.wait.Others
		}
		return ends
	})
}
