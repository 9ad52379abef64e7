package space

import (
	"math"

	"github.com/raft/raft/internal/core/raftlog"
	proto "github.com/raft/raft/internal/proto"
)

// Which entries a node takes. None of this is needed for safety: a refused entry is like a lost one.

// room is how many bytes the log may still grow. The zero value sets no limit.
type room struct {
	isLimited bool
	commands  int64 // for commands that this node appends as a leader; negative once it is overdrawn
	overdraft int64 // how much further a follower may go, because its leader learns late that it is full
	physical  int64 // what the log can write, without its reserve
	reserve   int64
	spent     int64 // what the last measurement that was asked for may not include

	allLogs, ceiling int64 // what the logs of a host keep together, and how far this one may raise that; 0: no limit
	isExempt         bool  // from that ceiling, because it has nothing to compact

	wanted      int64 // the size of what did not fit, until something is appended
	isFull      bool  // by the last measurement, it had no room for that
	isExhausted bool  // it had no room for any command
}

// entryOverhead is what an entry takes beyond its data, at most.
const entryOverhead = 8

func logBytes(entries proto.Entries) int64 {
	return int64(entries.Size() + raftlog.RunOverhead*len(proto.RunsOf(entries)))
}

// Stated returns HeartbeatResponse.Room.
func (r *room) Stated() uint64 {
	if !r.isLimited {
		return 0
	}
	return uint64(max(1, r.commands))
}

// BelowCeiling returns how many bytes of commands the log of a host still takes.
func (r *room) BelowCeiling() int64 {
	if r.ceiling == 0 || r.isExempt {
		return math.MaxInt64
	}
	return max(0, r.ceiling-r.allLogs)
}

func (r *room) isAtCeiling() bool { return r.BelowCeiling() < max(1, r.wanted) }

// Spend records that the log has grown.
func (r *room) Spend(bytes int64) {
	if r.isLimited {
		r.shrink(bytes)
		r.spent, r.allLogs, r.wanted = r.spent+bytes, r.allLogs+bytes, 0
	}
}

// shrink lowers the limits.
func (r *room) shrink(bytes int64) {
	r.overdraft -= min(r.overdraft, max(0, bytes-max(0, r.commands)))
	r.commands, r.physical = r.commands-bytes, r.physical-bytes
}

// limitCatchUp ends a follower's exemption from the ceiling after one committed entry, because it can compact that.
func (r *room) limitCatchUp(entries proto.Entries, leaderCommit proto.Index) {
	if r.isExempt && r.ceiling > 0 && entries.Len() > 0 && entries.First() <= leaderCommit {
		first := logBytes(proto.EntriesUpTo(entries, entries.First())) + entryOverhead
		r.isExempt, r.ceiling = false, max(r.ceiling, r.allLogs+first)
	}
}

// take returns as many of a leader's entries as this follower has room for, and spends that room. No-ops
// and configurations may use half of the reserve, so that a full cluster can elect a leader and serve reads.
func (r *room) take(entries proto.Entries, leaderCommit proto.Index) proto.Entries {
	r.limitCatchUp(entries, leaderCommit)
	if !r.isLimited || len(proto.RunsOf(entries)) == 0 {
		return entries
	}
	limit := min(r.physical, max(0, r.commands)+r.overdraft, r.BelowCeiling())
	if bytes := logBytes(entries); bytes <= limit {
		r.Spend(bytes)
		return entries
	}
	var bytes int64
	for e := range entries.All() {
		size, most := int64(len(e.Data)+entryOverhead+raftlog.RunOverhead), limit
		if e.Kind == proto.EntryNoop || proto.IsConfiguration(e.Kind) {
			most = r.physical + r.reserve/2
		}
		if bytes+size > most {
			r.Spend(bytes)
			r.wanted = size
			return proto.EntriesUpTo(entries, e.Index-1)
		}
		bytes += size
	}
	r.Spend(bytes)
	return entries
}

// Cost is what a follower's room will be once it has appended some entries.
type Cost struct{ after room }

// Fit returns as many of a leader's entries as there is room for. Nothing changes until Pay.
func (r *room) Fit(entries proto.Entries, leaderCommit proto.Index) (proto.Entries, Cost) {
	after := *r
	taken := after.take(entries, leaderCommit)
	return taken, Cost{after}
}

// Pay records that the entries of the last Fit were appended.
func (r *room) Pay(c Cost) { *r = c.after }

// Commands returns how many bytes of commands the volume takes from a leader.
func (r *room) Commands() int64 {
	switch {
	case r.isExhausted:
		return 0
	case r.isLimited:
		return max(0, r.commands)
	default:
		return math.MaxInt64
	}
}

// Want records the size of the commands that wait on a leader, if they do not fit.
func (r *room) Want(bytes int64) {
	if r.isLimited && bytes > min(r.commands, r.BelowCeiling()) {
		r.wanted = bytes
	}
}

// WantNothing records that no command waits on a leader.
func (r *room) WantNothing() { r.wanted = 0 }

// IsFull reports whether the last measurement has found no room for what was wanted.
func (r *room) IsFull() bool { return r.isFull }

// IsExhausted reports whether it has found no room for any command.
func (r *room) IsExhausted() bool { return r.isExhausted }

// Lacks reports whether something waits for room.
func (r *room) Lacks() bool { return r.isFull || r.wanted > r.commands || r.isAtCeiling() }
