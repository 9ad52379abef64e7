package space

import (
	"math"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// account is what a node knows about its disk. The zero value sets no limit.
type account struct {
	budget
	disk      proto.DiskSpace // the last measurement; zero if the size is unknown
	grant     part.Grant
	compacted proto.Index   // up to where the log on the disk is
	fullAt    time.Duration // when the disk became full, or the node last found some space
	lacked    int64         // the size at which the last snapshot failed for lack of space; 0 if it did not

	exceededShare bool // at the last measurement

	measuring bool
	dueAt     time.Duration // of the next measurement
	unwritten int64         // of entries that were not durable when the last one began
	growth    int64         // usage.Growth when the last one ended
	grown     uint64        // usage.Grown at that time
	changes   int           // how many more measurements must end until one reflects the last change of the snapshots
	probed    int64         // what bytesToProbe has last asked for, during this restore

	dropping bool          // the older snapshot is being removed
	keptFor  proto.Index   // the snapshot that could not be verified, so that older ones stay
	dropAt   time.Duration // when to try that again
}

// setLimits follows a measurement. It reports false if the measurement says nothing. The last limits then stay,
// because the system may fail to answer for a moment.
func (a *account) setLimits(now time.Duration, disk proto.DiskSpace, u usage) bool {
	a.measuring, a.changes = false, max(0, a.changes-1)
	if disk.Total == 0 && !a.grant.IsShared() {
		return false
	}
	a.disk, a.growth, a.grown = disk, u.Growth, u.Grown
	f := facts{
		usage: u, disk: disk, grant: a.grant, spent: a.spent, wanted: a.wanted,
		nextSnapshot: a.nextSnapshot(u), most: math.MaxInt64, keepsOlder: a.keptFor == u.Snapshot,
	}
	if a.changes > 0 { // the measurement may lack a snapshot whose entries Growth does not count
		f.most = a.commands
	}
	a.exceededShare = a.exceedsShare(u.logState)
	if a.exceededShare {
		f.most = min(f.most, 0)
	}
	if u.CanShrink && a.lacked == 0 {
		f.logBytes = a.logBytes()
	}
	a.isLimited, a.plan = true, divide(f)

	wasFull := a.isFull
	a.isExhausted = a.commands < a.reserve/4
	a.isFull = a.isExhausted || a.commands < a.wanted
	if !a.isExhausted || a.dueAt == 0 {
		a.overdraft = disk.Segment / 4
	}
	if a.isFull && !wasFull {
		a.fullAt = now
	}
	return true
}

// Unused returns how much of the volume no log has taken or been promised.
func (a *account) Unused() int64 {
	if a.disk.Total == 0 {
		return math.MaxInt64
	}
	return a.disk.Free + a.disk.Recycled - a.disk.Margin - 2*a.disk.Segment - a.grant.OthersSpace - a.spent
}

// logBytes returns how much of the disk the entries of the log take, or a little more.
func (a *account) logBytes() int64 {
	if a.grant.IsShared() {
		return a.grant.Kept
	}
	return a.disk.Log - a.disk.Recycled - a.disk.Secured
}

// reaches reports whether the log has a level on its host. A compaction that is not written yet outdates that.
func (a *account) reaches(level part.Level, compacted proto.Index) bool {
	return a.grant.Level >= level && compacted <= a.compacted
}

// exceedsShare reports whether the replica must take no further commands until it has compacted its log. One that
// is writing a snapshot goes further, because a large state takes long. An overdrawn log stays so until a measurement
// shows otherwise, because a compaction may free little.
func (a *account) exceedsShare(l logState) bool {
	return l.CanShrink && (a.grant.Level == part.LogOverdrawn || a.reaches(part.LogFull, l.Compacted) && !l.IsSnapshotting || a.isAtCeiling())
}

// nextSnapshot estimates the size of the next snapshot.
func (a *account) nextSnapshot(u usage) int64 {
	return max(a.disk.Newest+u.Growth, a.lacked, int64(min(u.Incoming, uint64(a.disk.Total))))
}

// spareBytes bounds the entries that stay in the log as a precaution, for followers that lag.
func (a *account) spareBytes(snapshot uint64) uint64 {
	disk := &a.disk
	if disk.Total == 0 {
		return math.MaxUint64
	}
	all := disk.Free + disk.Log + disk.Newest + disk.Older + disk.Unfinished
	return uint64(max(0, all-2*int64(snapshot))) / 4
}

// FoundSpace records that commands have fitted, or that files are about to be freed.
func (a *account) FoundSpace(now time.Duration) { a.fullAt = now }

// SnapshotEnded records the size at which a snapshot has found no space, or 0.
func (a *account) SnapshotEnded(lacked int64) {
	a.lacked = lacked
	a.FilesChanged()
}

// snapshotLacksSpace reports whether the last one has found no space, and there is none since.
func (a *account) snapshotLacksSpace() bool { return a.lacked > 0 }

// retrySnapshot reports once that a snapshot which has lacked space would fit now.
func (a *account) retrySnapshot() bool {
	fits := a.lacked > 0 && a.changes == 0 && a.disk.Free-a.disk.Margin >= a.lacked
	if fits {
		a.lacked = 0
	}
	return fits
}

// dropOlder reports whether the older snapshots are to be removed. NoteDropped must follow.
func (a *account) dropOlder(now time.Duration) bool {
	isDue := a.plan.isTight && a.disk.Older > 0 && !a.isChanging() && now >= a.dropAt
	a.dropping = a.dropping || isDue
	return isDue
}

// keepOlder records that a snapshot could not take the place of the older ones, and reports whether that is news. It is
// tried again, because the next snapshot may fit in no other way.
func (a *account) keepOlder(than proto.Index, retryAt time.Duration) bool {
	isNews := a.keptFor != than
	a.keptFor, a.dropAt = than, retryAt
	return isNews
}

// FilesChanged asks for a measurement that begins after this moment.
func (a *account) FilesChanged() {
	if a.isLimited {
		a.changes = 1 + int(proto.BoolToUint(a.measuring))
	}
}

// isChanging reports whether space is about to be freed or measured.
func (a *account) isChanging() bool { return a.dropping || a.changes > 0 }

// pace is what decides how often the disk is measured.
type pace struct {
	Usual, Eager time.Duration // between two measurements; the second applies while space is lacking
	IsWatched    bool          // something else notices when the volume fills
	WriteWaits   bool          // a write has found no space
}

// isMeasurementDue reports whether the disk is to be measured: after the usual time, after the log has used a part of its
// space, and often while it lacks space. beginMeasurement must follow.
func (a *account) isMeasurementDue(now time.Duration, p pace) bool {
	if a.measuring || !a.isLimited && !p.WriteWaits || p.IsWatched && a.changes == 0 && !a.lacks() && !p.WriteWaits {
		return false
	}
	a.dueAt = min(a.dueAt, now+a.interval(p))
	return now >= a.dueAt || a.changes > 0 || a.spent-a.unwritten >= max(1, a.plan.step)
}

// beginMeasurement records that one begins while that many bytes of the log are not durable. setLimits must follow.
func (a *account) beginMeasurement(now time.Duration, p pace, unwritten int64) {
	a.measuring, a.dueAt, a.unwritten, a.spent = true, now+a.interval(p), unwritten, unwritten
}

// bytesToProbe returns how much of the stated free space a measurement is to confirm, or 0. A node cannot refuse the snapshot
// of a decided restore, so it must find a quota while the pieces still arrive. It asks again when they have grown by a third.
func (a *account) bytesToProbe(pieces int64) int64 {
	if pieces > 0 && copies*pieces <= a.probed {
		return 0
	}
	a.probed = (copies + 1) * pieces
	return a.probed
}

func (a *account) interval(p pace) time.Duration {
	switch {
	case a.lacks() || p.WriteWaits:
		return p.Eager
	case a.grant.IsShared() && !a.plan.isTight && a.grant.Level < part.LogLong: // thousands of replicas measure the same volume
		return 8 * p.Usual
	default:
		return p.Usual
	}
}

// Start postpones the first measurement of a shared volume by the usual time. A host starts thousands of replicas, which
// have just measured it.
func (a *account) Start(t *part.Turn) {
	a.compacted = t.Log().SubmittedCompaction()
	if a.grant.IsShared() {
		a.dueAt = core.Never
	}
}

// deadline returns when a measurement is due that no heartbeat comes soon enough for, or 0.
func (a *account) deadline(writeWaits bool) time.Duration {
	if a.measuring || !a.lacks() && !writeWaits {
		return 0
	}
	return a.dueAt
}
