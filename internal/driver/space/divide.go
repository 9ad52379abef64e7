package space

import (
	"math"

	proto "github.com/raft/raft/internal/proto"
)

// plan is how many bytes the log may take, and what to do about more.
type plan struct {
	commands int64 // negative once it is overdrawn
	small    int64 // for small commands, which may be those that shrink the state
	freeable int64 // how much further commands can go after a compaction
	pieces   int64 // for the pieces of a backup
	physical int64 // what the log can write, without its reserve
	reserve  int64
	step     int64 // the next measurement is due once the log has grown by this much
	isTight  bool  // the next snapshot needs the space of what is only kept as a precaution
	isShort  bool  // the log has used half of its space, so that snapshot is due
}

// copies is how often each byte of a command counts against the space: in the log, and in two snapshots. A snapshot
// may cover a part of a file of the log, which then stays until the next one is written.
const copies = 3

// keptInodes is how many inodes commands leave free: for a file of the log, a snapshot, and its directories on a host.
const keptInodes = 5

// lacksInodes reports whether the log must not count on further files.
func lacksInodes(disk proto.DiskSpace) bool { return disk.Inodes > 0 && disk.FreeInodes <= keptInodes }

// growth returns how much the entries after the last compaction may add to the state: no more than their own size.
func (f Facts) growth() int64 {
	if f.IsWitness() {
		return 0
	}
	return f.Stored.SinceSnapshot + f.Log().BytesAfter(f.Applied)
}

// nextSnapshot estimates the size of that.
func (r *Room) nextSnapshot(f Facts) int64 {
	size := max(r.disk.Newest+f.growth(), r.lacked)
	if in := f.Incoming(); in != nil {
		size = max(size, int64(min(max(in.Size(), in.Next()), uint64(r.disk.Total))))
	}
	return size
}

// Unused returns how much of the volume no log has taken or been promised.
func (r *Room) Unused() int64 {
	if r.disk.Total == 0 {
		return math.MaxInt64
	}
	return r.disk.Free + r.disk.Recycled - r.disk.Margin - 2*r.disk.Segment - r.grant.OthersSpace - r.spent
}

// divide turns the last measurement into a plan, with at most so many bytes of commands.
func (r *Room) divide(f Facts, most int64) (p plan) {
	disk, snapshot, applied, isDurable := r.disk, r.nextSnapshot(f), f.Stored.SinceSnapshot, f.Settings().DurableMachine
	if disk.Total == 0 { // only the shared log sets a limit
		disk.Free, disk.Reserve = math.MaxInt64/4, 4<<10
	}
	need := snapshot + r.growth
	unused := disk.Free + disk.Unfinished - disk.Margin - r.grant.OthersSpace - 2*disk.Segment // for the log's next file, and the overdraft
	p.isTight = (unused-need)/copies < max(applied, r.wanted, disk.Reserve)
	unused += disk.Recycled
	if r.keptFor != f.Snapshot().Index {
		unused += disk.Older
	}
	// A node that is full of state must be able to shrink it. So small commands and pieces get the space of the overdraft too.
	utmost := unused + disk.Segment + min(disk.Spare, disk.Segment)
	forLog, forSmall, forPieces := (unused-need)/copies, (utmost-need)/copies, (utmost-2*f.Pieces)/copies
	if !isDurable {
		// The staged backup is gone before the snapshot of the pieces begins, and the present one before their third copy. If the
		// restore fails, the next snapshot is one of the present state.
		room := utmost + f.Staged
		forPieces = max(forPieces, min((room+disk.Newest-2*f.Pieces)/copies, (room-f.Pieces)/2, room+f.Pieces-snapshot))
	}
	if isDurable && f.Incoming() == nil {
		unused += min(disk.Outsized, disk.Margin+2*disk.Segment) // only a sync of a further command frees it for the log's next files
		need = applied + f.Stored.CheckpointBytes
		forLog = (unused - need) / copies
		forSmall = max(forLog, (utmost-disk.Segment/4*3-need)/copies) // a database may grow by a deletion, so the pieces keep a part
	}
	if f.Pieces > 0 { // a follower takes whatever fits as commands
		forLog, forSmall = min(forLog, forPieces), min(forSmall, forPieces)
	}
	if lacksInodes(disk) {
		forLog, forSmall, forPieces, p.isTight = min(forLog, 0), min(forSmall, 0), min(forPieces, 0), true
	}
	writable := writableBytes(disk, r.grant.IsShared()) - r.spent
	p.physical, p.reserve = writable, disk.Reserve
	if disk.IsLimited { // a quota may be cut unseen, so only what has waited for this measurement counts on further files
		p.physical = min(writable, max(disk.Secured-disk.Reserve-r.spent, r.wanted+disk.Reserve/4))
	}
	p.commands = min(forLog-r.spent, p.physical, most)
	p.small = min(forSmall-r.spent, p.physical, most)
	p.pieces = min(forPieces-r.spent, writable+min(f.Staged, max(0, writable))) // the staged backup goes with the last piece
	p.isShort = p.commands < max(r.wanted, disk.Reserve/4) || forLog < applied
	p.step = max(min(disk.Secured-disk.Reserve, p.commands), disk.Reserve) / 4
	kept := disk.Log - disk.Recycled - disk.Secured
	if r.grant.IsShared() {
		kept, p.step = r.grant.Kept, min(p.step, r.grant.Step)
	}
	if canShrink(f.Stored) && r.lacked == 0 {
		forLog += max(0, kept-disk.Segment) / copies
	}
	p.freeable = min(forLog-r.spent, writable) - p.commands
	return p
}

// writableBytes returns how many bytes of commands the log can write. A node that accepts more cannot even vote
// until there is space, because its writes stay in order.
func writableBytes(disk proto.DiskSpace, isShared bool) int64 {
	// Free space counts by half, because other programs may take it before the log does.
	unsecured := (disk.Free - disk.Margin) / 2
	if isShared && disk.Total > 0 { // a shared log keeps space for cleaning, and more with each file
		unsecured = min(unsecured, disk.Entries-disk.Segment)
	}
	if lacksInodes(disk) {
		unsecured = min(unsecured, 0)
	}
	return max(disk.Secured-disk.Reserve, unsecured)
}
