package raft

import "fmt"

// GapIndexes is how far the indexes of a new history lie above those of the log that it continues. The lost members may have
// gone on, and their clients still use these indexes: as positions in the feed, and as fencing tokens. At a million commands
// per second it takes twelve days to get that far.
const GapIndexes Index = 1 << 40

// Gap is what a configuration says about the indexes that the last recovery, or restore into a new cluster, has left out. The
// zero value has none. No log spans a gap: a snapshot or a checkpoint of entry End takes the place of all before it.
type Gap struct {
	After EntryID // the last entry that was kept
	Since Index   // the entries from here up to After are known to be of its term

	EndsSessions bool // the survivor had lost them when it was recovered
}

// End returns the index with which the new history begins.
func (g Gap) End() Index { return g.After.Index + GapIndexes }

// Skips reports whether an index is in the gap, or is its end. No command has such an index.
func (g Gap) Skips(index Index) bool { return g != Gap{} && index > g.After.Index && index <= g.End() }

// Outcome returns whether an entry before the end of the gap is committed, and whether the gap tells.
func (g Gap) Outcome(id EntryID) (committed, isKnown bool) {
	switch {
	case g == Gap{} || id.Index >= g.End():
		return false, false
	case id.Index > g.After.Index || id.Term > g.After.Term:
		return false, true
	default:
		return id.Index >= g.Since && id.Term == g.After.Term, id.Index >= g.Since
	}
}

// CheckRoomForGap returns an error if too few indexes are left for a history that continues an entry.
func CheckRoomForGap(last Index) error {
	if last > MaxRestoredIndex {
		return fmt.Errorf("%w: a new history cannot continue entry %d, but only one up to %d: "+
			"write the state as a backup of a lower index with WriteBackup, and restore that", ErrInvalidChange, last, MaxRestoredIndex)
	}
	return nil
}

// AwaitsJump reports whether this is the configuration of a recovery whose survivor, with a log that ends at last, has yet to get
// to the end of the gap.
func (c Configuration) AwaitsJump(last Index) bool {
	return c.Index == last && c.Gap.Skips(last) && last < c.Gap.End()
}
