package driver

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/raft/raft/internal/core/raftlog"
	proto "github.com/raft/raft/internal/proto"
)

// Which entries a node takes when its disk is nearly full. room_budget.go turns measurements into the
// limits that apply here. None of this is needed for safety: a refused entry is like a lost one.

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

const (
	entryOverhead = 8 // what an entry takes beyond its data, at most
)

// LogBytes returns how much of the disk the batch takes.
func (b *CommandBatch) LogBytes() int { return len(b.Body) + raftlog.RunOverhead }

func logBytes(entries proto.Entries) int64 {
	return int64(entries.Size() + raftlog.RunOverhead*len(proto.RunsOf(entries)))
}

// stated returns HeartbeatResponse.Room.
func (r *room) stated() uint64 {
	if !r.isLimited {
		return 0
	}
	return uint64(max(1, r.commands))
}

// belowCeiling returns how many bytes of commands the log of a host still takes.
func (r *room) belowCeiling() int64 {
	if r.ceiling == 0 || r.isExempt {
		return math.MaxInt64
	}
	return max(0, r.ceiling-r.allLogs)
}

func (r *room) isAtCeiling() bool { return r.belowCeiling() < max(1, r.wanted) }

// spend records that the log has grown.
func (r *room) spend(bytes int64) {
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
	limit := min(r.physical, max(0, r.commands)+r.overdraft, r.belowCeiling())
	if bytes := logBytes(entries); bytes <= limit {
		r.spend(bytes)
		return entries
	}
	var bytes int64
	for e := range entries.All() {
		size, most := int64(len(e.Data)+entryOverhead+raftlog.RunOverhead), limit
		if e.Kind == proto.EntryNoop || proto.IsConfiguration(e.Kind) {
			most = r.physical + r.reserve/2
		}
		if bytes+size > most {
			r.spend(bytes)
			r.wanted = size
			return proto.EntriesUpTo(entries, e.Index-1)
		}
		bytes += size
	}
	r.spend(bytes)
	return entries
}

// isLongFull reports whether the disk has been full for longer than a passing shortage lasts.
func (d *Driver) isLongFull(now time.Duration) bool {
	passing := d.core.ElectionTimeout() / 2
	if d.isMakingRoom(now) {
		passing *= 4
	}
	return d.room.isFull && now >= d.budget.fullAt+passing
}

// endReadsWithoutRoom ends the waits for entries that this follower has no room for. A forwarded command has
// its outcome from the leader, and only waits to be applied here.
func (d *Driver) endReadsWithoutRoom(now time.Duration) {
	c, r := d.core, &d.reads
	if !d.isLongFull(now) {
		return
	}
	if r.delivery.update(now, c); now < r.delivery.movedAt+c.ElectionTimeout()/2 {
		return
	}
	refusal := fmt.Errorf("%w: node %s has no room for committed entries: ask another member", proto.ErrDiskFull, c.ID())
	r.applies = slices.DeleteFunc(r.applies, func(a appliedWait) bool {
		if a.promised <= c.Commit() {
			return false
		}
		if r.count -= 1 + a.wait.Others; a.wait.Forwarded {
			d.endWait(a.wait.Done, a.index, nil)
		} else {
			d.endWait(a.wait.Done, 0, refusal)
		}
		return true
	})
}

// explainRoom adds the room of the disk to a status.
func (d *Driver) explainRoom(now time.Duration, s *proto.Status) {
	c, disk := d.core, &d.budget.disk
	s.DiskFreeBytes, s.DiskBytes = uint64(disk.Free), uint64(disk.Total)
	if d.room.isFull || d.budget.unsaved != nil {
		s.Addf(proto.CauseDiskFull, "the disk is full: %s", d.describeRoom())
	}
	if c.Role() == proto.Leader && !d.majorityHasRoom(now, true) {
		s.Addf(proto.CauseDiskFull, "no majority of the voters has room for commands")
	}
}
