package compare

import (
	"cmp"
	"maps"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// tally is what a node knows about the checksums of the members. The zero value knows none.
type tally struct {
	sums      map[proto.NodeID]proto.StateChecksum // the latest of each member, and of this node
	waitUntil time.Duration                        // for the checksums of others; 0 once that is over
	result    proto.Comparison
	foundAt   map[proto.NodeID]proto.Index // the last entry at which each of result.Differing was found to differ

	// A mark is evaluated among the members at that entry. A later configuration would weigh old checksums against
	// fewer voters, or count twice a state that a new member got from an old one.
	members proto.Configuration
}

// self is this node, with the record on its disk.
type self struct {
	id        proto.NodeID
	differsAt proto.Index // 0 unless its state is known to differ
	splitAt   proto.Index // 0 unless the states have differed, and no majority has agreed since
}

// endWait reports once that the wait is over.
func (t *tally) endWait(now time.Duration) bool {
	isOver := t.waitUntil > 0 && now >= t.waitUntil
	if isOver {
		t.waitUntil = 0
	}
	return isOver
}

// record keeps the latest checksum of each present member. It reports whether the checksum is news about the last mark
// of self.
func (t *tally) record(id proto.NodeID, s proto.StateChecksum, self proto.NodeID, present proto.Configuration) bool {
	if s.Index <= t.sums[id].Index {
		return false
	}
	if t.sums == nil {
		t.sums = map[proto.NodeID]proto.StateChecksum{}
	}
	t.sums[id] = s
	maps.DeleteFunc(t.sums, func(id proto.NodeID, _ proto.StateChecksum) bool {
		_, isMember := present.Member(id)
		return !isMember
	})
	return s.Index == t.sums[self].Index
}

// verdict is what an evaluation has found. The zero value says nothing.
type verdict struct {
	proto.Comparison
	isNews      bool // something is wrong that was not before
	isOutvoted  bool // this node differs from the majority at the mark
	isConfirmed bool // it agrees with a majority of all voters
}

// evaluate finds a result once a member is seen to differ, all have answered, or the wait is over.
func (t *tally) evaluate(own self) verdict {
	before := t.resultFor(own)
	o := compareSums(t.members, t.sums, t.sums[own.id], before.Differing)
	isNew := func(id proto.NodeID) bool { return !slices.Contains(before.Differing, id) }
	if o.Index == 0 || !slices.ContainsFunc(o.outvoted, isNew) && !o.isComplete && t.waitUntil > 0 {
		return verdict{}
	}
	finding := Describe(o.Comparison)
	v := verdict{
		Comparison: o.Comparison, isNews: finding != "" && finding != Describe(t.result),
		isOutvoted: slices.Contains(o.outvoted, own.id), isConfirmed: slices.Contains(o.confirmed, own.id),
	}
	foundAt := map[proto.NodeID]proto.Index{}
	for _, id := range o.Differing {
		foundAt[id] = t.foundAt[id]
		if slices.Contains(o.outvoted, id) {
			foundAt[id] = o.Index
		}
	}
	t.result, t.waitUntil, t.foundAt = o.Comparison, 0, foundAt
	return v
}

// resultFor returns the last result, with this node among the differing exactly if its record says so. It may have restarted
// since, or lack the checksums of others.
func (t *tally) resultFor(own self) proto.Comparison {
	r := t.result
	if r.Split = own.splitAt > 0; r.Split {
		r.Index = cmp.Or(r.Index, own.splitAt)
	}
	switch isListed := slices.Contains(r.Differing, own.id); {
	case own.differsAt > 0 && !isListed:
		r.Index, r.Split = cmp.Or(r.Index, own.differsAt), false
		r.Differing = slices.Sorted(slices.Values(append(slices.Clip(r.Differing), own.id)))
	case own.differsAt == 0 && isListed:
		r.Differing = slices.DeleteFunc(slices.Clone(r.Differing), func(id proto.NodeID) bool { return id == own.id })
	}
	return r
}

// forgetReplaced drops the findings about other members that were removed or replaced since.
func (t *tally) forgetReplaced(self proto.NodeID, present proto.Configuration) {
	r := &t.result
	isGone := func(id proto.NodeID) bool {
		from, isMember := present.Origins[id]
		return id != self && (!isMember || from.Added > r.Index)
	}
	if slices.ContainsFunc(r.Differing, isGone) {
		r.Differing = slices.DeleteFunc(slices.Clone(r.Differing), isGone)
	}
}

// forget drops the result if it is about the states before an entry.
func (t *tally) forget(before proto.Index) {
	if t.result.Index < before {
		t.result, t.foundAt = proto.Comparison{}, nil
	}
}
