// Package compare evaluates the checksums of the members' states. Each member does that by itself.
package compare

import (
	"cmp"
	"maps"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Tally is what a node knows about the checksums of the members. The zero value knows none.
type Tally struct {
	sums      map[proto.NodeID]proto.StateChecksum // the latest of each member, and of this node
	waitUntil time.Duration                        // for the checksums of others; 0 once that is over
	result    proto.Comparison
	foundAt   map[proto.NodeID]proto.Index // the last entry at which each of result.Differing was found to differ

	// A mark is evaluated among the members at that entry. A later configuration would weigh old checksums against
	// fewer voters, or count twice a state that a new member got from an old one.
	members proto.Configuration
}

// Self is this node, with the record on its disk.
type Self struct {
	ID        proto.NodeID
	DiffersAt proto.Index // 0 unless its state is known to differ
	SplitAt   proto.Index // 0 unless the states have differed, and no majority has agreed since
}

// Begin starts the wait for the other checksums of a mark that this node has reached.
func (t *Tally) Begin(members proto.Configuration, waitUntil time.Duration) {
	t.members, t.waitUntil = members, waitUntil
}

// Deadline returns when that wait ends, or 0.
func (t *Tally) Deadline() time.Duration { return t.waitUntil }

// EndWait reports once that the wait is over. Evaluate must follow.
func (t *Tally) EndWait(now time.Duration) bool {
	isOver := t.waitUntil > 0 && now >= t.waitUntil
	if isOver {
		t.waitUntil = 0
	}
	return isOver
}

// Record keeps the latest checksum of each present member. It reports whether the checksum is news about the last mark
// of self. Evaluate must follow then.
func (t *Tally) Record(id proto.NodeID, s proto.StateChecksum, self proto.NodeID, present proto.Configuration) bool {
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

// Sum returns the latest checksum of a member, or the zero value.
func (t *Tally) Sum(id proto.NodeID) proto.StateChecksum { return t.sums[id] }

// Verdict is what an evaluation has found. The zero value says nothing.
type Verdict struct {
	proto.Comparison
	IsNews      bool // something is wrong that was not before
	IsOutvoted  bool // this node differs from the majority at the mark
	IsConfirmed bool // it agrees with a majority of all voters
}

// Evaluate finds a result once a member is seen to differ, all have answered, or the wait is over.
func (t *Tally) Evaluate(self Self) Verdict {
	before := t.Result(self)
	o := compareSums(t.members, t.sums, t.sums[self.ID], before.Differing)
	isNew := func(id proto.NodeID) bool { return !slices.Contains(before.Differing, id) }
	if o.Index == 0 || !slices.ContainsFunc(o.outvoted, isNew) && !o.isComplete && t.waitUntil > 0 {
		return Verdict{}
	}
	finding := Describe(o.Comparison)
	v := Verdict{
		Comparison: o.Comparison, IsNews: finding != "" && finding != Describe(t.result),
		IsOutvoted: slices.Contains(o.outvoted, self.ID), IsConfirmed: slices.Contains(o.confirmed, self.ID),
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

// Result returns the last result, with this node among the differing exactly if its record says so. It may have restarted
// since, or lack the checksums of others.
func (t *Tally) Result(self Self) proto.Comparison {
	r := t.result
	if r.Split = self.SplitAt > 0; r.Split {
		r.Index = cmp.Or(r.Index, self.SplitAt)
	}
	switch isListed := slices.Contains(r.Differing, self.ID); {
	case self.DiffersAt > 0 && !isListed:
		r.Index, r.Split = cmp.Or(r.Index, self.DiffersAt), false
		r.Differing = slices.Sorted(slices.Values(append(slices.Clip(r.Differing), self.ID)))
	case self.DiffersAt == 0 && isListed:
		r.Differing = slices.DeleteFunc(slices.Clone(r.Differing), func(id proto.NodeID) bool { return id == self.ID })
	}
	return r
}

// HasFindings reports whether the last result names a member.
func (t *Tally) HasFindings() bool { return len(t.result.Differing) > 0 }

// ForgetReplaced drops the findings about other members that were removed or replaced since.
func (t *Tally) ForgetReplaced(self proto.NodeID, present proto.Configuration) {
	r := &t.result
	isGone := func(id proto.NodeID) bool {
		from, isMember := present.Origins[id]
		return id != self && (!isMember || from.Added > r.Index)
	}
	if slices.ContainsFunc(r.Differing, isGone) {
		r.Differing = slices.DeleteFunc(slices.Clone(r.Differing), isGone)
	}
}

// Forget drops the result if it is about the states before an entry.
func (t *Tally) Forget(before proto.Index) {
	if t.result.Index < before {
		t.result, t.foundAt = proto.Comparison{}, nil
	}
}

// FoundAt returns the last entry at which a member was found to differ.
func (t *Tally) FoundAt(id proto.NodeID) proto.Index { return t.foundAt[id] }

// Members returns those among which the last mark is evaluated.
func (t *Tally) Members() proto.Configuration { return t.members }

// Last returns the last result as it was found.
func (t *Tally) Last() proto.Comparison { return t.result }
