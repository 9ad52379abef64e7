package space

import (
	"math"

	"github.com/raft/raft/internal/core/raftlog"
	proto "github.com/raft/raft/internal/proto"
)

// Which entries a node takes. None of this is needed for safety: a refused entry is like a lost one.

// budget is how many bytes the log may still grow. The zero value sets no limit.
type budget struct {
	isLimited bool
	plan            // of the last measurement, less what was spent since
	overdraft int64 // how much further a follower may go, because its leader learns late that it is full
	spent     int64 // what the last measurement that was asked for may not include

	onHost   int64 // what is left of Grant.Bytes
	isBound  bool  // by that
	isExempt bool  // for now, because it has nothing to compact

	wanted      int64 // the size of what did not fit, until something is appended
	wantsPiece  bool  // that is a piece of a backup
	isFull      bool  // by the last measurement, it had no space for that
	isExhausted bool  // it had no space for any command
}

// entryOverhead is what an entry takes beyond its data, at most.
const entryOverhead = 8

// LogBytes returns how much of the disk entries take.
func LogBytes(entries proto.Entries) int64 {
	return int64(entries.Size() + raftlog.RunOverhead*len(proto.RunsOf(entries)))
}

// Stated returns HeartbeatResponse.Room.
func (b *budget) Stated() uint64 {
	switch {
	case !b.isLimited:
		return 0
	case b.isFull:
		return uint64(max(1, b.forSmall()))
	default:
		return uint64(max(1, b.commands+b.freeable))
	}
}

// StatedForRestore returns HeartbeatResponse.RestoreRoom.
func (b *budget) StatedForRestore() uint64 {
	switch {
	case !b.isLimited:
		return 0
	case b.wantsPiece && b.wanted > min(b.pieces, b.BelowCeiling()):
		return 1
	default:
		return uint64(max(1, b.pieces))
	}
}

// Pieces returns how many bytes of a backup the volume takes.
func (b *budget) Pieces() int64 {
	if !b.isLimited {
		return math.MaxInt64
	}
	return max(0, b.pieces)
}

// SharedRunBytes is how much more a run counts against LogBytes than it takes on a disk.
const SharedRunBytes = 256 - raftlog.RunOverhead

// BelowCeiling returns how many bytes the next run in the log of a host may take on the disk.
func (b *budget) BelowCeiling() int64 {
	if !b.isBound || b.isExempt {
		return math.MaxInt64
	}
	return max(0, b.onHost-SharedRunBytes)
}

func (b *budget) isAtCeiling() bool { return b.BelowCeiling() < max(1, b.wanted) }

// forSmall returns how many bytes of small commands the log takes.
func (b *budget) forSmall() int64 {
	if !b.isLimited {
		return b.BelowCeiling()
	}
	return min(max(0, b.small), b.BelowCeiling())
}

// spend records that the log has grown by some runs.
func (b *budget) spend(bytes, runs int64) {
	if b.isLimited {
		b.shrink(bytes)
		b.spent, b.onHost, b.wanted = b.spent+bytes, b.onHost-bytes-runs*SharedRunBytes, 0
	}
}

// shrink lowers the limits.
func (b *budget) shrink(bytes int64) {
	b.overdraft -= min(b.overdraft, max(0, bytes-max(0, b.commands)))
	b.commands, b.small, b.pieces, b.physical = b.commands-bytes, b.small-bytes, b.pieces-bytes, b.physical-bytes
}

// limitCatchUp ends a follower's exemption from the ceiling after one committed entry, because it can compact that.
func (b *budget) limitCatchUp(entries proto.Entries, leaderCommit proto.Index) {
	if b.isExempt && b.isBound && entries.Len() > 0 && entries.First() <= leaderCommit {
		first := LogBytes(proto.EntriesUpTo(entries, entries.First())) + entryOverhead + SharedRunBytes
		b.isExempt, b.onHost = false, max(b.onHost, first)
	}
}

// take returns as many of a leader's entries as this follower has space for, and spends that space. No-ops
// and configurations may use half of the reserve, so that a full cluster can elect a leader and serve reads.
func (b *budget) take(entries proto.Entries, leaderCommit proto.Index) proto.Entries {
	b.limitCatchUp(entries, leaderCommit)
	if !b.isLimited || len(proto.RunsOf(entries)) == 0 {
		return entries
	}
	limit := min(b.physical, max(max(0, b.commands)+b.overdraft, b.small))
	ceilingAfter := func(runs int64) int64 { return b.BelowCeiling() - runs*SharedRunBytes }
	if bytes, runs := LogBytes(entries), int64(len(proto.RunsOf(entries))); bytes <= min(limit, ceilingAfter(runs-1)) {
		b.spend(bytes, runs)
		return entries
	}
	var bytes, runs int64 // as if each entry were one
	for e := range entries.All() {
		size, most := int64(len(e.Data)+entryOverhead+raftlog.RunOverhead), min(limit, ceilingAfter(runs))
		if e.Kind == proto.EntryNoop || proto.IsConfiguration(e.Kind) {
			most = b.physical + b.reserve/2
		} else if e.Kind == proto.EntryRestorePiece {
			most = min(max(limit, b.pieces), ceilingAfter(runs))
		}
		if bytes+size > most {
			b.spend(bytes, runs)
			b.wanted, b.wantsPiece = size, e.Kind == proto.EntryRestorePiece
			return proto.EntriesUpTo(entries, e.Index-1)
		}
		bytes, runs = bytes+size, runs+1
	}
	b.spend(bytes, runs)
	return entries
}

// Cost is what a follower's space will be once it has appended some entries.
type Cost struct{ after budget }

// Fit returns as many of a leader's entries as there is space for. Nothing changes until Pay.
func (b *budget) Fit(entries proto.Entries, leaderCommit proto.Index) (proto.Entries, Cost) {
	after := *b
	taken := after.take(entries, leaderCommit)
	return taken, Cost{after}
}

// Pay records that the entries of the last Fit were appended.
func (b *budget) Pay(c Cost) { *b = c.after }

// Commands returns how many bytes of commands the volume takes from a leader.
func (b *budget) Commands() int64 {
	switch {
	case b.isExhausted:
		return 0
	case b.isLimited:
		return max(0, b.commands)
	default:
		return math.MaxInt64
	}
}

// IsFull reports whether the last measurement has found no space for what was wanted.
func (b *budget) IsFull() bool { return b.isFull }

// IsExhausted reports whether it has found no space for any command.
func (b *budget) IsExhausted() bool { return b.isExhausted }
