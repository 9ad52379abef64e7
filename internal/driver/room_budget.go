package driver

import (
	"fmt"
	"math"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// How a node divides its disk between the log and the snapshots. Only a snapshot lets it remove entries, so the
// log never takes the room of the next one. As room gets short, the node removes what it can do without, and
// then takes that snapshot early.

// budget is what a driver knows about its disk.
type budget struct {
	disk      proto.DiskRoom // the last measurement; zero if the size is unknown
	measuring bool
	dueAt     time.Duration // of the next measurement
	step      int64         // it is also due once the log has grown by this much
	unwritten int64         // of entries that were not durable when the last one began
	growth    int64         // [Driver.growth] when the last one ended
	grown     uint64        // raftLog.grown at that time
	changes   int           // how many more measurements must end until one reflects the last change of the snapshots
	fullAt    time.Duration // when the disk became full, or the node last found some room
	isLogged  bool          // a log line has said so

	isTight  bool          // the next snapshot needs the room of what is only kept as a precaution
	isShort  bool          // the log has used half of its room, so that snapshot is due
	dropping bool          // the older snapshot is being removed
	keptFor  proto.Index   // the snapshot that could not be verified, so that older ones stay
	dropAt   time.Duration // when to try that again
	lacked   int64         // the size at which the last snapshot failed for lack of room; 0 if it did not
	syncAt   time.Duration // no sync for room before, because the last one failed
	resyncAt time.Duration // no sync of the same entries before

	refusedWrite
}

// RoomWork is the part of [Work] that concerns the room on the disk.
type RoomWork struct {
	Measure         bool          // RoomMeasured must follow
	ReleaseRecycled bool          // before that, the log removes the files that it keeps for reuse
	DropOlderThan   proto.EntryID // if not zero, OlderDropped must follow
}

type (
	// RoomMeasured reports the room on the disk.
	RoomMeasured proto.DiskRoom
	// OlderDropped reports that the snapshots before one were removed, or why not.
	OlderDropped struct {
		Than proto.EntryID
		Err  error
	}
	// RoomChanged reports that the last measurement is outdated.
	RoomChanged struct{}
	// SaveRefused reports that the disk had no room for the write under way. Nothing was written.
	SaveRefused struct{ Batch proto.SaveBatch }
)

func (RoomMeasured) IsEvent() {}
func (OlderDropped) IsEvent() {}
func (RoomChanged) IsEvent()  {}
func (SaveRefused) IsEvent()  {}

// LimitRoom gives a new driver the first measurement of its disk. Without one, it knows no limit.
func (d *Driver) LimitRoom(disk proto.DiskRoom) {
	d.handleRoomMeasured(0, disk)
	d.admission.granted = d.commandRoom(0)
}

// sinceSnapshot returns how many bytes of entries were applied after the last compaction.
func (d *Driver) sinceSnapshot() int64 { return int64(d.compaction.bytes - d.compaction.last.bytes) }

// compactsBySync reports whether the log is compacted without snapshots.
func (d *Driver) compactsBySync() bool {
	return d.core.Settings().DurableMachine && !d.compaction.sessions && !d.core.Learned().KeepsSessions
}

// growth returns how much the entries after the last compaction may add to the state. It assumes that a command
// adds no more than its own size.
func (d *Driver) growth() int64 { return d.sinceSnapshot() + d.core.Log().BytesAfter(d.applied) }

// copies is how often each byte of a command counts against the room: in the log, and in two snapshots. A snapshot
// may cover a part of a file of the log, which then stays until the next one is written.
const copies = 3

// snapshotNeed estimates the size of the next snapshot.
func (d *Driver) snapshotNeed() int64 {
	need := max(d.budget.disk.Newest+d.growth(), d.budget.lacked)
	if t := d.core.Incoming(); t != nil {
		need = max(need, int64(min(t.Size(), uint64(d.budget.disk.Total))))
	}
	return need
}

// handleRoomMeasured sets the limits of the log.
func (d *Driver) handleRoomMeasured(now time.Duration, disk proto.DiskRoom) {
	c, b, r := d.core, &d.budget, &d.room
	b.measuring, b.changes = false, max(0, b.changes-1)
	d.repeatWrite()
	if disk.Total == 0 && disk.Share.Step == 0 { // the last limits stay, because the system may fail to answer for a moment
		return
	}
	if b.disk = disk; disk.Total == 0 { // only the shared log sets a limit
		disk.Free, disk.Reserve = math.MaxInt64/4, 4<<10
	}
	since, need := d.sinceSnapshot(), d.snapshotNeed()+d.growth()
	unused := disk.Free + disk.Unfinished - disk.Margin - 2*disk.Segment // for the log's next file, and the overdraft
	unused -= d.allowance.OthersRoom
	b.growth, b.grown = d.growth(), c.Log().Grown()
	b.isTight = (unused-need)/copies < max(since, r.wanted, disk.Reserve)
	unused += disk.Recycled
	if b.keptFor != c.Snapshot().Index {
		unused += disk.Older
	}
	if d.compactsBySync() && c.Incoming() == nil {
		if need = since; c.Configuration().Restore.IsUnderWay() { // its pieces become a snapshot all the same
			need = 2 * d.growth()
		}
	}
	r.physical = writableBytes(disk) - r.spent
	commands := min((unused-need)/copies-r.spent, r.physical)
	if b.changes > 0 { // the measurement may lack a snapshot whose entries growth does not count
		commands = min(commands, r.commands)
	}
	if d.exceedsLogShare() {
		commands = min(commands, 0)
	}
	r.isLimited, r.reserve, r.commands = true, disk.Reserve, commands
	b.isShort = r.commands < max(r.wanted, disk.Reserve/4) || (unused-need)/copies < since
	b.step = max(min(disk.Secured-disk.Reserve, r.commands), disk.Reserve) / 4
	if disk.Share.Step > 0 {
		b.step = min(b.step, disk.Share.Step)
	}
	d.noteFullness(now)
	d.makeRoom(now)
}

// writableBytes returns how many bytes of commands the log can write. A node that accepts more cannot even vote
// until there is room, because its writes stay in order.
func writableBytes(disk proto.DiskRoom) int64 {
	// Free space counts by half, because other programs may take it before the log does.
	unsecured := (disk.Free - disk.Margin) / 2
	if disk.Share.Step > 0 && disk.Total > 0 { // a shared log keeps room for cleaning, and more with each file
		unsecured = min(unsecured, disk.Entries-disk.Segment)
	}
	return max(disk.Secured-disk.Reserve, unsecured)
}

// noteFullness decides whether the disk counts as full, and logs it unless that passes at once.
func (d *Driver) noteFullness(now time.Duration) {
	c, b, r := d.core, &d.budget, &d.room
	wasFull := r.isFull
	r.isExhausted = r.commands < r.reserve/4
	r.isFull = r.isExhausted || r.commands < r.wanted
	if !r.isExhausted || b.dueAt == 0 {
		r.overdraft = b.disk.Segment / 4
	}
	switch {
	case r.isFull && !wasFull:
		b.fullAt = now
	case d.isLongFull(now) && !b.isLogged:
		b.isLogged = true
		c.Warn("disk is full", "", "%s", d.describeRoom())
	case !r.isFull && b.isLogged:
		b.isLogged = false
		c.Info("disk has room", "", "%s", d.describeRoom())
		if b.lacked == 0 {
			d.compaction.retryAt = 0 // a state machine on the same volume may have failed too
		}
	}
}

func (d *Driver) describeRoom() string {
	disk := &d.budget.disk
	if d.exceedsLogShare() {
		return "the group's log has more than its part of the host's LogBytes, and is not compacted yet"
	}
	return fmt.Sprintf("%d of %d bytes are free, and the next snapshot may need %d", disk.Free, disk.Total, d.snapshotNeed())
}

// makeRoom removes what the node can do without, and lets a snapshot that lacked room be tried again.
func (d *Driver) makeRoom(now time.Duration) {
	c, b, p := d.core, &d.budget, &d.compaction
	if b.lacked > 0 && b.changes == 0 && b.disk.Free-b.disk.Margin >= b.lacked {
		b.lacked, p.retryAt, p.wanted = 0, 0, true
	}
	if !b.isTight && !d.logShare().IsLong && !d.exceedsLogShare() {
		return
	}
	if b.isTight && b.disk.Older > 0 && b.changes == 0 && !b.dropping && now >= b.dropAt {
		b.dropping, d.work.Room.DropOlderThan = true, c.Snapshot()
	}
	before := c.Log().Compacted()
	if covered := min(max(p.covered, c.Snapshot().Index), d.applied, c.Log().Durable()); covered > before.Index && !d.isAhead() {
		d.trimLog(now, p.markAt(covered))
	}
	if c.Log().Compacted() != before {
		b.fullAt = now // files are freed after the next write
	}
}

// spareBytes bounds the entries that stay in the log as a precaution, for followers that lag.
func (d *Driver) spareBytes() uint64 {
	if d.budget.disk.Total == 0 {
		return math.MaxUint64
	}
	disk := &d.budget.disk
	all := disk.Free + disk.Log + disk.Newest + disk.Older + disk.Unfinished
	return uint64(max(0, all-2*int64(d.compaction.size))) / 4
}

// boundsWhileFull returns the bounds of [Core.compactLog]. A full node keeps no trailing entries. It waits a moment
// for followers in contact, because they would need a snapshot otherwise.
func (d *Driver) boundsWhileFull(now time.Duration, upTo, keep, covered proto.Index) (proto.Index, proto.Index) {
	switch c := d.core; {
	case !d.room.isFull && d.logShare().IsLong, // a follower that lags by more than half of the log must not keep it long
		c.WithholdsState() && d.exceedsLogShare(): // nor must the entries that stand in for snapshots keep it full
		return covered, max(keep, (c.Log().FirstKept()+covered)/2)
	case !d.room.isFull:
		return upTo, keep
	case now < d.budget.fullAt+c.ElectionTimeout()/4 || c.WithholdsState():
		return covered, keep
	default:
		return covered, covered
	}
}

// handleOlderDropped tries again later after an error, because the next snapshot may fit in no other way.
func (d *Driver) handleOlderDropped(now time.Duration, e OlderDropped) {
	c, b := d.core, &d.budget
	b.dropping = false
	d.noteFilesChanged()
	if e.Err == nil {
		c.Info("drop older snapshot", "", "room is short, and that of entry %d is intact", e.Than.Index)
		return
	}
	if b.keptFor != e.Than.Index {
		c.Warn("keep older snapshot", "", "that of entry %d could not take its place: %s", e.Than.Index, proto.ErrorText(e.Err))
	}
	b.keptFor, b.dropAt = e.Than.Index, now+4*c.ElectionTimeout()
}

// noteFilesChanged asks for a measurement that begins after this moment.
func (d *Driver) noteFilesChanged() {
	if b := &d.budget; d.room.isLimited {
		b.changes = 1 + int(proto.BoolToUint(b.measuring))
	}
}

// awaitsRoom reports whether a snapshot should wait, because room is about to be freed or measured.
func (d *Driver) awaitsRoom() bool { return d.budget.dropping || d.budget.changes > 0 }

// isMakingRoom reports whether work is under way that frees room.
func (d *Driver) isMakingRoom(now time.Duration) bool {
	c, p := d.core, &d.compaction
	awaitsCommit := c.Role() == proto.Leader && d.applied < c.Log().Last() // a snapshot follows
	return d.room.isFull && d.budget.lacked == 0 && (d.awaitsRoom() || p.capturing || p.writing || awaitsCommit || d.awaitsTurnToWrite(now))
}

// isCompactionUrgent reports whether the log must be compacted before its usual time.
func (d *Driver) isCompactionUrgent() bool {
	b, t := &d.budget, d.core.Incoming()
	isReplaced := t != nil && t.LastError() == "" // a leader's snapshot is arriving, and needs the room
	return (b.isShort || d.logShare().IsLong) && !isReplaced && d.applied > d.compaction.last.index
}

// syncsForRoom reports whether the log can be compacted without a snapshot that has found no room. A full node
// also asks again after a sync that did not cover everything, because no further command would make it do so.
func (d *Driver) syncsForRoom(now time.Duration) bool {
	b, p := &d.budget, &d.compaction
	if !d.compactsBySync() || now < b.syncAt {
		return false
	}
	return b.lacked > 0 && d.sinceSnapshot() >= b.disk.Margin || d.room.isFull && p.covered < p.last.index && now >= b.resyncAt
}

// noteSync sets the pauses after a sync of the state machine.
func (d *Driver) noteSync(now time.Duration, err error) {
	timeout := d.core.ElectionTimeout()
	if d.budget.resyncAt = now + timeout; err != nil {
		d.budget.syncAt = now + 10*timeout
	}
}

// advanceRoom asks for a measurement if one is due: after an election timeout, after the log has used a part of
// its room, and often while it lacks room.
func (d *Driver) advanceRoom(now time.Duration) {
	c, b, r := d.core, &d.budget, &d.room
	if b.measuring || !r.isLimited && b.unsaved == nil {
		return
	}
	if d.sleep.isAsleep && b.changes == 0 && !d.lacksRoom() { // its host watches the volume
		return
	}
	interval := c.ElectionTimeout()
	if d.lacksRoom() {
		interval = d.roomPollInterval()
	} else if b.disk.Share.Step > 0 && !b.isTight && !b.disk.Share.IsLong { // thousands of replicas measure the same volume
		interval *= 8
	}
	if b.dueAt = min(b.dueAt, now+interval); now < b.dueAt && b.changes == 0 && r.spent-b.unwritten < max(1, b.step) {
		return
	}
	b.unwritten = c.Log().BytesAfter(c.Log().Durable())
	b.measuring, b.dueAt, r.spent = true, now+interval, b.unwritten
	d.work.Room.Measure, d.work.Room.ReleaseRecycled = true, b.isTight
}

func (d *Driver) lacksRoom() bool {
	r := &d.room
	return r.isFull || r.wanted > r.commands || r.isAtCeiling() || d.budget.unsaved != nil
}

// roomDeadline returns when a measurement is due that no heartbeat comes soon enough for, or 0.
func (d *Driver) roomDeadline() time.Duration {
	if d.budget.measuring || !d.lacksRoom() {
		return 0
	}
	return d.budget.dueAt
}
