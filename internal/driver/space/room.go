// Package space divides a node's disk between the log and the snapshots. Only a snapshot lets a node remove entries, so the
// log never takes the space of the next one. As space gets short, the node removes what it can do without, and then takes that
// snapshot early. docs/internals/disk-space.md has the rules.
package space

import (
	"fmt"
	"math"
	"time"

	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Room is what a node knows about its disk, and has done about a lack of space.
type Room struct {
	account
	admission admission
	followers part.Each[statement]
	refused   refusedWrite
	pin       pin

	isLogged bool // a log line has said that the disk is full
	isOwn    bool // the last heartbeat has said that the others have space
}

// Facts are what the use of the disk depends on.
type Facts struct {
	*part.Turn
	Stored part.Stored
	Pieces int64 // bytes of the entries of a restore that is under way
	Staged int64 // the size of its backup, on the leader
	Limit  part.WitnessLimit

	// These count only while the disk is full.
	IsFreeing        bool // the state machine does something that frees space
	HasRestoreCaller bool // whose files would fill any other leader too
	MayHandOver      bool // for a command that does not fit

	RestoreGoesOn bool // a majority takes its pieces
}

// Jobs are what a turn does about disk space.
type Jobs struct {
	Measure         bool          // Measured must follow
	ReleaseRecycled bool          // before that, the log removes the files that it keeps for reuse
	ShrinkLog       bool          // and those that are too large for the volume
	Probe           int64         // and checks that this much of the stated free space can be had
	DropOlderThan   proto.EntryID // if not zero, OlderDropped must follow
}

type (
	// Measured reports the space on the disk.
	Measured proto.DiskSpace
	// OlderDropped reports that the snapshots before one were removed, or why not.
	OlderDropped struct {
		Than proto.EntryID
		Err  error
	}
	// Changed reports that the last measurement is outdated.
	Changed struct{}
)

func (Measured) IsEvent()     {}
func (OlderDropped) IsEvent() {}
func (Changed) IsEvent()      {}

// New returns a room without a limit.
func New() Room { return Room{admission: admission{granted: math.MaxInt64}} }

// usageOf assumes that a command adds no more to the state than its own size. A witness needs no space for a snapshot.
func usageOf(f Facts) usage {
	u := usage{
		logState: logOf(f.Turn, f.Stored), Applied: f.Stored.SinceSnapshot, Grown: f.Log().Grown(), Snapshot: f.Snapshot().Index,
		Pieces: f.Pieces, Staged: f.Staged, Checkpoint: f.Stored.CheckpointBytes, CompactsBySync: f.Settings().DurableMachine,
	}
	if !f.IsWitness() {
		u.Growth = u.Applied + f.Log().BytesAfter(f.Applied)
	}
	if in := f.Incoming(); in != nil {
		u.Incoming, u.IsReceiving = max(in.Size(), in.Next()), true
	}
	return u
}

func logOf(t *part.Turn, s part.Stored) logState {
	return logState{Compacted: t.Log().Compacted().Index, IsSnapshotting: s.IsWriting, CanShrink: s.CouldCompact && !s.MustGrow}
}

// Pressure returns how short the node is of space.
func (r *Room) Pressure(t *part.Turn, s part.Stored) part.Pressure {
	isLong, hasWaited := r.reaches(part.LogLong, t.Log().Compacted().Index), r.isFull && t.Now >= r.fullAt+t.ElectionTimeout()/4
	return part.Pressure{
		IsChanging: r.isChanging(), IsTight: r.plan.isTight, IsShort: r.plan.isShort, IsLong: isLong, IsFull: r.isFull, HasWaited: hasWaited,
		IsScarce:        r.plan.isTight || r.isFull || isLong && r.grant.Kept > r.grant.Unused,
		EndsNecessities: hasWaited && (r.plan.isTight || r.grant.Kept > r.pin.bytes),
		ExceedsShare:    r.exceedsShare(logOf(t, s)), SnapshotLacked: r.snapshotLacksSpace(),
		Spare: r.spareBytes(s.SnapshotBytes), Margin: r.disk.Margin,
	}
}

// Allow limits the steps that follow to what the host leaves. Only a measurement gives space on the volume back.
func (r *Room) Allow(g *part.Grant, s part.Stored) {
	granted := &r.admission.granted
	if taken := g.OthersSpace - r.grant.OthersSpace; taken > 0 && r.disk.Total > 0 {
		r.shrink(taken / copies)
		*granted = min(*granted, max(0, r.commands, min(r.small, smallBytes)))
	}
	r.grant, r.onHost, r.isBound, r.isExempt = *g, g.Bytes, g.IsShared() && !s.MustGrow, !s.CouldCompact
	*granted = min(*granted, r.BelowCeiling())
}

// AddDemand adds what the entries will take of a host's volume.
func (r *Room) AddDemand(t *part.Turn, d *part.Demand) {
	unwritten := t.Log().BytesAfter(t.Log().Durable())
	d.LacksSpace, d.Space, d.Unwritten, d.Pinned = r.lacks() || r.WriteWaits(), unwritten, unwritten, r.pin.bytes
	if !t.IsWitness() {
		d.Space += r.growth + int64(t.Log().Grown()-r.grown) // for the next snapshot
	}
}

// NoteMeasured sets the limits of the log, and reports whether the measurement says anything. Relieve follows then.
func (r *Room) NoteMeasured(f Facts, disk proto.DiskSpace) bool {
	r.pin.shrink(&r.grant)
	return r.setLimits(f.Now, disk, usageOf(f))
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
		relief.RetriesSnapshot = !r.snapshotLacksSpace() // a state machine on the same volume may have failed too
	}
	if r.retrySnapshot() {
		relief.RetriesSnapshot, relief.WantsSnapshot = true, true
	}
	p := r.Pressure(f.Turn, f.Stored)
	relief.TrimsLog = p.IsTight || p.IsLong || p.ExceedsShare
	if inUse := f.Snapshot(); inUse.Index > 0 && r.dropOlder(f.Now) { // a durable machine may have files, and use none
		relief.DropOlderThan = inUse
	}
	return relief
}

