package space

import (
	"math"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// measurement is the last one of the disk, and when the next is due.
type measurement struct {
	disk          proto.DiskSpace // zero if the size is unknown
	growth        int64           // Facts.growth at that time
	grown         uint64          // bytes of all entries that had been appended
	exceededShare bool

	measuring bool
	dueAt     time.Duration
	unwritten int64 // of entries that were not durable when the last one began
	changes   int   // how many more measurements must end until one reflects the last change of the snapshots
	probed    int64 // the last Jobs.Probe, during this restore
}

// Start postpones the first measurement of a shared volume by the usual time. A host starts thousands of replicas, which
// have just measured it.
func (r *Room) Start(t *part.Turn) {
	r.compacted = t.Log().SubmittedCompaction()
	if r.grant.IsShared() {
		r.dueAt = core.Never
	}
}

// FilesChanged asks for a measurement that begins after this moment.
func (r *Room) FilesChanged() {
	if r.isLimited {
		r.changes = 1 + int(proto.BoolToUint(r.measuring))
	}
}

// fewLacking is up to how many replicas of a host deal with a lack of disk space as if each were alone.
const fewLacking = 8

// Measure adds a measurement to the jobs if one is due: after the usual time, after the log has used a part of its space, and
// often while it lacks space. The host watches the volume for a replica that sleeps or has lost its leader.
func (r *Room) Measure(t *part.Turn, pieces int64, hasView bool, jobs *Jobs) {
	lacks, interval := r.lacks(), t.ElectionTimeout()
	isIdle := t.IsAsleep || r.grant.IsShared() && t.Leader() == "" && t.Term() > core.BootstrapTerm
	switch {
	case r.measuring, !lacks && (!r.isLimited || isIdle && r.changes == 0):
		return
	case lacks: // so may all replicas of a host, and they must leave the processors to the snapshots that free some
		interval = min(t.HeartbeatInterval()/4*time.Duration(max(fewLacking, r.grant.Lacking))/fewLacking, interval/2)
	case r.grant.IsShared() && !r.isTight && r.grant.Level < part.LogLong: // thousands of replicas measure the same volume
		interval *= 8
	}
	r.dueAt = min(r.dueAt, t.Now+interval)
	if t.Now < r.dueAt && r.changes == 0 && r.spent-r.unwritten < max(1, r.step) {
		return
	}
	log := t.Log()
	r.measuring, r.dueAt, r.unwritten = true, t.Now+interval, log.BytesAfter(log.Durable())
	r.spent, jobs.Measure, jobs.ReleaseRecycled = r.unwritten, true, r.isTight
	jobs.ShrinkLog = r.isExhausted && log.Durable() == log.Last() && !hasView // nothing counts on the space

	// A node cannot refuse the snapshot of a decided restore, so it must find a quota while the pieces still arrive.
	if pieces == 0 || copies*pieces > r.probed {
		r.probed = (copies + 1) * pieces
		jobs.Probe = r.probed
	}
}

// lacks reports whether something waits for space.
func (r *Room) lacks() bool {
	return r.isFull || r.wanted > r.commands || r.isAtCeiling() || r.WriteWaits()
}

// NoteMeasured sets the limits of the log, and reports whether the measurement says anything. Relieve follows then. Otherwise
// the last limits stay, because the system may fail to answer for a moment.
func (r *Room) NoteMeasured(f Facts, disk proto.DiskSpace) bool {
	r.measuring, r.changes = false, max(0, r.changes-1)
	r.pin.shrink(&r.grant)
	if disk.Total == 0 && !r.grant.IsShared() {
		return false
	}
	r.disk, r.growth, r.grown, r.exceededShare = disk, f.growth(), f.Log().Grown(), r.exceedsShare(f.Turn, f.Stored)
	most := int64(math.MaxInt64)
	if r.changes > 0 { // the measurement may lack a snapshot whose entries the growth does not count
		most = r.commands
	}
	if r.exceededShare {
		most = min(most, 0)
	}
	r.isLimited, r.plan = true, r.divide(f, most)

	wasFull := r.isFull
	r.isExhausted = r.commands < r.reserve/4
	r.isFull = r.isExhausted || r.commands < r.wanted
	if !r.isExhausted || r.dueAt == 0 {
		r.overdraft = disk.Segment / 4
	}
	if r.isFull && !wasFull {
		r.fullAt = f.Now
	}
	return true
}

// Relief is what a measurement calls for.
type Relief struct {
	RetriesSnapshot bool          // whatever has made the last one fail may have passed
	WantsSnapshot   bool          // one that has lacked space would fit now
	TrimsLog        bool          // as far as the claims allow
	DropOlderThan   proto.EntryID // see [Jobs]
}

// Relieve says what the node can do without. It also logs that the disk is full, unless that passes at once, and that it has space again.
func (r *Room) Relieve(f Facts) (relief Relief) {
	switch {
	case r.IsLongFull(f) && !r.isLogged:
		r.isLogged = true
		f.Warn("disk is full", "", "%s", r.Describe(f))
	case !r.isFull && r.isLogged:
		r.isLogged = false
		f.Info("disk has space", "", "%s", r.Describe(f))
		relief.RetriesSnapshot = r.lacked == 0 // a state machine on the same volume may have failed too
	}
	if r.lacked > 0 && r.changes == 0 && r.disk.Free-r.disk.Margin >= r.lacked {
		r.lacked, relief.RetriesSnapshot, relief.WantsSnapshot = 0, true, true
	}
	p := r.Pressure(f.Turn, f.Stored)
	relief.TrimsLog = p.IsTight || p.IsLong || p.ExceedsShare
	// A durable state machine may have files, and use none.
	if inUse := f.Snapshot(); inUse.Index > 0 && p.IsTight && r.disk.Older > 0 && !p.IsChanging && f.Now >= r.dropAt {
		r.dropping, relief.DropOlderThan = true, inUse
	}
	return relief
}

// NoteDropped ends the removal of the older snapshots. After an error it is tried again, because the next snapshot may fit in
// no other way.
func (r *Room) NoteDropped(t *part.Turn, e OlderDropped) {
	r.dropping = false
	r.FilesChanged()
	if e.Err == nil {
		t.Info("drop older snapshot", "", "disk space is low, and the snapshot of entry %d is intact", e.Than.Index)
		return
	}
	if r.keptFor != e.Than.Index {
		t.Warn("keep older snapshot", "", "the snapshot of entry %d cannot replace it: %s", e.Than.Index, proto.ErrorText(e.Err))
	}
	r.keptFor, r.dropAt = e.Than.Index, t.Now+4*t.ElectionTimeout()
}
