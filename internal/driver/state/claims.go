package state

import (
	"math"
	"slices"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// How far the log is compacted: up to what a snapshot or a sync covers, unless a claim keeps earlier entries. Whoever wants
// entries kept states a [part.Claim], and knows nothing of the others or of disk space.

const everything = proto.Index(math.MaxUint64)

// yielding says how far the claims of each kind give way. The entries up to these indexes may go, whatever a claim asks for.
type yielding struct {
	convenience, precaution proto.Index

	applied  part.Mark
	sizes    part.Sizes
	pressure part.Pressure
}

// allows returns up to which entry the claims let the log be compacted.
func (y yielding) allows(claims ...part.Claim) proto.Index {
	upTo := everything
	for _, c := range claims {
		if c.Bytes > 0 || c.Kind == part.Necessity {
			c.After = max(c.After, y.sizes.Within(y.applied, c.Bytes))
		}
		upTo = min(upTo, max(c.After, y.of(c.Kind)))
	}
	return upTo
}

func (y yielding) of(kind part.ClaimKind) proto.Index {
	switch p := y.pressure; {
	case kind == part.Convenience:
		return y.convenience
	case kind == part.Necessity && p.EndsNecessities:
		return everything
	case kind == part.Necessity, kind == part.Promise && !p.IsScarce:
		return 0
	default:
		return y.precaution
	}
}

// ResumeSizes takes samples of the entries that a start does not apply. Their bytes lie before Sizes.Total begins to count, so
// they wrap around. Only differences are used.
func (o *Owner) ResumeSizes(marks []part.Mark) {
	for _, m := range marks {
		o.sizes.Marks = append(o.sizes.Marks, part.Mark{Index: m.Index, Bytes: m.Bytes - marks[len(marks)-1].Bytes})
	}
}

// forgetSizes drops the samples of the entries up to an index.
func (o *Owner) forgetSizes(upTo proto.Index) {
	o.sizes.Marks = slices.DeleteFunc(o.sizes.Marks, func(m part.Mark) bool { return m.Index <= upTo })
}

// utmost returns how far claims yield at the most, under the present pressure.
func (o *Owner) utmost(f *Facts) yielding {
	return yielding{everything, everything, part.Mark{Index: f.Applied, Bytes: o.sizes.Total}, o.sizes, f.Pressure}
}

// yieldingAt returns how far they yield now, if the log may be compacted up to a mark. A full node waits a moment for followers in
// contact, because they would need a snapshot otherwise. One that withholds its state can give them only entries.
func (o *Owner) yieldingAt(f *Facts, covered part.Mark) yielding {
	y, p, usual := o.utmost(f), f.Pressure, uint64(o.settings.SnapshotBytes)
	y.precaution = o.sizes.Within(covered, min(4*max(usual, o.size), p.Spare))
	switch {
	case !p.IsFull && p.IsLong, f.WithholdsState() && p.ExceedsShare: // no claim may keep more than half of a log that is too long
		y.precaution = max(y.precaution, (f.Log().FirstKept()+covered.Index)/2)
	case !p.IsFull:
		y.convenience = o.sizes.Within(covered, min(usual, p.Spare/2))
	case p.HasWaited && !f.WithholdsState():
		y.precaution = covered.Index
	}
	return y
}

// ownClaims returns those for followers that may turn up: the trailing entries, and all that can stand in for a withheld snapshot.
// A caller that has asked for a snapshot wants those gone.
func (o *Owner) ownClaims(f *Facts, covered proto.Index) []part.Claim {
	claims := []part.Claim{{After: covered - min(covered, proto.Index(o.settings.TrailingEntries)), Kind: part.Convenience}}
	if f.WithholdsState() && covered > o.requested {
		claims = append(claims, part.Claim{Kind: part.Precaution})
	}
	return claims
}

// Trim returns up to which entry the log is to be compacted, because what is durable covers a mark. No claim keeps entries that
// contradict an accepted state.
func (o *Owner) Trim(f *Facts, covered part.Mark) proto.Index {
	y := o.yieldingAt(f, covered)
	upTo := min(covered.Index, y.allows(f.Claims...), y.allows(o.ownClaims(f, covered.Index)...))
	if accepted := f.Learned().AcceptedAt; accepted <= covered.Index {
		upTo = max(upTo, accepted)
	}
	o.forgetSizes(max(f.Log().Compacted().Index, upTo))
	return upTo
}

// Covered returns up to where the log may be compacted without a further snapshot or sync, and whether it reaches back further.
func (o *Owner) Covered(t *part.Turn) (at part.Mark, isKept bool) {
	at = o.sizes.At(min(max(o.covered, t.Snapshot().Index), t.Finished()))
	return at, at.Index > t.Log().Compacted().Index && !o.isAhead(t)
}

// isCoveredClaimed reports whether a further snapshot or sync would free nothing.
func (o *Owner) isCoveredClaimed(f *Facts) bool {
	covered, _ := o.Covered(f.Turn)
	return covered.Index >= o.utmost(f).allows(f.Claims...)
}
