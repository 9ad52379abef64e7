package driver

import (
	"fmt"
	"math"
	"time"

	"github.com/raft/raft/internal/driver/space"
	proto "github.com/raft/raft/internal/proto"
)

// The driver's part in the division of the disk: it tells the account what the node uses, and carries out what that decides.

// shortage is what a driver has done about a lack of disk space.
type shortage struct {
	isLogged bool          // a log line has said so
	isOwn    bool          // the last heartbeat has said that the others have space
	syncAt   time.Duration // no sync to free space before, because the last one failed
	resyncAt time.Duration // no sync of the same entries before

	beforePieces uint64 // compaction.bytes, before the pieces of a restore were applied

	refusedWrite
}

// SpaceWork is the part of [Work] that concerns disk space.
type SpaceWork struct {
	Measure         bool          // SpaceMeasured must follow
	ReleaseRecycled bool          // before that, the log removes the files that it keeps for reuse
	ShrinkLog       bool          // and those that are too large for the volume
	Probe           int64         // and checks that this much of the stated free space can be had
	DropOlderThan   proto.EntryID // if not zero, OlderDropped must follow
}

type (
	// SpaceMeasured reports the space on the disk.
	SpaceMeasured proto.DiskSpace
	// OlderDropped reports that the snapshots before one were removed, or why not.
	OlderDropped struct {
		Than proto.EntryID
		Err  error
	}
	// SpaceChanged reports that the last measurement is outdated.
	SpaceChanged struct{}
	// SaveRefused reports that the disk had no space for the write under way. Nothing was written.
	SaveRefused struct{ Batch proto.SaveBatch }
)

func (SpaceMeasured) IsEvent() {}
func (OlderDropped) IsEvent()  {}
func (SpaceChanged) IsEvent()  {}
func (SaveRefused) IsEvent()   {}

// LimitSpace gives a new driver the first measurement of its disk. Without one, it knows no limit.
func (d *Driver) LimitSpace(disk proto.DiskSpace) {
	d.handleSpaceMeasured(0, disk)
	d.admission.granted = d.commandSpace(0)
}

// sinceSnapshot returns how many bytes of entries were applied after the last compaction.
func (d *Driver) sinceSnapshot() int64 { return int64(d.compaction.bytes - d.compaction.last.bytes) }

// compactsBySync reports whether the log is compacted without snapshots.
func (d *Driver) compactsBySync() bool { return d.core.Settings().DurableMachine }

// growth returns how much the entries after the last compaction may add to the state. It assumes that a command
// adds no more than its own size.
func (d *Driver) growth() int64 { return d.sinceSnapshot() + d.core.Log().BytesAfter(d.applied) }

func (d *Driver) usage() space.Usage {
	c := d.core
	u := space.Usage{
		Log: d.logUsage(), Applied: d.sinceSnapshot(), Growth: d.growth(), Grown: c.Log().Grown(), Snapshot: c.Snapshot().Index,
		Pieces: d.piecesBytes(), Checkpoint: int64(d.durable.sessionBytes), CompactsBySync: d.compactsBySync(),
	}
	if c.IsWitness() { // it needs no space for a snapshot
		u.Growth = 0
	}
	if t := c.Incoming(); t != nil {
		u.Incoming, u.IsReceiving = max(t.Size(), t.Next()), true
	}
	return u
}

func (d *Driver) logUsage() space.Log {
	return space.Log{Compacted: d.core.Log().Compacted().Index, IsSnapshotting: d.compaction.writing, CanShrink: d.couldCompact() && !d.mustGrowLog()}
}

// mustGrowLog reports whether the log must reach some later entry before it can be compacted: the end of a restore, or
// what a repaired state machine has kept.
func (d *Driver) mustGrowLog() bool {
	return d.core.Configuration().Restore.IsUnderWay() || d.isAhead()
}

func (d *Driver) logShare() proto.LogShare { return d.space.Share(d.core.Log().Compacted().Index) }

func (d *Driver) exceedsLogShare() bool { return d.space.ExceedsShare(d.logUsage()) }

func (d *Driver) handleSpaceMeasured(now time.Duration, disk proto.DiskSpace) {
	d.repeatWrite()
	d.shrinkPin(disk.Share)
	if d.space.Measured(now, disk, d.usage()) {
		d.logFullness(now)
		d.freeSpace(now)
	}
}

// logFullness logs that the disk is full, unless that passes at once, and that it has space again.
func (d *Driver) logFullness(now time.Duration) {
	c, s := d.core, &d.shortage
	switch {
	case d.isLongFull(now) && !s.isLogged:
		s.isLogged = true
		c.Warn("disk is full", "", "%s", d.describeSpace())
	case !d.space.IsFull() && s.isLogged:
		s.isLogged = false
		c.Info("disk has space", "", "%s", d.describeSpace())
		if !d.space.SnapshotLacksSpace() {
			d.compaction.retryAt = 0 // a state machine on the same volume may have failed too
		}
	}
}

func (d *Driver) describeSpace() string {
	disk := d.space.Disk()
	if d.exceedsLogShare() {
		return "the group's log exceeds its share of the host's LogBytes, and is not compacted yet"
	}
	if space.LacksInodes(disk) {
		return fmt.Sprintf("%d of %d inodes are free", disk.FreeInodes, disk.Inodes)
	}
	text := fmt.Sprintf("%d of %d bytes are free, and the next snapshot may need %d", disk.Free, disk.Total, d.space.NextSnapshot(d.usage()))
	if disk.IsLimited {
		text += "; the system states more and refuses it, as under a quota of bytes or inodes"
	}
	return text
}

