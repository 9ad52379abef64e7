package space

import (
	"math"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// usage is what a node has on its disk, and is about to write.
type usage struct {
	logState
	Applied        int64       // bytes of the entries that were applied after the last compaction
	Growth         int64       // how much all entries after it may add to the state
	Grown          uint64      // bytes of all entries ever appended
	Snapshot       proto.Index // the last entry that the newest snapshot covers
	Incoming       uint64      // the size of the snapshot that a leader is sending
	IsReceiving    bool
	Pieces         int64 // bytes of the entries of a restore that is under way
	Staged         int64 // the size of its backup, on the leader
	Checkpoint     int64 // the size of the last one, beside which the next is written
	CompactsBySync bool  // the log is compacted without snapshots
}

// logState is what decides whether a log has used up its part of a shared one.
type logState struct {
	Compacted      proto.Index
	IsSnapshotting bool
	CanShrink      bool // otherwise it has no bound, because it might wait for ever
}

// facts are all that the division of a disk depends on.
type facts struct {
	usage
	disk         proto.DiskSpace
	grant        part.Grant
	spent        int64 // what the measurement may not include
	wanted       int64 // the size of what did not fit
	logBytes     int64 // that a compaction could remove
	nextSnapshot int64
	most         int64 // a bound on the commands from elsewhere
	keepsOlder   bool  // the older snapshots cannot go
}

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

// divide turns a measurement into a plan.
func divide(f facts) (p plan) {
	disk := f.disk
	if disk.Total == 0 { // only the shared log sets a limit
		disk.Free, disk.Reserve = math.MaxInt64/4, 4<<10
	}
	need := f.nextSnapshot + f.Growth
	unused := disk.Free + disk.Unfinished - disk.Margin - 2*disk.Segment // for the log's next file, and the overdraft
	unused -= f.grant.OthersSpace
	p.isTight = (unused-need)/copies < max(f.Applied, f.wanted, disk.Reserve)
	unused += disk.Recycled
	if !f.keepsOlder {
		unused += disk.Older
	}
	// A node that is full of state must be able to shrink it. So small commands and pieces get the space of the overdraft too.
	utmost := unused + disk.Segment + min(disk.Spare, disk.Segment)
	forLog, forSmall, forPieces := (unused-need)/copies, (utmost-need)/copies, (utmost-2*f.Pieces)/copies
	if !f.CompactsBySync {
		// The staged backup is gone before the snapshot of the pieces begins, and the present one before their third copy. If the
		// restore fails, the next snapshot is one of the present state.
		room := utmost + f.Staged
		forPieces = max(forPieces, min((room+disk.Newest-2*f.Pieces)/copies, (room-f.Pieces)/2, room+f.Pieces-f.nextSnapshot))
	}
	if f.CompactsBySync && !f.IsReceiving {
		unused += min(disk.Outsized, disk.Margin+2*disk.Segment) // only a sync of a further command frees it for the log's next files
		forLog = (unused - f.Applied - f.Checkpoint) / copies
		forSmall = forLog // a database may grow by a deletion, and would take the space of the pieces
	}
	if f.Pieces > 0 { // a follower takes whatever fits as commands
		forLog, forSmall = min(forLog, forPieces), min(forSmall, forPieces)
	}
	if lacksInodes(disk) {
		forLog, forSmall, forPieces, p.isTight = min(forLog, 0), min(forSmall, 0), min(forPieces, 0), true
	}
	p.physical, p.reserve = writableBytes(disk, f.grant.IsShared())-f.spent, disk.Reserve
	p.commands = min(forLog-f.spent, p.physical, f.most)
	p.small = min(forSmall-f.spent, p.physical, f.most)
	p.pieces = min(forPieces-f.spent, p.physical+min(f.Staged, max(0, p.physical))) // the staged backup goes with the last piece
	p.freeable = min(forLog-f.spent+max(0, f.logBytes-disk.Segment)/copies, p.physical) - p.commands
	p.isShort = p.commands < max(f.wanted, disk.Reserve/4) || forLog < f.Applied
	p.step = max(min(disk.Secured-disk.Reserve, p.commands), disk.Reserve) / 4
	if f.grant.IsShared() {
		p.step = min(p.step, f.grant.Step)
	}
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