// NoteDropped ends the removal of the older snapshots.
func (r *Room) NoteDropped(t *part.Turn, e OlderDropped) {
	r.dropping = false
	r.FilesChanged()
	if e.Err == nil {
		t.Info("drop older snapshot", "", "disk space is low, and the snapshot of entry %d is intact", e.Than.Index)
	} else if r.keepOlder(e.Than.Index, t.Now+4*t.ElectionTimeout()) {
		t.Warn("keep older snapshot", "", "the snapshot of entry %d cannot replace it: %s", e.Than.Index, proto.ErrorText(e.Err))
	}
}

// lacksShare reports whether the host's LogBytes limits the log. After a compaction it does until the next measurement.
func (r *Room) lacksShare(f Facts) bool {
	return r.exceededShare || r.isAtCeiling() || r.exceedsShare(logOf(f.Turn, f.Stored))
}

// Describe says in words how much space there is.
func (r *Room) Describe(f Facts) string {
	disk := r.disk
	if r.lacksShare(f) {
		return "the group's log exceeds its share of the host's LogBytes, and is not compacted yet"
	}
	if lacksInodes(disk) {
		return fmt.Sprintf("%d of %d inodes are free", disk.FreeInodes, disk.Inodes)
	}
	text := fmt.Sprintf("%d of %d bytes are free, and the next snapshot may need %d", disk.Free, disk.Total, r.nextSnapshot(usageOf(f)))
	if disk.IsLimited {
		text += "; the system states more and refuses it, as under a quota of bytes or inodes"
	}
	return text
}

// isFreeing reports whether work is under way that frees space.
func (r *Room) isFreeing(f Facts) bool {
	return r.isFull && !r.snapshotLacksSpace() && (r.isChanging() || f.IsFreeing)
}

// IsLongFull reports whether the disk has been full for longer than a passing shortage lasts.
func (r *Room) IsLongFull(f Facts) bool {
	passing := f.ElectionTimeout() / 2
	if r.isFreeing(f) {
		passing *= 4
	}
	return r.isFull && f.Now >= r.fullAt+passing
}

// Penalty returns what a full disk counts against this node.
func (r *Room) Penalty(f Facts) fitness.Penalty {
	switch {
	case !r.IsLongFull(f):
		return fitness.None
	case r.isExhausted && !r.sharesShortage(f) && !f.HasRestoreCaller:
		return fitness.Unready
	default:
		return fitness.Slow
	}
}

// fewLacking is up to how many replicas of a host deal with a lack of disk space as if each were alone.
const fewLacking = 8

// Measure adds a measurement to the jobs if one is due. The host of a sleeper watches the volume. All replicas of a host may
// lack space at once, and their measurements must leave the processors to the snapshots that free some.
func (r *Room) Measure(t *part.Turn, pieces int64, hasView bool, jobs *Jobs) {
	eager := min(t.HeartbeatInterval()/4*time.Duration(max(fewLacking, r.grant.Lacking))/fewLacking, t.ElectionTimeout()/2)
	p := pace{Usual: t.ElectionTimeout(), Eager: eager, IsWatched: t.IsAsleep, WriteWaits: r.WriteWaits()}
	if log := t.Log(); r.isMeasurementDue(t.Now, p) {
		r.beginMeasurement(t.Now, p, log.BytesAfter(log.Durable()))
		jobs.Measure, jobs.ReleaseRecycled, jobs.Probe = true, r.plan.isTight, r.bytesToProbe(pieces)
		jobs.ShrinkLog = r.isExhausted && log.Durable() == log.Last() && !hasView // nothing counts on the space
	}
}

// NoteLeaderReport records whether the leader says that the others have space.
func (r *Room) NoteLeaderReport(othersHaveSpace bool) { r.isOwn = othersHaveSpace }

// Explain adds the disk space to a status.
func (r *Room) Explain(f Facts, s *proto.Status) {
	s.DiskFreeBytes, s.DiskBytes = uint64(r.disk.Free), uint64(r.disk.Total)
	if r.isFull || r.WriteWaits() {
		s.Addf(proto.CauseDiskFull, "the disk is full: %s", r.Describe(f))
	}
	if f.Role() == proto.Follower && f.Configuration().Votes(f.ID()) && r.isOwn && r.IsLongFull(f) {
		s.Addf(proto.CauseCannotCommit, "the other voters commit without it")
	}
	if f.Leads() && !majorityHasSpace(f.Turn, true) {
		s.Addf(proto.CauseDiskFull, "no majority of the voters has disk space for commands")
	}
}

// AddNeed adds what waits for space.
func (r *Room) AddNeed(n *part.Need) {
	n.WakeAt(r.deadline(r.WriteWaits()))
	n.IsUnsettled = n.IsUnsettled || r.isFull
	n.NeedsFollowers = n.NeedsFollowers || r.admission.isBlocked
}