// freeSpace removes what the node can do without, and lets a snapshot that lacked space be tried again.
func (d *Driver) freeSpace(now time.Duration) {
	c, p := d.core, &d.compaction
	if d.space.RetrySnapshot() {
		p.retryAt, p.wanted = 0, true
	}
	if !d.space.IsTight() && !d.logShare().IsLong && !d.exceedsLogShare() {
		return
	}
	if inUse := c.Snapshot(); inUse.Index > 0 && d.space.DropOlder(now) { // a durable machine may have files, and use none
		d.work.Space.DropOlderThan = inUse
	}
	before := c.Log().Compacted()
	d.trimCovered(now)
	if c.Log().Compacted() != before {
		d.space.FoundSpace(now) // files are freed after the next write
	}
}

// boundsWhileFull returns the bounds of [core.Core.CompactLog]. A full node keeps no trailing entries. It waits a moment
// for followers in contact, because they would need a snapshot otherwise.
func (d *Driver) boundsWhileFull(now time.Duration, upTo, keep, covered proto.Index) (proto.Index, proto.Index) {
	switch c := d.core; {
	case !d.space.IsFull() && d.logShare().IsLong, // a follower that lags by more than half of the log must not keep it long
		c.WithholdsState() && d.exceedsLogShare(): // nor must the entries that stand in for snapshots keep it full
		return covered, max(keep, (c.Log().FirstKept()+covered)/2)
	case !d.space.IsFull():
		return upTo, keep
	case !d.mustDropPrecautions(now) || c.WithholdsState():
		return covered, keep
	default:
		return covered, covered
	}
}

// mustDropPrecautions reports whether the disk has been full for too long to keep entries for followers.
func (d *Driver) mustDropPrecautions(now time.Duration) bool {
	return d.space.IsFull() && now >= d.space.FullSince()+d.core.ElectionTimeout()/4
}

func (d *Driver) handleOlderDropped(now time.Duration, e OlderDropped) {
	c := d.core
	d.space.Dropped()
	if e.Err == nil {
		c.Info("drop older snapshot", "", "disk space is low, and the snapshot of entry %d is intact", e.Than.Index)
	} else if d.space.KeepOlder(e.Than.Index, now+4*c.ElectionTimeout()) {
		c.Warn("keep older snapshot", "", "the snapshot of entry %d cannot replace it: %s", e.Than.Index, proto.ErrorText(e.Err))
	}
}

// isFreeingSpace reports whether work is under way that frees space.
func (d *Driver) isFreeingSpace(now time.Duration) bool {
	c, p := d.core, &d.compaction
	awaitsCommit := c.Role() == proto.Leader && d.applied < c.Log().Last()                                      // a snapshot follows
	awaitsFollowers := c.Role() == proto.Leader && p.covered > c.Log().Compacted().Index && !c.WithholdsState() // see boundsWhileFull
	isUnderWay := d.space.IsChanging() || p.capturing || p.writing || awaitsCommit || awaitsFollowers || d.awaitsTurnToWrite(now)
	return d.space.IsFull() && !d.space.SnapshotLacksSpace() && isUnderWay
}

// isCompactionUrgent reports whether the log must be compacted before its usual time. That is of no use while a
// follower or the retention holds what is covered already.
func (d *Driver) isCompactionUrgent(now time.Duration) bool {
	if !d.space.IsShort() && !d.logShare().IsLong {
		return false
	}
	t := d.core.Incoming()
	isReplaced := t != nil && t.LastError() == "" // a leader's snapshot is arriving, and needs the space
	return !isReplaced && d.applied > d.compaction.last.index && d.coveredMark().index < min(d.heldAfter(now), d.retainedAfter(math.MaxUint64))
}

// syncsForSpace reports whether the log can be compacted without a snapshot that has found no space. A full node
// also asks again after a sync that did not cover everything, because no further command would make it do so.
func (d *Driver) syncsForSpace(now time.Duration) bool {
	b, p := &d.shortage, &d.compaction
	if !d.compactsBySync() || now < b.syncAt {
		return false
	}
	return d.space.SnapshotLacksSpace() && d.sinceSnapshot() >= d.space.Disk().Margin || d.space.IsFull() && p.covered < p.last.index && now >= b.resyncAt
}

// noteSync sets the pauses after a sync of the state machine.
func (d *Driver) noteSync(now time.Duration, err error) {
	timeout := d.core.ElectionTimeout()
	d.shortage.resyncAt = now + timeout
	if err != nil {
		d.shortage.syncAt = now + 10*timeout
	}
}

// advanceSpace asks for a measurement if one is due. The host of a sleeper watches the volume.
func (d *Driver) advanceSpace(now time.Duration) {
	pace := space.Pace{Usual: d.core.ElectionTimeout(), Eager: d.spacePollInterval(), IsWatched: d.isAsleep, WriteWaits: d.shortage.unsaved != nil}
	if log := d.core.Log(); d.space.IsMeasurementDue(now, pace) {
		d.space.BeginMeasurement(now, pace, log.BytesAfter(log.Durable()))
		d.work.Space.Measure, d.work.Space.ReleaseRecycled = true, d.space.IsTight()
		d.work.Space.Probe = d.space.BytesToProbe(d.piecesBytes())
		d.work.Space.ShrinkLog = d.space.IsExhausted() && log.Durable() == log.Last() && !d.hasView() // nothing counts on the space
	}
}

func (d *Driver) lacksSpace() bool { return d.space.Lacks() || d.shortage.unsaved != nil }

func (d *Driver) addSpaceNeed(n *need) {
	n.wakeAt(d.space.Deadline(d.shortage.unsaved != nil))
	n.isUnsettled = n.isUnsettled || d.space.IsFull()
	n.needsFollowers = n.needsFollowers || d.admission.isBlocked
}
