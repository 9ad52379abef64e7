package compare

import (
	"fmt"
	"slices"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/quorum"
)

// sumsOutcome is what the checksums of one mark show.
type sumsOutcome struct {
	proto.Comparison
	outvoted   []proto.NodeID // differ from the majority at this mark; the rest of Differing did so earlier
	confirmed  []proto.NodeID // agree with a majority of all voters
	isComplete bool
}

// compareSums compares the checksums that have the index and version of own. A majority is counted among the
// voters that may run this version. Voters that have not answered count against it, and a single voter of several
// is no majority. A member that differed before needs a majority of all voters to be cleared, or else it could
// clear itself during an upgrade.
func compareSums(c proto.Configuration, sums map[proto.NodeID]proto.StateChecksum, own proto.StateChecksum, named []proto.NodeID) sumsOutcome {
	r, isComplete := sumsOutcome{Index: own.Index, Checksum: own.Sum}, true
	all := c.Voters() - int(proto.BoolToUint(c.Votes(c.Witness()))) // a witness abstains
	voters, votes, sound, unnamed := all, map[uint64]int{}, map[uint64]int{}, map[uint64]bool{}
	for _, m := range c.Members {
		switch s, weight := sums[m.ID], int(proto.BoolToUint(c.Votes(m.ID))); {
		case m.Witness:
		case s.Index != own.Index:
			isComplete = false
		case s.Version != own.Version:
			voters -= weight
		default:
			r.Compared = append(r.Compared, m.ID)
			votes[s.Sum] += weight
			if s.DifferedAt > 0 && !s.IsUncertain {
				named = append(slices.Clip(named), m.ID)
			} else if s.DifferedAt == 0 && weight > 0 && !slices.Contains(named, m.ID) {
				sound[s.Sum]++
			}
		}
	}
	right, isDecided := majoritySum(votes, sound, max(quorum.Majority(voters), min(2, all)))
	for _, m := range c.Members {
		sum, isCompared := sums[m.ID].Sum, slices.Contains(r.Compared, m.ID)
		isUpgraded := sums[m.ID].Index == own.Index && !isCompared
		differs := slices.Contains(named, m.ID) && !isUpgraded
		switch {
		case !isCompared || !isDecided:
		case sum != right:
			differs, r.outvoted = true, append(r.outvoted, m.ID)
		case votes[right] >= quorum.Majority(all):
			differs, r.confirmed = false, append(r.confirmed, m.ID)
		}
		if differs {
			r.Differing = append(r.Differing, m.ID)
		} else if isCompared {
			unnamed[sum] = true
		}
	}
	r.Split, r.isComplete = len(unnamed) > 1, isComplete
	return r
}

// majoritySum returns the checksum of a majority, if there is one. sound counts the votes of members
// that have not differed. The other votes count only if they join all of these. Otherwise a wrong
// state would outvote the last right one as soon as sound voters are missing.
func majoritySum(votes, sound map[uint64]int, majority int) (sum uint64, ok bool) {
	for sum, count := range sound { // at most one has a majority
		if count >= majority || len(sound) == 1 && votes[sum] >= majority {
			return sum, true
		}
	}
	return 0, false
}

// Describe says in words what is wrong, if anything.
func Describe(r proto.Comparison) string {
	switch {
	case r.Split && len(r.Compared) < 2:
		return "the states have differed, and no majority has agreed since"
	case r.Split:
		return fmt.Sprintf("the states of %v differ at entry %d, and no majority agrees: the state machine may not be deterministic",
			r.Compared, r.Index)
	case len(r.Differing) > 0:
		return fmt.Sprintf("the state of %v differs from the majority's at entry %d", r.Differing, r.Index)
	default:
		return ""
	}
}
